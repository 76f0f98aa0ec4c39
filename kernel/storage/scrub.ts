/**
 * Reads a visible image against its index: bits that a disk has lost, and files that another program has changed. First
 * names, kinds, sizes, modes and links, then blocks, some at a time. Of the image nothing is changed; an index file that is
 * not what its name says is set aside, as whenever one is loaded.
 *
 * Volumes that are mounted inside the image are not damage, and are skipped. If the image itself is a mount point, the scrub fails.
 */
import { nameOf } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import { usingBase } from "./base-directory.ts";
import { FsFailure, type Handle, type RootName, type StorageProgram } from "./call.ts";
import { openDirectory, openFile, unlessMounted, using, usingPath } from "./calls.ts";
import { digestRange, sameHash } from "./digest-range.ts";
import { loadIndex } from "./index-file.ts";
import { outsideMounts } from "./mount-points.ts";
import { imageName, partsOfPath } from "./names.ts";
import { ownIndex } from "./parsed-indexes.ts";
import type { DiskRequest, Place } from "./request.ts";
import { shapeDifference } from "./verify.ts";

/** What is not as the index says, in words; null when nothing was found. */
type Wrong = string | null;
type ScrubBlocks = DiskRequest<"scrub_blocks">;

/** What tells that a tree is not the image, and not that the disk fails. */
const OTHER: readonly string[] = ["missing", "not_a_directory", "is_a_link", "is_a_directory", "is_special"];

export function* scrubShape(
  db: RootName,
  { place, image }: DiskRequest<"scrub_shape">,
): StorageProgram<{ readonly wrong: Wrong; readonly index: PackedIndex }> {
  const index = yield* loadIndex(db, image);
  const wrong = yield* inImage(place, (tree) =>
    outsideMounts(tree, (mounts) => shapeDifference(tree, index, mounts)),
  );
  return { wrong, index: ownIndex(index) };
}

export function scrubBlocks(request: ScrubBlocks): StorageProgram<Wrong> {
  return inImage(request.place, (tree) => differenceOfBlocks(tree, request));
}

function* inImage(place: Place, compare: (tree: Handle) => StorageProgram<Wrong>): StorageProgram<Wrong> {
  return yield* usingBase(place, (base) =>
    orWhyNot(using(openDirectory(base, imageName(nameOf(place.path))), compare)),
  );
}

/** Bytes that cannot be read are lost, as those that read otherwise are. */
function* orWhyNot(program: StorageProgram<Wrong>): StorageProgram<Wrong> {
  try {
    return yield* program;
  } catch (failure) {
    if (failure instanceof FsFailure && (OTHER.includes(failure.code) || failure.code === "io"))
      return failure.message;
    throw failure;
  }
}

function* differenceOfBlocks(
  tree: Handle,
  { pieces, hashes, blockBytes, hashName }: ScrubBlocks,
): StorageProgram<Wrong> {
  let expected = 0;
  for (const { file, offset, length } of pieces) {
    const parts = partsOfPath(file);
    const name = parts.at(-1);
    if (name === undefined) return `${file} has no name`;
    const digests = yield* unlessMounted(
      usingPath(tree, parts.slice(0, -1), (dir) =>
        using(openFile(dir, name), (opened) => digestRange(opened, offset, length, blockBytes, hashName)),
      ),
    );
    if (digests === null) {
      expected += Math.ceil(length / blockBytes);
      continue;
    }
    for (let block = 0; block < digests.length / 32; block++, expected++)
      if (!sameHash(digests, block, hashes, expected)) return `${file} has different content`;
  }
  return null;
}
