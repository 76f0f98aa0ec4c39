/**
 * Removes the paths that a record has deleted or that have expired.
 *
 *   running download aborted -> tree removed, leaving a tombstone -> after a deletion, kept for a rollback -> dropped
 *
 * Each step is decided from the catalog and the log, so a server that was down, or that crashed in between, does the rest.
 */
import { commitStatusOf } from "../../../block-scheduling/download-state.ts";
import { directoryAt } from "../../../boundary/config.ts";
import type { VPath } from "../../../core/model/ids.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import { emitDomainEvent } from "../../dispatch/domain-events.ts";
import { deletionTimeOf, hasPassed, removalCauseOf } from "../../records/removal-rules.ts";
import { dropRetainedVersions } from "../../releases/history/retained-versions.ts";
import type { NodeState } from "../../state/node-state.ts";
import { retainedAt } from "../../state/releases/history.ts";
import { logAt } from "../../state/replication/records.ts";
import { isOnUnmountedVolume } from "../scrub/unmounted-volumes.ts";
import { startRemovalNow } from "./retention.ts";

/** How long the versions of a deleted path stay for a rollback, within `keep-versions`. */
const DELETED_VERSIONS_MS = 7 * 86_400_000;

/** Called once per gossip round, and when a record arrives or a removal ends. */
export function removeDeletedPaths(node: NodeState): void {
  const { records: state } = node;
  state.isRemovalDue = false;
  for (const path of state.removable) if (!advanceRemoval(node, path)) state.removable.delete(path);
}

/** Returns false if the path's records can no longer remove anything that the server has. */
function advanceRemoval(node: NodeState, path: VPath): boolean {
  const directory = directoryAt(node.config, path);
  if (directory === undefined) return false;
  const download = node.downloads.running.get(path);
  const reason = download === undefined ? null : removalCauseOf(node, path, download.pending.timestamp);
  // A running commit cannot be cancelled, and one that has failed may have left either tree in place.
  if (
    download !== undefined &&
    reason !== null &&
    commitStatusOf(download) === null &&
    !node.admission.queues.has(path)
  )
    emitDomainEvent(node, { kind: "given_up", download, reason });

  const { committed, pending } = getEntry(node.catalog, path);
  if (committed === null && pending === null) {
    const deletedAt = deletionTimeOf(node, path);
    if (deletedAt === null) return false;
    if (hasPassed(node, deletedAt + DELETED_VERSIONS_MS))
      dropRetainedVersions(node, path, ({ version }) => version.timestamp <= deletedAt);
    return retainedAt(node.history, path).some(({ version }) => version.timestamp <= deletedAt);
  }
  const cause = committed === null ? null : removalCauseOf(node, path, committed.timestamp);
  if (committed !== null && cause !== null && !isOnUnmountedVolume(node, path))
    startRemovalNow(node, { path, directory, version: committed, cause });
  const oldest = (committed ?? pending)?.timestamp ?? 0;
  return (
    logAt(node.records, path)
      .removals.get(path)
      ?.some(({ statement }) => statement.time >= oldest) === true
  );
}
