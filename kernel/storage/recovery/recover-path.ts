/**
 * Recovers one path after a commit has failed at or after its switch. It runs the same routine as startup, but sweeps no
 * leftovers, because the stages of other paths are in use.
 */
import { nameOf } from "../../core/model/ids.ts";
import type { DiskRequest } from "../disk-requests.ts";
import type { DiskValue } from "../disk-results.ts";
import { usingBaseAndParents, usingBaseIfPresent } from "../io/base-directory.ts";
import { usingDatabase } from "../io/database-directory.ts";
import { foreignName, statePathOf } from "../io/on-disk-names.ts";
import type { RootName, StorageRoutine } from "../io/syscall-types.ts";
import { barrier, stat, statIfPresent, sync } from "../io/syscalls.ts";
import { readPathRecords } from "./read-path-records.ts";
import { recoverImage } from "./recover-images.ts";
import { createRecoveryContext } from "./recovery-context.ts";

/** Returns the result of the completed commit, or `unswitched`. Either one survives a power cut. */
export function* recoverPath(
  db: RootName,
  { place, image, stage }: DiskRequest<"recover_path">,
): StorageRoutine<DiskValue> {
  if ((yield* usingBaseIfPresent(place, stat)) === null) return { kind: "unswitched", isOther: true };
  const recovery = createRecoveryContext(db, stage, { kind: "database" });
  return yield* usingDatabase(db, statePathOf(place.path), (states) =>
    usingBaseAndParents(place, function* (base, parents): StorageRoutine<DiskValue> {
      // The commit may have failed between a rename and its flush.
      yield* barrier([base, ...parents]);
      yield* sync(states);
      const records = yield* readPathRecords(states, place.path);
      yield* recoverImage(recovery, base, states, records);
      if (records.pending !== null || records.committed?.image !== image)
        return { kind: "unswitched", isOther: recovery.found.some((each) => each.isOther || each.missing) };
      const foreign = foreignName(nameOf(place.path), stage);
      return (yield* statIfPresent(base, foreign)) === null ? { kind: "done" } : { kind: "done", foreign };
    }),
  );
}
