/**
 * Batched stat, hash, read and write calls for the small files of one directory.
 *
 * A batch returns null if any file is not as expected or the call fails. The caller must then process each file
 * individually to find the error.
 */
import { assert } from "../../core/base/assert.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import { KIND_DIRECTORY, KIND_EXECUTABLE, KIND_LINK } from "../../core/index/packed.ts";
import { kindOf, baseNameOf, pathOf, sizeOf } from "../../core/index/accessors.ts";
import { type ByteString, equalBytes } from "../../core/base/text.ts";
import {
  type FileName,
  type FilePart,
  type FileStat,
  BATCH_FILES_MAX,
  type FsValue,
  type Handle,
  type BatchStat,
  SMALL_FILE_BYTES_MAX,
  type StorageRoutine,
} from "./syscall-types.ts";
import { orElse, usingPath, perform } from "./syscalls.ts";
import { partsOfPath } from "./on-disk-names.ts";
import type { BlockRanges } from "../disk-requests.ts";

/** Maximum total size of the files hashed in one batch. That blocks the storage thread for a few milliseconds. */
const BATCH_BYTES_MAX = 4 * 1024 * 1024;

/** Stats up to `BATCH_FILES_MAX` names in a directory. With no names, it stats the open file or directory itself. */
export function* statNames(dir: Handle, names: readonly FileName[]): StorageRoutine<BatchStat> {
  const found = yield { call: "stat_names", dir, names };
  assert(isBatchStat(found), "stat_names returns a batch of stat results");
  return found;
}

export function tryStatNames(dir: Handle, names: readonly FileName[]): StorageRoutine<BatchStat | null> {
  return orElse(null, statNames(dir, names));
}

export type EntryStat = Pick<FileStat, "kind" | "mode" | "size" | "modifiedMs">;

export function entryStatAt({ kinds, modes, sizes, modifiedMs }: BatchStat, nth: number): EntryStat {
  return {
    kind: kinds[nth] ?? "other",
    mode: modes[nth] ?? 0,
    size: sizes[nth] ?? 0,
    modifiedMs: modifiedMs[nth] ?? 0,
  };
}

/**
 * Returns the entry numbers in [`from`, `to`) of small files that can be hashed in one batch, skipping entries that are
 * set to 1 in `known`.
 */
export function selectSmallFiles(
  tree: IndexBody,
  from: number,
  to: number,
  known?: Uint8Array,
): readonly number[] {
  const files: number[] = [];
  if (tree.hashName !== "blake2b/256") return files;
  for (let at = from, bytes = 0; at < to && files.length < BATCH_FILES_MAX; at++) {
    if (tree.directoryOf[at] !== tree.directoryOf[from]) break;
    if (known?.[at] === 1) continue;
    bytes += sizeOf(tree, at);
    if (bytes > BATCH_BYTES_MAX || sizeOf(tree, at) > SMALL_FILE_BYTES_MAX) break;
    const kind = kindOf(tree, at);
    if (kind !== KIND_DIRECTORY && kind !== KIND_LINK) files.push(at);
  }
  return files;
}

/**
 * Hashes a batch of small files, returning 32 bytes per block in file order. `stamps` holds the expected fingerprints
 * of all entries in the tree.
 */
export function* digestSmallFiles(
  top: Handle,
  tree: IndexBody,
  files: readonly number[],
  stamps?: Uint32Array,
): StorageRoutine<Uint8Array | null> {
  return yield* tryInDirectory(top, parentPrefixOf(pathOf(tree, files[0] ?? 0)), (dir) =>
    perform({
      call: "digest_names",
      dir,
      names: files.map((at) => baseNameOf(tree, at) as string as FileName),
      sizes: files.map((at) => sizeOf(tree, at)),
      executable: files.map((at) => kindOf(tree, at) === KIND_EXECUTABLE),
      blockBytes: tree.blockBytes,
      ...(stamps === undefined ? {} : { expected: { stamps, entries: files } }),
    }),
  );
}

