/**
 * Removal of an image, tombstone first.
 *
 *   judge    the state is still the one that was judged, and nothing is promised
 *   floor    what is removed is written down: decided from here on, also for a start after a power cut
 *   hide     the image is renamed out of sight, and its parent is synced
 *   forget   the state goes, and its directory is synced; then the floor says that it is done
 *
 * The tree itself is deleted later, like displaced trees: a reader may still hold it.
 *
 * These are the steps RM1 to RM4 in `docs/dev/architecture.md`.
 */
import { type VPath, type ImageId, nameOf } from "../ids.ts";
import { versionOf } from "../catalog/version.ts";
import type { Floor, FloorFile } from "../wire/floor-file.ts";
import { decodeState } from "../wire/state-file.ts";
import { usingBase } from "./base-directory.ts";
import { readOwn } from "./own-file.ts";
import { FsFailure, type Handle, type RootName, type StorageProgram } from "./call.ts";
import { orElse, rename, root, statName, sync, unless, unlink, usingPath } from "./calls.ts";
import { putFloor, putRemoved, readFloor } from "./floor.ts";
import { STATE_BYTES_MAX, readPromise } from "./promise.ts";
import { imageName, stageName, stateFile, stateFolders } from "./names.ts";
import { spareBelow } from "./other-levels.ts";
import { refuse } from "./refusal.ts";
import type { DiskRequest } from "./request.ts";

/**
 * RM1 to RM4. `stage` names what the tree becomes.
 *
 * Refuses: `state_changed`, `images_of_other_levels`, `removal_begun`. Fails with `missing` when the base directory is not there: its disk may not be mounted.
 */
export function* remove(db: RootName, { place, floor, stage }: DiskRequest<"remove">): StorageProgram<void> {
  const { path } = place;
  yield* usingPath(yield* root(db), stateFolders(path), (states) =>
    usingBase(place, (base) => removeFrom(base, states, path, floor, stage)),
  );
}

function* removeFrom(
  base: Handle,
  states: Handle,
  path: VPath,
  floor: Floor,
  stage: string,
): StorageProgram<void> {
  yield* judge(states, path, floor);
  const before = yield* readFloor(states, nameOf(path));
  try {
    yield* putRemoved(states, nameOf(path), { ...floor, removing: true });
    yield* finishRemoval(base, states, nameOf(path), floor, stage);
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    // Where the disk does not even answer that, the image may be gone, and the removal is tried again.
    if ((yield* orElse(null, statName(base, imageName(nameOf(path))))) !== null) {
      // Nothing of it was done, and a keep list may name the image before it is judged again. Where this fails too it
      // stays decided for the next start.
      yield* orElse(undefined, putFloor(states, nameOf(path), orPublished(before, floor)));
      throw failure;
    }
    refuse("removal_begun", `${failure.code} (${failure.message})`);
  }
}

/** 0.6.12 has left no floor, and none that says nothing can be written: what stays was published. */
function orPublished(before: FloorFile, { timestamp, image }: Floor): FloorFile {
  if (before.removed !== null || before.published !== null) return before;
  return { ...before, published: { timestamp, image } };
}

function* judge(states: Handle, path: VPath, { timestamp, image }: Floor): StorageProgram<void> {
  const name = nameOf(path);
  const own = yield* readOwn(states, stateFile(name), STATE_BYTES_MAX);
  // An earlier try got past the state and failed at what comes after it.
  if (own.kind === "missing" && (yield* hasFloor(states, name, timestamp, image))) return;
  const state = own.kind === "bytes" ? decodeState(own.bytes) : null;
  const version = state !== null && state.ok ? versionOf(state.value) : null;
  if (version?.image !== image || version.timestamp !== timestamp)
    refuse("state_changed", `${path} is no longer the version that was to be removed`);
  yield* spareBelow(states, path);
  if ((yield* readPromise(states, name)) !== null) refuse("state_changed", `${path} is about to be replaced`);
}

function* hasFloor(states: Handle, name: string, timestamp: number, image: ImageId): StorageProgram<boolean> {
  const { removed } = yield* readFloor(states, name);
  if (removed === null || (yield* readPromise(states, name)) !== null) return false;
  return removed.timestamp === timestamp && removed.image === image;
}

/** RM3 and RM4; also what recovery has left to do when the floor is there and the state still is. */
export function* finishRemoval(
  base: Handle,
  states: Handle,
  name: string,
  floor: Floor,
  stage: string,
): StorageProgram<void> {
  if ((yield* unless("missing", statName(base, imageName(name)))) !== null)
    yield* rename(base, imageName(name), base, stageName(name, stage), "keep");
  yield* sync(base);
  yield* unless("missing", unlink(states, stateFile(name)));
  yield* sync(states);
  yield* putRemoved(states, name, { ...floor, removing: false });
}
