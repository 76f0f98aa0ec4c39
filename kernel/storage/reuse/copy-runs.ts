/**
 * Copies runs of blocks from a local file into a stage, and verifies each block before it is written.
 *
 * An error in reading the source only skips the affected blocks, which are then downloaded. An error in writing the
 * stage fails the request.
 */
import { pathOf } from "../../core/index/accessors.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { nameOf } from "../../core/model/ids.ts";
import { loadCachedIndex } from "../database/index-file.ts";
import type { DiskRequest, LocalFile } from "../disk-requests.ts";
import { usingBase, usingTreePath } from "../io/base-directory.ts";
import { sameHash } from "../io/hash-blocks.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import type { Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, digest, openFile, orElse, readTransient, using } from "../io/syscalls.ts";
import { type Base, treeOf } from "../io/trees.ts";
import { openOrCreate, usingParentDirectory, writeVerifiedRanges } from "../staging/block-io.ts";
import { type BlockRun, rangeOfRun, splitRuns } from "../../core/index/blocks/block-runs.ts";

/** The size of one read and write. A checkpoint follows after this much data, which takes a few milliseconds. */
const PIECE_BYTES = 1024 * 1024;

/** A file of an open stage. */
export type StagedEntry = { readonly stage: Handle; readonly index: PackedIndex; readonly entry: number };

/** Executes a `copy_runs` request, and returns the runs that the stage now has. */
export function* copyDeferredRuns(
  db: RootName,
  { place, stage, image, copy: { entry, source, runs } }: DiskRequest<"copy_runs">,
): StorageRoutine<readonly BlockRun[]> {
  const index = yield* loadCachedIndex(db, image);
  const tree = treeOf(nameOf(place.path), stage);
  return yield* usingBase(place, (base) =>
    usingTreePath(base, tree, [], (dir) =>
      source === null
        ? verifyRuns(base, { tree, file: pathOf(index, entry) }, index, runs)
        : copyRuns(base, source, { stage: dir, index, entry }, runs),
    ),
  );
}

/** Returns the parts of `runs` that were intact, and are now in the stage. */
export function copyRuns(
  base: Base,
  source: LocalFile,
  { stage, index, entry }: StagedEntry,
  runs: readonly BlockRun[],
): StorageRoutine<readonly BlockRun[]> {
  return readIntactRuns(base, source, index, runs, (offset, bytes) =>
    usingStagedFile({ stage, index, entry }, offset === 0, (file) =>
      writeVerifiedRanges(file, [{ offset, bytes }]),
    ),
  );
}

function verifyRuns(
  base: Base,
  staged: LocalFile,
  index: PackedIndex,
  runs: readonly BlockRun[],
): StorageRoutine<readonly BlockRun[]> {
  const inPlace = runs.map((run) => ({ ...run, sourceOffset: rangeOfRun(index, run).offset }));
  return readIntactRuns(base, staged, index, inPlace, null);
}

/** Receives verified bytes and their offset in the staged file. It must not reach a checkpoint, because they are transient. */
type RunWriter = (offset: number, bytes: Uint8Array) => StorageRoutine<void>;

function readIntactRuns(
  base: Base,
  source: LocalFile,
  index: PackedIndex,
  runs: readonly BlockRun[],
  put: RunWriter | null,
): StorageRoutine<readonly BlockRun[]> {
  return using(orElse(null, openLocalFile(base, source)), function* (file) {
    const intact: BlockRun[] = [];
    if (file === null) return intact;
    let bytes = 0;
    for (const piece of splitRuns(index, runs, PIECE_BYTES)) {
      intact.push(...(yield* readPiece(file, index, piece, put)));
      bytes += piece.count * index.blockBytes;
      if (bytes < PIECE_BYTES) continue;
      bytes = 0;
      yield* checkpoint();
    }
    return intact;
  });
}

function* readPiece(
  file: Handle,
  index: PackedIndex,
  piece: BlockRun,
  put: RunWriter | null,
): StorageRoutine<readonly BlockRun[]> {
  const { blockBytes } = index;
  const { offset, length } = rangeOfRun(index, piece);
  const bytes = yield* orElse(null, readTransient(file, piece.sourceOffset, length));
  const intact: BlockRun[] = [];
  if (bytes === null) {
    // One bad sector fails the whole read.
    for (const single of piece.count > 1 ? splitRuns(index, [piece], blockBytes) : [])
      intact.push(...(yield* readPiece(file, index, single, put)));
    return intact;
  }
  const bytesOf = (from: number, to: number): Uint8Array =>
    bytes.subarray(from * blockBytes, to * blockBytes);
  for (let from = 0, to = 0; from < piece.count; from = ++to) {
    while (
      to < piece.count &&
      sameHash(yield* digest(index.hashName, bytesOf(to, to + 1)), 0, index.hashes, piece.block + to)
    )
      to++;
    if (to === from) continue;
    if (put !== null) yield* put(offset + from * blockBytes, bytesOf(from, to));
    const sourceOffset = piece.sourceOffset + from * blockBytes;
    intact.push({ block: piece.block + from, count: to - from, sourceOffset });
  }
  return intact;
}

export function* openLocalFile(base: Base, { tree, file }: LocalFile): StorageRoutine<Handle> {
  const parts = partsOfPath(file);
  return yield* usingTreePath(base, tree, parts.slice(0, -1), (dir) =>
    openFile(dir, parts.at(-1) ?? tree.entry),
  );
}

/** Opens a staged file for writing, and creates it and its directories if necessary. */
export function usingStagedFile(
  { stage, index, entry }: StagedEntry,
  isLikelyNew: boolean,
  use: (file: Handle) => StorageRoutine<void>,
): StorageRoutine<void> {
  return usingParentDirectory(stage, partsOfPath(pathOf(index, entry)), (dir, name) =>
    using(openOrCreate(dir, name, isLikelyNew), use),
  );
}
