/** The state of a path on this server's disk. Only `absent` and `live` may confirm anything to a client or a peer. */
import type { MonoMs, VPath } from "../../core/model/ids.ts";
import { RECORD_KINDS } from "../../core/model/record.ts";
import { getEntry, isMissingAt } from "../../reconciliation/catalog.ts";
import { scheduleExamination } from "./maintenance/presence.ts";
import type { NodeState } from "./node-state.ts";
import { logAt } from "./replication/records.ts";

export type PathState =
  | "absent"
  | "live"
  | "missing" // The path has a state file, but no tree.
  | "unrecorded" // The path has a tree, but no state file.
  | "unknown"; // Storage has yet to recover the path after a failed switch, or to examine it.

/** A record usually precedes its version, which makes an examination unnecessary. */
const EXAMINATION_DELAY_MS = 2_000;

export function pathStateAt({ catalog, presence }: NodeState, path: VPath): PathState {
  const { committed, work } = getEntry(catalog, path);
  if (work === "unsure") return "unknown";
  if (committed === null) return presence.unsettled.get(path)?.state ?? "absent";
  return isMissingAt(catalog, path) ? "missing" : "live";
}

/** Notes that the cluster has had a path. If the catalog has no version of it, the disk may still have one. */
export function noteLoggedPath(node: NodeState, path: VPath, isNewDeletion = false): void {
  const isScheduled = node.presence.unsettled.has(path) && !isNewDeletion;
  if (getEntry(node.catalog, path).committed !== null || isScheduled) return;
  const isDeleted = logAt(node.records, path)
    .removals.get(path)
    ?.some(({ statement }) => statement.kind === RECORD_KINDS.delete);
  const dueAt = (node.now.mono + (isDeleted === true ? 0 : EXAMINATION_DELAY_MS)) as MonoMs;
  scheduleExamination(node.presence, path, dueAt, isNewDeletion);
}
