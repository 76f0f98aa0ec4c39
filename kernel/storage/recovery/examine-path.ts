/**
 * Examines a path that the cluster has had, but that this server has no version of. A tree there cannot be identified, so a
 * deletion only renames it.
 */
import { nameOf } from "../../core/model/ids.ts";
import { findForeignTree, hasAssignedTime, unusedForeignName } from "../commit/foreign-content.ts";
import {
  hasStateOrUploadRecord,
  rejectIfContainsImages,
  usingStateDirectory,
} from "../database/num-levels-conflicts.ts";
import type { DiskRequest } from "../disk-requests.ts";
import type { DiskValue } from "../disk-results.ts";
import { usingBase, usingBaseIfPresent } from "../io/base-directory.ts";
import { foreignName } from "../io/on-disk-names.ts";
import { refuse } from "../io/storage-error.ts";
import type { RootName, StorageRoutine } from "../io/syscall-types.ts";
import { barrier, unless } from "../io/syscalls.ts";
import { type Base, hiddenTree, liveTree, locateTree, moveTree, statTree, syncBase } from "../io/trees.ts";

/**
 * Returns `done` if the path now has no tree of the cluster. Fails with `state_changed` if its tree has a record that is
 * missing from the catalog.
 */
export function* examinePath(
  db: RootName,
  { place, wasLive, deletion }: DiskRequest<"examine_path">,
): StorageRoutine<DiskValue> {
  const name = nameOf(place.path);
  const tag = (deletion?.time ?? 0).toString(16);
  const find = <T>(routine: (base: Base) => StorageRoutine<T>): StorageRoutine<T | null> =>
    unless("name_too_long", usingBaseIfPresent(place, routine));
  const tree = yield* find((base) => statTree(base, liveTree(name)));
  if (tree === null) {
    const foreign = deletion && (yield* find((base) => findForeignTree(base, name, foreignName(name, tag))));
    if (foreign === null) return { kind: "done" };
    yield* usingBase(place, syncBase); // An earlier attempt may have failed after its rename.
    return { kind: "done", foreign };
  }
  // An append that an operator's directory has blocked is in the log too.
  if (!wasLive && !hasAssignedTime(tree)) return { kind: "done" };
  return yield* usingStateDirectory(db, place.path, function* (states, parents): StorageRoutine<DiskValue> {
    yield* rejectIfContainsImages(states, place.path);
    if (yield* hasStateOrUploadRecord(states, name))
      refuse("state_changed", `the records of ${place.path} have not been loaded`);
    if (deletion === null || (!deletion.isNew && tree.changedMs > deletion.time))
      return { kind: "unrecorded" };
    yield* barrier(parents); // Startup reports foreign trees only where the database has a directory.
    return yield* usingBase(place, function* (base, above): StorageRoutine<DiskValue> {
      const foreign = yield* unusedForeignName(base, name, tag);
      const found = yield* locateTree(base, liveTree(name));
      if (base.linkPrefix !== null) yield* barrier(above);
      yield* moveTree(base, liveTree(name), hiddenTree(name, foreign), "keep");
      yield* syncBase(base);
      return { kind: "done", foreign: found.isLinked ? found.entry : foreign };
    });
  });
}
