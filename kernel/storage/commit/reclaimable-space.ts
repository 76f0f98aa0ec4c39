/**
 * Estimates the space that deleting a set of hidden trees would free. Versions share their unchanged files through hard
 * links, so a file counts only if all of its links are inside these trees. Large files may also share extents, which
 * count once, and not at all if a large file of a live tree at one of these paths has them.
 *
 * The result must never be too low, or an upload that would fit is refused (`history/eviction.ts`).
 */
import { isLargeFile } from "../../core/index/blocks/block-runs.ts";
import { usingTree } from "../io/base-directory.ts";
import type { FileName, FileStat, Handle, StorageRoutine } from "../io/syscall-types.ts";
import {
  apart,
  checkpoint,
  list,
  openDirectory,
  openFile,
  orElse,
  statName,
  unless,
  unlessMounted,
  using,
} from "../io/syscalls.ts";
import type { VPath } from "../../core/model/ids.ts";
import type { DiskRequest, ImageLocation } from "../disk-requests.ts";
import { allocatedBytes, PAGE_BYTES, type Space, spaceOf } from "../staging/stage-size.ts";
import { bytesOfExtents, type Extent, sharedExtentsOf, unionOf } from "./shared-extents.ts";

const NAMES_PER_CHECKPOINT = 64;
/**
 * Limits memory use. Beyond this many files, each hard link counts as its fraction of the file's size, which can only
 * overestimate.
 */
const TRACKED_FILES_MAX = 250_000;

/** Limits memory use in the same way. Further shared extents count as unshared. */
const TRACKED_EXTENTS_MAX = 500_000;

type SpaceTally = {
  bytes: number;
  inodes: number;
  readonly countsLinks: boolean;
  /** The number of hard links found so far for each file, keyed by device and inode. */
  readonly links: Map<string, number>;
  /** The shared extents of the files that would be deleted. They are not included in `bytes`. */
  readonly extents: Extent[];
};

type EntryVisitor = (dir: Handle, name: FileName, entry: FileStat) => StorageRoutine<void>;

export function* countReclaimable(request: DiskRequest<"count_reclaimable">): StorageRoutine<Space> {
  const { trees, countsLinks = false } = request;
  const tally: SpaceTally = {
    bytes: 0,
    inodes: 2 * trees.length,
    countsLinks,
    links: new Map(),
    extents: [],
  };
  const pathsWithClones = new Set<VPath>();
  for (const { path, stage } of trees) {
    const known = tally.extents.length;
    tally.bytes += 2 * PAGE_BYTES; // One page for the tree's root directory, and one for its record in the database.
    yield* visitTree({ ...request, path }, stage, (dir, name, entry) => countEntry(dir, name, entry, tally));
    if (tally.extents.length > known) pathsWithClones.add(path);
  }
  const live: Extent[] = [];
  for (const path of pathsWithClones)
    yield* visitTree({ ...request, path }, null, (dir, name, entry) =>
      addSharedExtents(dir, name, entry, live),
    );
  tally.bytes += bytesOfExtents(unionOf(tally.extents, live)) - bytesOfExtents(unionOf(live, []));
  return spaceOf((resource) => Math.ceil(tally[resource]));
}

function* visitTree(place: ImageLocation, stage: string | null, visit: EntryVisitor): StorageRoutine<void> {
  yield* unless(
    "missing",
    usingTree(place, stage, (tree) => visitDirectory(tree, visit)),
  );
}

function* visitDirectory(dir: Handle, visit: EntryVisitor): StorageRoutine<void> {
  for (const [at, name] of (yield* list(dir)).entries()) {
    if (at % NAMES_PER_CHECKPOINT === 0) yield* checkpoint();
    // Do not count files under mount points, because deleting the tree would not delete them.
    yield* unless("missing", unlessMounted(visitEntry(dir, name, visit)));
  }
}

function* visitEntry(dir: Handle, name: FileName, visit: EntryVisitor): StorageRoutine<void> {
  const entry = yield* statName(dir, name);
  yield* visit(dir, name, entry);
  if (entry.kind === "directory")
    yield* using(openDirectory(dir, name, "stop"), (inner) => apart(visitDirectory(inner, visit)));
}

function* countEntry(dir: Handle, name: FileName, entry: FileStat, tally: SpaceTally): StorageRoutine<void> {
  const { kind, identity, links, size } = entry;
  if (kind === "directory") {
    tally.inodes += 1;
    tally.bytes += Math.max(PAGE_BYTES, allocatedBytes(size));
    return;
  }
  const found = (tally.links.get(identity) ?? 0) + 1;
  const isTracked = links > 1 && (found > 1 || tally.links.size < TRACKED_FILES_MAX);
  if (isTracked) tally.links.set(identity, found);
  const share = isTracked ? Number(found === links) : 1 / Math.max(1, links);
  tally.bytes += share * allocatedBytes(size);
  tally.inodes += tally.countsLinks ? 1 : share;
  if (share < 1) return;
  const known = tally.extents.length;
  yield* addSharedExtents(dir, name, entry, tally.extents);
  tally.bytes -= bytesOfExtents(tally.extents.slice(known));
}

/** Adds nothing after an error, or if the file system cannot share extents. */
function* addSharedExtents(
  dir: Handle,
  name: FileName,
  { kind, size }: FileStat,
  extents: Extent[],
): StorageRoutine<void> {
  if (kind !== "file" || !isLargeFile(size) || extents.length >= TRACKED_EXTENTS_MAX) return;
  const listing = using(openFile(dir, name), (file) => sharedExtentsOf(file, allocatedBytes(size)));
  for (const extent of yield* orElse([], listing)) extents.push(extent);
}
