/** A path's first rollout has no version to sign again, so a `stop` record in the log cancels it. */
import type { VPath } from "../../../core/model/ids.ts";
import { RECORD_KINDS } from "../../../core/model/record.ts";
import { entriesUntil, recordsOf } from "../../../reconciliation/record-log.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { NodeState } from "../node-state.ts";
import { logAt } from "../replication/records.ts";

/** Returns true if `release stop` has halted the version's rollout. A retry has a later timestamp. */
export function isHalted({ records }: NodeState, path: VPath, { image, timestamp }: VersionRank): boolean {
  for (const entry of entriesUntil(logAt(records, path), path, Infinity)) {
    if (entry.time < timestamp) break;
    if (recordsOf(entry, RECORD_KINDS.stop, image).length > 0) return true;
  }
  return false;
}
