/**
 * Recovers one path after a commit, a removal or the recovery at startup has failed. It runs the same routine as startup,
 * but sweeps no leftovers, because the stages of other paths are in use.
 */
import { nameOf } from "../../core/model/ids.ts";
import { writeTombstone } from "../database/replay-protection.ts";
import type { DiskRequest } from "../disk-requests.ts";
import { type DiskValue, NO_OLD_TREE } from "../disk-results.ts";
import { usingBase, usingBaseIfPresent, usingCreatedBase } from "../io/base-directory.ts";
import { usingDatabase } from "../io/database-directory.ts";
import { foreignName, statePathOf } from "../io/on-disk-names.ts";
import type { RootName, StorageRoutine } from "../io/syscall-types.ts";
import { barrier, stat, sync } from "../io/syscalls.ts";
import { readPathRecords } from "./read-path-records.ts";
import { recoverImage } from "./recover-images.ts";
import { createRecoveryContext } from "./recovery-context.ts";
import { findForeignTree } from "../commit/foreign-content.ts";
import { statTree, treeOf } from "../io/trees.ts";

/** Returns the result of the completed commit or removal, or `unswitched`. Either one survives a power cut. */
export function* recoverPath(
  db: RootName,
  { place, image, stage }: DiskRequest<"recover_path">,
): StorageRoutine<DiskValue> {
  if (image !== null && (yield* usingBaseIfPresent(place, ({ live }) => stat(live))) === null)
    return { kind: "unswitched", isOther: true };
  const name = nameOf(place.path);
  const recovery = createRecoveryContext(db, stage, { kind: "database" });
  // A removal that has begun blocks its path, so it must end even if the base directory has been deleted since.
  const open = image === null ? usingCreatedBase : usingBase;
  return yield* usingDatabase(db, statePathOf(place.path), (states) =>
    open(place, function* (base, parents): StorageRoutine<DiskValue> {
      // The request may have failed between a rename and its flush.
      yield* barrier([base.live, ...parents]);
      yield* sync(states);
      const records = yield* readPathRecords(states, place.path);
      if (records.committed === null && records.floor?.removing === true)
        yield* writeTombstone(states, name, { ...records.floor, removing: false });
      yield* recoverImage(recovery, base, states, records);
      const isOther = recovery.found.some((each) => each.isOther || each.missing);
      if (records.pending !== null || (records.committed?.image ?? null) !== image)
        return { kind: "unswitched", isOther };
      const done = { kind: "done", ...(isOther && { isOther }) } as const;
      const foreign = yield* findForeignTree(base, name, foreignName(name, stage));
      if (foreign !== null) return { ...done, foreign };
      return {
        ...done,
        ...((yield* statTree(base, treeOf(name, stage))) === null && NO_OLD_TREE),
      };
    }),
  );
}
