/** Schedules the examination of a path that the log names and the catalog does not. `unrecorded-trees.ts` performs it. */
import type { MonoMs, VPath } from "../../../core/model/ids.ts";
import { RECORD_KINDS } from "../../../core/model/record.ts";
import { getEntry, setTreeState } from "../../../reconciliation/catalog.ts";
import type { NodeState } from "../node-state.ts";
import { logAt } from "../replication/records.ts";
import { scheduleExamination } from "./presence.ts";

/** A record usually precedes its version, which makes an examination unnecessary. */
const EXAMINATION_DELAY_MS = 2_000;

/** Notes that the cluster has had a path. If the catalog has no version of it, the disk may still have one. */
export function noteLoggedPath(node: NodeState, path: VPath, isNewDeletion = false): void {
  const isScheduled = node.presence.examinations.has(path) && !isNewDeletion;
  if (getEntry(node.catalog, path).committed !== null || isScheduled) return;
  const isDeleted = logAt(node.records, path)
    .removals.get(path)
    ?.some(({ statement }) => statement.kind === RECORD_KINDS.delete);
  const dueAt = (node.now.mono + (isDeleted === true ? 0 : EXAMINATION_DELAY_MS)) as MonoMs;
  if (!node.presence.examinations.has(path)) setTreeState(node.catalog, path, "unknown");
  scheduleExamination(node.presence, path, dueAt, isNewDeletion);
}
