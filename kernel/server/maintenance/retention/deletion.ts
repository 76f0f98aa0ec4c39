/**
 * Removes the paths that a record has deleted or that have expired.
 *
 *   running download aborted -> tree removed, leaving a tombstone -> kept for a rollback -> dropped
 *
 * Each step is decided from the catalog and the log, so a server that was down, or that crashed in between, does the rest.
 */
import { commitStatusOf } from "../../../block-scheduling/download-state.ts";
import { directoryAt } from "../../../boundary/config.ts";
import type { VPath } from "../../../core/model/ids.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import { cancelledTimestampOf } from "../../../reconciliation/version-role.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import { emitDomainEvent } from "../../dispatch/domain-events.ts";
import { noteUnconfirmedExpiry } from "../../records/refused-removals.ts";
import {
  deletionTimeOf,
  hasPassed,
  removalCauseOf,
  wasPermanent,
  expiryTimeOf,
} from "../../records/removal-rules.ts";
import { canaryOf, recordCanaryFailure } from "../../releases/canary/commit-gate.ts";
import { dropRetainedVersions } from "../../releases/history/retained-versions.ts";
import type { NodeState } from "../../state/node-state.ts";
import { retainedAt } from "../../state/releases/history.ts";
import { hasPendingHook } from "../../state/releases/hooks.ts";
import { logAt } from "../../state/replication/records.ts";
import { isOnUnmountedVolume } from "../scrub/unmounted-volumes.ts";
import { examineUnsettledPaths } from "../scrub/unrecorded-trees.ts";
import { startRemovalNow } from "./retention.ts";

/** How long the versions of a deleted path, and the permanent ones of an expired path, stay for a rollback. */
const DELETED_VERSIONS_MS = 7 * 86_400_000;

/** Called once per gossip round, and when a record arrives or a removal ends. */
export function removeDeletedPaths(node: NodeState): void {
  const { records: state } = node;
  state.isRemovalDue = false;
  for (const path of state.removable) if (!advanceRemoval(node, path)) state.removable.delete(path);
  examineUnsettledPaths(node);
}

/** Returns false if the path's records can no longer remove anything that the server has. */
function advanceRemoval(node: NodeState, path: VPath): boolean {
  const directory = directoryAt(node.config, path);
  if (directory === undefined) return false;
  const download = node.downloads.running.get(path);
  const reason = download === undefined ? null : removalCauseOf(node, path, download.pending);
  // A running commit cannot be cancelled, and one that has failed may have left either tree in place.
  if (
    download !== undefined &&
    reason !== null &&
    commitStatusOf(download) === null &&
    !node.admission.queues.has(path)
  )
    emitDomainEvent(node, { kind: "given_up", download, reason });

  const { committed, pending } = getEntry(node.catalog, path);
  if (committed === null && pending === null) return dropRemovedVersions(node, path);
  const cause = committed === null ? null : removalCauseOf(node, path, committed);
  if (committed !== null && cause === "path_expired" && failUnfinishedRollout(node, path, committed))
    return true;
  if (committed !== null && cause !== null && !isOnUnmountedVolume(node, path))
    startRemovalNow(node, { path, directory, version: committed, cause });
  if (committed !== null && cause === null) noteUnconfirmedExpiry(node, path, committed);
  // The expiry of a pre-signed rollback is in the record of the version that it cancels.
  const oldest = cancelledTimestampOf(committed ?? pending ?? { timestamp: 0 });
  return (
    logAt(node.records, path)
      .removals.get(path)
      ?.some(({ statement }) => statement.time >= oldest) === true
  );
}

/**
 * Fails the rollout of a version that expires while this canary is still running its hook. The other servers keep the previous
 * version, so the canary returns to it instead of losing the path. Returns false if there is no such rollout.
 */
function failUnfinishedRollout(node: NodeState, path: VPath, version: VersionRank): boolean {
  const [canary, { machine }] = [canaryOf(node, path, version), node.config];
  if (canary === null || canary.plan.retreat === null || canary.failed !== null) return false;
  const isAwaited = canary.plan.steps.flat().includes(machine) && !canary.done.has(machine);
  if (!isAwaited || !hasPendingHook(node, path, version.image)) return false;
  recordCanaryFailure(node, canary, machine);
  return true;
}

/** Drops the kept versions of an empty path whose time is up. Returns true if any remain. */
function dropRemovedVersions(node: NodeState, path: VPath): boolean {
  dropRetainedVersions(node, path, ({ version }) => {
    const cause = removalCauseOf(node, path, version);
    if (cause === null) return false;
    if (cause === "path_expired" && !wasPermanent(node, path, version)) return true;
    const removedAt = (cause === "path_deleted" ? deletionTimeOf : expiryTimeOf)(node, path);
    return removedAt !== null && hasPassed(node, removedAt + DELETED_VERSIONS_MS);
  });
  return retainedAt(node.history, path).length > 0;
}
