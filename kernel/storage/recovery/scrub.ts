/**
 * Scrubbing: compares a visible image with its index, to detect bit rot and files that another process has changed.
 *
 * The metadata (names, types, sizes, modes and symbolic links) is checked first, and then the blocks in batches. The
 * image is never modified, but a corrupt index file is moved to a backup name, as on any load.
 *
 * Volumes mounted inside the image do not count as corruption, and are skipped. If the image itself is a mount point,
 * the scrub fails.
 */
import { nameOf } from "../../core/model/ids.ts";
import { usingBase, usingTree } from "../io/base-directory.ts";
import {
  describePath,
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import {
  checkpoint,
  orElse,
  statIfPresent,
  openFile,
  unlessMounted,
  using,
  usingPath,
  stat,
} from "../io/syscalls.ts";
import { digestRange, sameHash } from "../io/hash-blocks.ts";
import { loadIndex } from "../database/index-file.ts";
import { hasRecordedTime, readFloor } from "../database/replay-protection.ts";
import { usingDatabase } from "../io/database-directory.ts";
import { compareOutsideMounts } from "../io/mount-points.ts";
import { partsOfPath, statePathOf } from "../io/on-disk-names.ts";
import type { DiskRequest, ImageLocation } from "../disk-requests.ts";
import { metadataDifference } from "./verify-tree.ts";
import { liveTree, openTree, statTree } from "../io/trees.ts";
import type { ByteString } from "../../core/base/text.ts";
import type { DiskValueFields, OtherRoot } from "../disk-results.ts";
import {
  entryNames,
  type IndexDirectory,
  rootDirectoryOf,
  subdirectoriesIn,
} from "../io/index-directories.ts";

/** A description of the first mismatch with the index, or null if none was found. */
type ScrubMismatch = string | null;
type ScrubFinding = DiskValueFields<"scrubbed">;
type ScrubBlocksRequest = DiskRequest<"scrub_blocks">;

const WORLD_READABLE = 0o004;

/** Errors which show that the tree differs from the image, as opposed to a failing disk. */
const MISMATCH_CODES: readonly string[] = [
  "missing",
  "not_a_directory",
  "is_a_link",
  "is_a_directory",
  "is_special",
];

export function* scrubMetadata(
  db: RootName,
  { place, image }: DiskRequest<"scrub_shape">,
): StorageRoutine<DiskValueFields<"shape">> {
  const index = yield* loadIndex(db, image);
  const wrong = yield* inImage(place, (tree) =>
    compareOutsideMounts(tree, (mounts) => metadataDifference(tree, index, mounts)),
  );
  const search = usingTree(place, null, (tree) => findPrivateFile(tree, rootDirectoryOf(index)));
  const privateFile = wrong === null ? null : yield* orElse(null, search);
  return { ...(yield* findingOf(db, place, wrong)), index, ...(privateFile !== null && { privateFile }) };
}

/** Returns the path of a file that other users cannot read, which a repair would undo. */
function* findPrivateFile(dir: Handle, directory: IndexDirectory): StorageRoutine<string | null> {
  for (const name of entryNames(directory)) {
    const file = yield* statIfPresent(dir, name);
    if (file?.kind === "file" && (file.mode & WORLD_READABLE) === 0)
      return describePath(`${directory.prefix}${name}`.slice(1) as ByteString);
  }
  for (const inner of subdirectoriesIn(directory)) {
    yield* checkpoint();
    const found = yield* orElse(
      null,
      usingPath(dir, [inner.name], (handle) => findPrivateFile(handle, inner)),
    );
    if (found !== null) return found;
  }
  return null;
}

export function* scrubBlocks(db: RootName, request: ScrubBlocksRequest): StorageRoutine<ScrubFinding> {
  const wrong = yield* inImage(request.place, (tree) => differenceOfBlocks(tree, request));
  return yield* findingOf(db, request.place, wrong);
}

/** Adds the evidence that tells a replaced tree from bit rot to a mismatch. */
function* findingOf(db: RootName, place: ImageLocation, wrong: ScrubMismatch): StorageRoutine<ScrubFinding> {
  const otherRoot = wrong === null ? null : yield* orElse(null, findOtherRoot(db, place));
  return { wrong, ...(otherRoot !== null && { otherRoot }) };
}

function* findOtherRoot(db: RootName, place: ImageLocation): StorageRoutine<OtherRoot | null> {
  const name = nameOf(place.path);
  const status = yield* usingBase(place, (base) => statTree(base, liveTree(name)));
  if (status?.kind !== "directory") return { modifiedMs: null };
  const floor = yield* usingDatabase(db, statePathOf(place.path), (states) => readFloor(states, name));
  return floor.treeTime === null || hasRecordedTime(floor, status) ? null : { modifiedMs: status.modifiedMs };
}

function* inImage(
  place: ImageLocation,
  compare: (tree: Handle) => StorageRoutine<ScrubMismatch>,
): StorageRoutine<ScrubMismatch> {
  return yield* usingBase(place, (base) =>
    catchCorruption(using(openTree(base, liveTree(nameOf(place.path))), compare)),
  );
}

/**
 * Converts errors that indicate corruption into a mismatch. Unreadable data (EIO) is treated like data with the wrong
 * content.
 */
function* catchCorruption(routine: StorageRoutine<ScrubMismatch>): StorageRoutine<ScrubMismatch> {
  try {
    return yield* routine;
  } catch (failure) {
    if (failure instanceof FsFailure && (MISMATCH_CODES.includes(failure.code) || failure.code === "io"))
      return failure.message;
    throw failure;
  }
}

function* differenceOfBlocks(
  tree: Handle,
  { pieces, hashes, blockBytes, hashName }: ScrubBlocksRequest,
): StorageRoutine<ScrubMismatch> {
  let expected = 0;
  for (const { file, offset, length } of pieces) {
    const parts = partsOfPath(file);
    const name = parts.at(-1);
    if (name === undefined) return `${file} has no name`;
    const digests = yield* unlessMounted(
      usingPath(tree, parts.slice(0, -1), (dir) =>
        using(openFile(dir, name), function* (opened) {
          if ((yield* stat(opened)).size < offset + length) return "truncated" as const;
          return yield* digestRange(opened, offset, length, blockBytes, hashName);
        }),
      ),
    );
    if (digests === "truncated") return `${file} is truncated`;
    if (digests === null) {
      expected += Math.ceil(length / blockBytes);
      continue;
    }
    for (let block = 0; block < digests.length / 32; block++, expected++)
      if (!sameHash(digests, block, hashes, expected)) return `${file} has different content`;
  }
  return null;
}
