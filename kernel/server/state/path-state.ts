/** The state of a path on this server's disk. Only `absent` and `live` may confirm anything to a client or a peer. */
import type { MonoMs, VPath } from "../../core/model/ids.ts";
import { RECORD_KINDS } from "../../core/model/record.ts";
import { getEntry, type Catalog, setTreeState } from "../../reconciliation/catalog.ts";
import { scheduleExamination } from "./maintenance/presence.ts";
import type { NodeState } from "./node-state.ts";
import { logAt } from "./replication/records.ts";
import { sparseMetadataAt } from "../../reconciliation/sparse-metadata.ts";
import type { Version } from "../../reconciliation/version.ts";
import { incompleteScanAt } from "./maintenance/directories.ts";

export type PathState =
  | "absent"
  | "live"
  | "missing" // The path has a state file, but no tree.
  | "unidentified" // The path has both, but the tree may be another version, as after the restore of a backup.
  | "unrecorded" // The path has a tree, but no state file.
  | "unscanned" // The path has no known version, but a part of its directory was unreadable.
  | "unknown"; // Storage has yet to report the outcome of a failed switch, of a removal, or of an examination.

/** A record usually precedes its version, which makes an examination unnecessary. */
const EXAMINATION_DELAY_MS = 2_000;

export function pathStateAt({ catalog, directories }: NodeState, path: VPath): PathState {
  const { committed, work } = getEntry(catalog, path);
  if (work === "unsure" || work === "removing") return "unknown";
  const state = reportedStateAt(catalog, path, committed !== null);
  return state === "absent" && incompleteScanAt(directories, path) !== null ? "unscanned" : state;
}

/** Returns the committed version if the path was `live` before its running commit or removal, if any, began. */
export function identifiedVersionAt({ catalog }: NodeState, path: VPath): Version | null {
  const { committed } = getEntry(catalog, path);
  return reportedStateAt(catalog, path, committed !== null) === "live" ? committed : null;
}

function reportedStateAt({ sparse }: Catalog, path: VPath, hasVersion: boolean): PathState {
  const { tree, isMissing } = sparseMetadataAt(sparse, path);
  if (isMissing) return "missing";
  if (tree !== "as_recorded") return tree;
  return hasVersion ? "live" : "absent";
}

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
