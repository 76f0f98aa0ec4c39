/**
 * Removes an image, writing its tombstone first.
 *
 *   recheck     the state file still has the version chosen for removal, and no upload is pending
 *   tombstone   record the removal in the floor; from here on it is decided, even across a power failure
 *   hide        rename the tree to a temporary name, and sync its parent
 *   forget      delete the state file and sync its directory; then mark the tombstone as complete
 *
 * Like a replaced tree, the hidden tree is deleted later, because an application may still be reading it.
 */
import { type VPath, nameOf } from "../../core/model/ids.ts";
import { versionOf } from "../../reconciliation/version.ts";
import type { VersionRef, FloorFile } from "../../core/wire/files/floor-file.ts";
import { decodeState } from "../../core/wire/files/state-file.ts";
import { usingBase, usingCreatedBase } from "../io/base-directory.ts";
import { readBoundedFile } from "../io/atomic-file.ts";
import { FsFailure, type Handle, type RootName, type StorageRoutine } from "../io/syscall-types.ts";
import { orElse, statIfPresent, statName, sync, unless, unlink } from "../io/syscalls.ts";
import { putFloor, writeTombstone, readFloor } from "../database/replay-protection.ts";
import { STATE_BYTES_MAX, readUploadRecord } from "../database/state-files.ts";
import { stateFile, statePathOf } from "../io/on-disk-names.ts";
import { rejectIfContainsImages } from "../database/num-levels-conflicts.ts";
import { refuse } from "../io/storage-error.ts";
import type { DiskRequest } from "../disk-requests.ts";
import { type DiskValue, NO_OLD_TREE } from "../disk-results.ts";
import { foreignNameFor, unusedForeignName } from "./foreign-content.ts";
import { usingDatabase } from "../io/database-directory.ts";
import { deletePins } from "../io/claim-tree.ts";
import {
  type Base,
  hiddenTree,
  liveTree,
  locateTree,
  moveTree,
  statTree,
  syncBase,
  treeOf,
} from "../io/trees.ts";

/**
 * Removes the image at a path, and leaves its tree under the name of `stage`.
 *
 * Fails with `state_changed`, `images_of_other_levels` or `removal_begun`. Also fails with `missing` if the base
 * directory does not exist, unless the request can verify that its disk is mounted.
 */
export function* removeImage(db: RootName, request: DiskRequest<"remove">): StorageRoutine<DiskValue> {
  const open = request.place.volume === undefined ? usingBase : usingCreatedBase;
  return yield* usingDatabase(db, statePathOf(request.place.path), (states) =>
    open(request.place, (base) => removeFrom(db, base, states, request)),
  );
}

function* removeFrom(
  db: RootName,
  base: Base,
  states: Handle,
  { place: { path }, floor, stage }: DiskRequest<"remove">,
): StorageRoutine<DiskValue> {
  yield* recheckRemoval(states, path, floor);
  const live = liveTree(nameOf(path));
  const preserved = yield* foreignNameFor(db, base, states, live.name, stage, null);
  const found = yield* locateTree(base, live);
  const foreign = preserved !== null && found.isLinked ? found.entry : preserved;
  if (preserved !== null) yield* moveTree(base, live, hiddenTree(live.name, preserved), "keep");
  const before = yield* readFloor(states, nameOf(path));
  let mayBeHidden = false;
  try {
    yield* writeTombstone(states, nameOf(path), { ...floor, removing: true });
    mayBeHidden = true;
    const hadTree = yield* finishRemoval(base, states, nameOf(path), floor, stage);
    return foreign === null ? { kind: "done", ...(!hadTree && NO_OLD_TREE) } : { kind: "done", foreign };
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    // The removal failed partway, so check whether the tree is still under its visible name. If this stat fails too,
    // the image may be gone, so the path must be recovered.
    if (!mayBeHidden || (yield* orElse(null, statName(base.live, live.entry))) !== null) {
      // The image is still in place, so undo the tombstone, because a keep list may name the image before the next
      // removal attempt. If this write fails too, the next startup completes the removal.
      yield* orElse(undefined, putFloor(states, nameOf(path), floorToRestore(before, floor)));
      throw failure;
    }
    return refuse("removal_begun", `${failure.code} (${failure.message})`);
  }
}

/**
 * Returns the floor to restore after a failed removal. An image from 0.6.12 has no floor, and an empty one cannot be
 * written, so we record the image as published.
 */
function floorToRestore(before: FloorFile, { timestamp, image }: VersionRef): FloorFile {
  if (before.removed !== null || before.published !== null) return before;
  return { ...before, published: { timestamp, image } };
}

function* recheckRemoval(states: Handle, path: VPath, floor: VersionRef): StorageRoutine<void> {
  const name = nameOf(path);
  const contents = yield* readBoundedFile(states, stateFile(name), STATE_BYTES_MAX);
  const state = contents.kind === "bytes" ? decodeState(contents.bytes) : null;
  const version = state !== null && state.ok ? versionOf(state.value) : null;
  if (!isSameVersion(version, floor))
    refuse("state_changed", `${path} is no longer the version that was to be removed`);
  yield* rejectIfContainsImages(states, path);
  if ((yield* readUploadRecord(states, name)) !== null)
    refuse("state_changed", `${path} is about to be replaced`);
}

function isSameVersion(stored: VersionRef | null, { image, timestamp }: VersionRef): boolean {
  return stored?.image === image && stored.timestamp === timestamp;
}

/**
 * Completes a removal of which recovery has found both the tombstone and the state file. The path may have been free since
 * the interruption, so a tree there can be another program's.
 */
export function* completeRemoval(
  db: RootName,
  base: Base,
  states: Handle,
  name: string,
  floor: VersionRef,
  stage: string,
): StorageRoutine<void> {
  if ((yield* statTree(base, liveTree(name))) !== null) {
    const isHidden = (yield* statIfPresent(base.hidden, treeOf(name, stage).entry)) !== null;
    const preserved = yield* isHidden
      ? unusedForeignName(base, name, stage)
      : foreignNameFor(db, base, states, name, stage, null);
    if (preserved !== null) yield* moveTree(base, liveTree(name), hiddenTree(name, preserved), "keep");
  }
  yield* finishRemoval(base, states, name, floor, stage);
}

/** Hides the tree and deletes the state file. Returns false if there was no tree. */
function* finishRemoval(
  base: Base,
  states: Handle,
  name: string,
  floor: VersionRef,
  stage: string,
): StorageRoutine<boolean> {
  const live = liveTree(name);
  const found = yield* locateTree(base, live);
  const hasTree = (yield* statIfPresent(found.dir, found.entry)) !== null;
  if (hasTree || found.isLinked) yield* moveTree(base, live, treeOf(name, stage), "keep");
  yield* deletePins(base, name);
  yield* syncBase(base);
  yield* unless("missing", unlink(states, stateFile(name)));
  yield* sync(states);
  yield* writeTombstone(states, name, { ...floor, removing: false });
  return hasTree;
}
