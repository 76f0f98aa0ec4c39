/**
 * Estimates the space that deleting a set of hidden trees would free. Versions share their unchanged files through hard
 * links, so a file counts only if all of its links are inside these trees.
 *
 * The result must never be too low, or an upload that would fit is refused (`history/eviction.ts`).
 */
import { usingTree } from "../io/base-directory.ts";
import type { FileName, FileStat, Handle, StorageRoutine } from "../io/syscall-types.ts";
import {
  apart,
  checkpoint,
  list,
  openDirectory,
  statName,
  unless,
  unlessMounted,
  using,
} from "../io/syscalls.ts";
import type { DiskRequest } from "../disk-requests.ts";
import { allocatedBytes, PAGE_BYTES, type Space, spaceOf } from "../staging/stage-size.ts";

const NAMES_PER_CHECKPOINT = 64;
/**
 * Limits memory use. Beyond this many files, each hard link counts as its fraction of the file's size, which can only
 * overestimate.
 */
const TRACKED_FILES_MAX = 250_000;

type SpaceTally = {
  bytes: number;
  inodes: number;
  readonly countsLinks: boolean;
  /** The number of hard links found so far for each file, keyed by device and inode. */
  readonly links: Map<string, number>;
};

export function* countReclaimable(request: DiskRequest<"count_reclaimable">): StorageRoutine<Space> {
  const { trees, countsLinks = false } = request;
  const tally: SpaceTally = { bytes: 0, inodes: 2 * trees.length, countsLinks, links: new Map() };
  for (const { path, stage } of trees) {
    tally.bytes += 2 * PAGE_BYTES; // One page for the tree's root directory, and one for its record in the database.
    yield* unless(
      "missing",
      usingTree({ ...request, path }, stage, (tree) => countDirectory(tree, tally)),
    );
  }
  return spaceOf((resource) => Math.ceil(tally[resource]));
}

function* countDirectory(dir: Handle, tally: SpaceTally): StorageRoutine<void> {
  for (const [at, name] of (yield* list(dir)).entries()) {
    if (at % NAMES_PER_CHECKPOINT === 0) yield* checkpoint();
    // Do not count files under mount points, because deleting the tree would not delete them.
    yield* unless("missing", unlessMounted(countEntry(dir, name, tally)));
  }
}

function* countEntry(dir: Handle, name: FileName, tally: SpaceTally): StorageRoutine<void> {
  const entry = yield* statName(dir, name);
  if (entry.kind === "directory") {
    tally.inodes += 1;
    tally.bytes += Math.max(PAGE_BYTES, allocatedBytes(entry.size));
    yield* using(openDirectory(dir, name, "stop"), (inner) => apart(countDirectory(inner, tally)));
  } else countLink(entry, tally);
}

function countLink({ identity, links, size }: FileStat, tally: SpaceTally): void {
  const found = (tally.links.get(identity) ?? 0) + 1;
  const isTracked = links > 1 && (found > 1 || tally.links.size < TRACKED_FILES_MAX);
  if (isTracked) tally.links.set(identity, found);
  const share = isTracked ? Number(found === links) : 1 / Math.max(1, links);
  tally.bytes += share * allocatedBytes(size);
  tally.inodes += tally.countsLinks ? 1 : share;
}
