/** Finds the real path that a hook receives in a versions directory, and pins it for the `after` hook (`io/claim-tree.ts`). */
import { nameOf } from "../../core/model/ids.ts";
import type { DiskRequest } from "../disk-requests.ts";
import type { DiskValueFields } from "../disk-results.ts";
import { usingBase } from "../io/base-directory.ts";
import { confirmPin, pinReceivedTree } from "../io/claim-tree.ts";
import type { StorageRoutine } from "../io/syscall-types.ts";
import { orElse } from "../io/syscalls.ts";
import { locateTree, treeOf } from "../io/trees.ts";

export function locateHookTree({
  place,
  stage,
}: DiskRequest<"locate_tree">): StorageRoutine<DiskValueFields<"located">> {
  const name = nameOf(place.path);
  return usingBase(place, function* (base) {
    const { dir, entry, isLinked } = yield* locateTree(base, treeOf(name, stage));
    // A full disk must not keep the hook from running.
    if (isLinked && stage === null) yield* orElse(undefined, pinReceivedTree(base, name, entry));
    return { entry: dir === base.live ? null : entry };
  });
}

export function confirmHookTree({ place }: DiskRequest<"confirm_pin">): StorageRoutine<void> {
  return usingBase(place, (base) => confirmPin(base, nameOf(place.path)));
}