type HashedRanges = BlockRanges & {
  /** The expected 32-byte hash of each range, or empty to skip verification. */ readonly hashes: Uint8Array;
};

/** Returns the consecutive blocks, starting at `from`, whose files are in the same directory. */
export function takeDirectoryBatch(
  { files, offsets, lengths, hashes }: HashedRanges,
  from: number,
): HashedRanges {
  const directory = parentPrefixOf(files[from]);
  let to = from + 1;
  while (to < files.length && to - from < BATCH_FILES_MAX && isChildOf(directory, files[to] ?? "")) to += 1;
  return {
    files: files.slice(from, to),
    offsets: offsets.slice(from, to),
    lengths: lengths.slice(from, to),
    hashes: hashes.subarray(from * 32, to * 32),
  };
}

/** Merges blocks that are adjacent in a file into single ranges, preserving the order of the bytes. */
export function mergeAdjacentRanges(blocks: BlockRanges): BlockRanges {
  const files: ByteString[] = [];
  const offsets: number[] = [];
  const lengths: number[] = [];
  let end = -1;
  for (let at = 0; at < blocks.files.length; at++) {
    const file = blocks.files[at] as ByteString;
    const offset = blocks.offsets[at] ?? 0;
    const length = blocks.lengths[at] ?? 0;
    if (offset === end && file === files.at(-1)) lengths.push((lengths.pop() ?? 0) + length);
    else {
      files.push(file);
      offsets.push(offset);
      lengths.push(length);
    }
    end = offset + length;
  }
  return { files, offsets, lengths };
}

/** Reads a batch of ranges from the files of one directory, and returns them concatenated. */
export function* readSmallFiles(
  top: Handle,
  ranges: HashedRanges,
  into?: Uint8Array,
): StorageRoutine<Uint8Array | null> {
  const { hashes } = ranges;
  const { files, offsets, lengths } = hashes.length === 0 ? mergeAdjacentRanges(ranges) : ranges;
  const directory = parentPrefixOf(files[0]);
  const names = files.map((file) => file.slice(directory.length) as FileName);
  return yield* tryInDirectory(top, directory, (dir) =>
    perform({ call: "read_names", dir, names, offsets, lengths, hashes, into }),
  );
}

/** Returns true if each of the consecutive ranges of `bytes` has its BLAKE2b-256 digest in `hashes`. */
export function* hasBlake2bHashes(
  bytes: Uint8Array,
  lengths: readonly number[],
  hashes: Uint8Array,
): StorageRoutine<boolean> {
  const digests = yield* orElse(null, perform({ call: "digest_ranges", bytes, lengths }));
  return digests instanceof Uint8Array && equalBytes(digests, hashes);
}

/**
 * Creates a file with the modification time `ms` for each part that starts at offset 0. Returns the parts that remain
 * to be written: those at other offsets, and those whose file existed or could not be written.
 */
export function* createSmallFiles(
  dir: Handle,
  parts: readonly FilePart[],
  ms: number,
): StorageRoutine<readonly FilePart[]> {
  const created = yield* orElse(null, perform({ call: "write_names", dir, parts, ms }));
  return created instanceof Uint8Array ? parts.filter((_, nth) => created[nth] !== 1) : parts;
}

function isChildOf(prefix: string, file: string): boolean {
  return file.startsWith(prefix) && !file.includes("/", prefix.length);
}

function parentPrefixOf(file: ByteString | undefined): ByteString {
  return (file ?? "").slice(0, (file ?? "").lastIndexOf("/") + 1) as ByteString;
}

function* tryInDirectory(
  top: Handle,
  directory: ByteString,
  use: (dir: Handle) => StorageRoutine<FsValue>,
): StorageRoutine<Uint8Array | null> {
  const result = yield* orElse(null, usingPath(top, partsOfPath(directory), use));
  assert(result === null || result instanceof Uint8Array, "a batched hash or read call returns bytes");
  return result;
}

function isBatchStat(value: FsValue): value is BatchStat {
  return typeof value === "object" && "kinds" in value;
}
