/**
 * Domain events: notifies the server's modules when an image is committed, aborted, superseded, removed or re-signed,
 * or a directory is dropped or begins a rescan.
 *
 * `HANDLERS` lists the handlers of each event. They run synchronously, and their order matters. To make a module react to
 * an event, add its handler to that table.
 */
import { unreachable } from "../../core/base/assert.ts";
import {
  abortPendingUpload,
  commitPendingUpload,
  dropDirectoryEntries,
  getEntry,
  putCommitted,
  putPendingUpload,
  removeCommitted,
  setPathActivity,
} from "../../reconciliation/catalog.ts";
import { isDowngrade, isTombstoned } from "../../reconciliation/conflict-resolution.ts";
import { updateSparseMetadata, sparseMetadataAt } from "../../reconciliation/sparse-metadata.ts";
import { isRollbackOf } from "../../reconciliation/version-role.ts";
import { type VersionRank, type Version, rankOf } from "../../reconciliation/version.ts";
import { requestCleanup } from "../maintenance/gc/delete-queue.ts";
import { endGracePeriod, deferTreeDeletion } from "../maintenance/gc/deferred-deletion.ts";
import {
  discardRecyclingRecord,
  discardRecyclingRecords,
  advanceRecyclingRecord,
  endRecycling,
} from "../maintenance/gc/tree-recycling.ts";
import { usesVerifiedCache } from "../maintenance/scrub/cache-trust.ts";
import { noteFailedDownload } from "../maintenance/scrub/repairs.ts";
import { distrustTree } from "../maintenance/scrub/scrub-scheduler.ts";
import { countStoredIndex, countRemovedImage, pauseIndexGc } from "../state/maintenance/gc.ts";
import type { DirectoryConfig } from "../../boundary/config.ts";
import { hasPendingHook } from "../state/releases/hooks.ts";
import { startRetryBackoff, clearRetryBackoffs } from "../state/replication/retry-backoff.ts";
import { endDownload, prioritiseDownloads } from "../state/replication/downloads.ts";
import { endSubscriptions } from "../replication/downloads/subscriptions.ts";
import { commitStatusOf, type Download, downloadLocationOf } from "../../block-scheduling/download-state.ts";
import { forgetDeleted, advertiseDeletion } from "../../gossip/state.ts";
import {
  dropRetainedVersions,
  forgetRetainedVersions,
  retainAfterFailedCheck,
  retainReplaced,
  retainUnreleased,
  outlivesRemoval,
} from "../releases/history/retained-versions.ts";
import { isRetainedStage, recordPathChange } from "../state/releases/history.ts";
import { isHalted } from "../state/releases/halted-rollouts.ts";
import { CANARY_FAILED, failCanaryOnAbort, canaryOf } from "../releases/canary/commit-gate.ts";
import { CHECK_FAILED, CHECK_REFUSED } from "../../core/model/hook-report.ts";
import {
  retryAfterHook,
  hookStateForCommit,
  queueAfterHook,
  discardHookReport,
} from "../releases/hooks/persistent-state.ts";
import { completeMessageOf } from "../releases/hooks/report-results.ts";
import { updateHookProblem } from "../releases/hooks/report-failures.ts";
import { keyOf, parentOf, type VPath } from "../../core/model/ids.ts";
import { cacheIndex, evictIndex } from "../../core/index/cache.ts";
import { setProblem } from "../state/monitoring/problems.ts";
import {
  clearRootProblem,
  clearDirectoryProblems,
  clearStartupProblem,
  clearUnsignedOfferProblem,
  clearScanProblems,
} from "../monitoring/problems/image-problems.ts";
import { sendReceipts, notifyAborted, notifyRemoved } from "../replication/receipts/receipts.ts";
import { discardAntiEntropyState, invalidateReconciledBase } from "../state/replication/anti-entropy.ts";
import { isInKeepList, type ImageRemoval, resetRetentionDecisions } from "../state/maintenance/retention.ts";
import { scrubFirst, clearScrubState } from "../state/maintenance/scrub.ts";
import { clearDownloadStall, noteAbortedDownload } from "../monitoring/stalls/stalled-downloads.ts";
import { countCommitted, receiptCountOf } from "../replication/votes/register.ts";
import { refreshMounts } from "../monitoring/problems/mount-points.ts";
import { type NodeState, logEvent } from "../state/node-state.ts";
import { resolveMissing } from "../maintenance/scrub/missing-paths.ts";
import { endExamination, forgetUnsettledPaths } from "../maintenance/scrub/unrecorded-trees.ts";
import { closeLog } from "../records/log-store.ts";
import { respondToWaitingClients } from "../replication/serving/serve-records.ts";
import { confirmedImageAt } from "../replication/serving/confirmation.ts";
import { pushVersion } from "../replication/serving/push-versions.ts";
import { checkRemovalSoon } from "../state/replication/records.ts";
import { broadcastGossip } from "../state/network-effects.ts";
import { removalCauseOf } from "../records/removal-rules.ts";
import { noteFailedVersion } from "../monitoring/problems/failed-versions.ts";
import type { OldTreeFate } from "../../storage/disk-results.ts";
import { isRescanning } from "../state/maintenance/directories.ts";
import {
  cancelCheckHook,
  cancelDirectoryHooks,
  dropHooksOfRemovedPath,
  dropReplacedHooks,
} from "../releases/hooks/cancellation.ts";
import { beginServiceCheck } from "../releases/hooks/service-checks.ts";
import { forgetReservation } from "../maintenance/space/space-reservations.ts";

export type DomainEvent =
  ChangeEvent | { readonly kind: "rescan_started"; readonly directory: DirectoryConfig };

type ChangeEvent =
  /** A download was committed, and its image is now live, unless another program has changed the tree since the switch (`isOther`). */
  | {
      readonly kind: "committed";
      readonly download: Download;
      readonly oldTree: OldTreeFate;
      readonly isOther?: true;
    }
  | { readonly kind: "given_up"; readonly download: Download; readonly reason: string }
  /** A newer version superseded a running download. */
  | { readonly kind: "superseded"; readonly download: Download; readonly by: VersionRank }
  | { readonly kind: "removed"; readonly removal: ImageRemoval }
  /** A stored image, or an image being downloaded, received additional signatures. */
  | {
      readonly kind: "resigned";
      readonly path: VPath;
      readonly version: Version;
      readonly at: "committed" | "pending";
    }
  /** A directory is no longer served. */
  | { readonly kind: "directory_gone"; readonly directory: DirectoryConfig };

type EventOfKind<Kind extends DomainEvent["kind"]> = Extract<DomainEvent, { kind: Kind }>;
type EventExcept<Kind extends DomainEvent["kind"]> = Exclude<ChangeEvent, { kind: Kind }>;
type DomainEventHandler<Kind extends DomainEvent["kind"]> = (
  node: NodeState,
  event: EventOfKind<Kind>,
) => void;

const HANDLERS: { readonly [Kind in DomainEvent["kind"]]: readonly DomainEventHandler<Kind>[] } = {
  committed: [
    notifyReplacedClients,
    updateHistoryAndHooks,
    updateDownloads,
    updateIndexCache,
    updateCatalog,
    updateCopyHealth,
    updateVotes,
    updateProblems,
    updateGc,
    logDomainEvent,
    distrustChangedTree,
    updateWatchers,
    updateReceipts,
    updateGossip,
  ],
  given_up: [
    updateHooks,
    updateHistory,
    updateDownloads,
    updateCatalog,
    updateCopyHealth,
    updateProblems,
    updateGc,
    updateGossip,
    logDomainEvent,
    updateReceipts,
  ],
  superseded: [
    updateHooks,
    updateHistory,
    updateDownloads,
    logDomainEvent,
    updateProblems,
    updateGc,
    updateReceipts,
  ],
  removed: [
    updateHooks,
    updateHistory,
    updateIndexCache,
    updateCatalog,
    updateCopyHealth,
    updateProblems,
    updateGc,
    updateGossip,
    updateAntiEntropy,
    updateRecords,
    logDomainEvent,
    updateWatchers,
    updateReceipts,
  ],
  resigned: [updateHistory, updateCatalog, updateVotes, retryHooks, updateProblems, updateWatchers],
  directory_gone: [
    updateHooks,
    updateHistory,
    updateGc,
    dropDownloads,
    updateCatalog,
    updateCopyHealth,
    updateAntiEntropy,
    updateRetention,
    updateRecords,
    updateProblems,
    updateGossip,
  ],
  rescan_started: [dropDownloads],
};

export function emitDomainEvent<Kind extends DomainEvent["kind"]>(
  node: NodeState,
  event: EventOfKind<Kind>,
): void {
  for (const handler of HANDLERS[event.kind]) handler(node, event);
}

/** Notifies clients that are still waiting for the replaced version that the remaining servers will not receive it. */
function notifyReplacedClients(
  node: NodeState,
  { download: { path, pending } }: EventOfKind<"committed">,
): void {
  const { committed } = getEntry(node.catalog, path);
  if (committed !== null && committed.image !== pending.image)
    notifyAborted(node, path, committed.image, replacementReason(node, path, committed, pending));
}

function distrustChangedTree(node: NodeState, { download, isOther }: EventOfKind<"committed">): void {
  if (isOther === true) distrustTree(node, download.path);
}

/** The history and the hooks each read the other's state from before the commit. */
function updateHistoryAndHooks(node: NodeState, event: EventOfKind<"committed">): void {
  dropReplacedHooks(node, event.download, event.oldTree);
  const hookState = hookStateForCommit(node, event.download, event.oldTree);
  updateHistory(node, event);
  queueAfterHook(node, event.download, hookState);
}

function updateHooks(node: NodeState, event: EventExcept<"committed" | "resigned">): void {
  if (event.kind === "directory_gone") return cancelDirectoryHooks(node, event.directory.key);
  if (event.kind === "removed") {
    dropHooksOfRemovedPath(node, event.removal.path);
    return discardHookReport(node, event.removal);
  }
  cancelCheckHook(node, event.download);
  if (event.kind === "given_up") failCanaryOnAbort(node, event.download.path, event.download.pending);
}

function retryHooks(node: NodeState, { path, version, at }: EventOfKind<"resigned">): void {
  if (at !== "committed") return;
  retryAfterHook(node, path, version);
  beginServiceCheck(node, path);
}

function updateDownloads(node: NodeState, event: EventOfKind<"committed" | "given_up" | "superseded">): void {
  const { download, kind } = event;
  endDownload(node.downloads, download);
  if (kind === "committed") prioritiseDownloads(node.downloads, node.now);
  else setPathActivity(node.catalog, download.path, "none");
  endSubscriptions(node, download, kind === "committed");
  if (kind === "given_up") startRetryBackoff(node.downloads, download, event.reason, node.now);
}

/** Reason code for uploads to a path that is not configured. */
const NO_CONFIG = "no_config";

function dropDownloads(
  node: NodeState,
  { directory }: EventOfKind<"directory_gone" | "rescan_started">,
): void {
  const isInDirectory = (path: VPath): boolean => keyOf(path) === directory.key;
  for (const download of node.downloads.running.values())
    if (isInDirectory(download.path)) dropDownload(node, download);
  clearRetryBackoffs(node.downloads, isInDirectory);
}

function dropDownload(node: NodeState, download: Download): void {
  const { path, pending } = download;
  endDownload(node.downloads, download);
  forgetReservation(node, download);
  if (isRescanning(node.directories, keyOf(path))) abortPendingUpload(node.catalog, path, pending.stage);
  endRecycling(node, download, false);
  endSubscriptions(node, download, false);
  setProblem(node, `download ${path}`, null);
  // Do not delete the stage if its commit is running or has failed. The commit may have stopped at any step, and the
  // next crash recovery will sort that out.
  const request = { kind: "abort", place: downloadLocationOf(download), stage: pending.stage } as const;
  if (commitStatusOf(download) === null) requestCleanup(node, "abort", request);
  // Report a rejection by the `check` hook instead of the reload, because it still applies if the directory returns.
  const reason = (download.phase.kind === "held" ? download.phase.rejection : undefined) ?? NO_CONFIG;
  logEvent(node, "download_aborted", { path, image: pending.image, reason });
  notifyAborted(node, path, pending.image, reason);
}

/**
 * Updates the retained versions. Must run before the hook and catalog handlers, which discard the replaced version's
 * details.
 */
function updateHistory(node: NodeState, event: ChangeEvent): void {
  switch (event.kind) {
    case "committed":
      recordPathChange(node.history, event.download.path, node.now);
      return retainReplaced(node, event.download, event.oldTree);
    case "resigned":
      return recordPathChange(node.history, event.path, node.now);
    case "given_up":
      // A canary or `check` failure may be temporary. Retain the downloaded tree, so that the version can be released
      // again without its uploader.
      if (event.reason === CANARY_FAILED) retainUnreleased(node, event.download);
      if (event.reason === CHECK_REFUSED || event.reason === CHECK_FAILED)
        retainAfterFailedCheck(node, event.download);
      return;
    case "superseded":
      if (isRollbackOf(event.by, event.download.pending)) retainUnreleased(node, event.download);
      return;
    case "removed":
      recordPathChange(node.history, event.removal.path, node.now);
      node.history.switchedAt.delete(event.removal.path);
      return dropRetainedVersions(
        node,
        event.removal.path,
        (each) => !outlivesRemoval(node, event.removal, each),
      );
    case "directory_gone":
      return forgetRetainedVersions(node, event.directory.key);
    default:
      return unreachable(event);
  }
}

function updateCatalog(node: NodeState, event: EventExcept<"superseded">): void {
  switch (event.kind) {
    case "committed": {
      const { path, pending, release } = event.download;
      commitPendingUpload(node.catalog, path, pending.stage, release);
      return;
    }
    case "given_up":
      abortPendingUpload(node.catalog, event.download.path, event.download.pending.stage);
      return;
    case "removed": {
      const { path, version } = event.removal;
      removeCommitted(node.catalog, path, version);
      return updateSparseMetadata(node.catalog.sparse, path, { floor: rankOf(version) });
    }
    case "resigned": {
      const { path, version, at } = event;
      const { committed, pending } = getEntry(node.catalog, path);
      if (at === "committed" && committed?.image === version.image) putCommitted(node.catalog, path, version);
      if (at === "committed" || pending?.image !== version.image) return;
      putPendingUpload(node.catalog, path, { ...pending, ...version });
      const download = node.downloads.running.get(path);
      if (download !== undefined) download.pending = { ...download.pending, ...version };
      return;
    }
    case "directory_gone":
      if (dropDirectoryEntries(node.catalog, event.directory.key)) pauseIndexGc(node.gc, event.directory);
      return;
    default:
      return unreachable(event);
  }
}

function updateCopyHealth(node: NodeState, event: EventExcept<"superseded" | "resigned">): void {
  if (event.kind === "directory_gone") {
    for (const path of node.presence.restores.keys())
      if (keyOf(path) === event.directory.key) resolveMissing(node, path);
    return forgetUnsettledPaths(node, event.directory.key);
  }
  const { path } = event.kind === "removed" ? event.removal : event.download;
  if (event.kind === "given_up") return noteFailedDownload(node, path, event.download.pending.image, true);
  // Scrub again if damage was suspected during the commit, because a commit that recycles a tree or trusts the
  // verified-file cache does not read every file.
  const skipsFiles =
    node.gc.recyclingRecords.has(path) ||
    (event.kind === "committed" && usesVerifiedCache(node, event.download));
  if (node.scrub.damaged.has(path) && skipsFiles) scrubFirst(node.scrub, [path]);
  clearScrubState(node.scrub, path);
  resolveMissing(node, path);
  if (event.kind === "committed") endExamination(node, path);
}

function updateProblems(node: NodeState, event: ChangeEvent): void {
  switch (event.kind) {
    case "given_up":
      noteAbortedDownload(node, event.download);
      return noteFailedVersion(node, event.download.path, event.download.pending);
    case "superseded":
      return setProblem(node, `download ${event.download.path}`, null);
    case "resigned": {
      const { path, version, at } = event;
      const metadata = sparseMetadataAt(node.catalog.sparse, path);
      const isResurrected = isTombstoned(metadata, version, () => isInKeepList(node.retention, path));
      if (at === "committed" && !isResurrected && !isDowngrade(metadata, version))
        clearStartupProblem(node, path);
      if (at === "committed") updateHookProblem(node, path);
      if (at === "committed") clearUnsignedOfferProblem(node, path);
      return;
    }
    case "directory_gone":
      for (const path of node.stalls.paths.keys())
        if (keyOf(path) === event.directory.key) clearDownloadStall(node, path);
      clearDirectoryProblems(node, event.directory.key);
      return clearScanProblems(node, event.directory);
    case "committed":
    case "removed": {
      const { path, directory } = event.kind === "committed" ? event.download : event.removal;
      clearDownloadStall(node, path);
      setProblem(node, `download ${path}`, null);
      clearStartupProblem(node, path);
      updateHookProblem(node, path);
      if (event.kind === "committed") clearRootProblem(node, directory.root);
      if (event.kind === "committed") clearUnsignedOfferProblem(node, path);
      return;
    }
    default:
      return unreachable(event);
  }
}

function updateVotes(node: NodeState, event: EventOfKind<"committed" | "resigned">): void {
  countCommitted(node, event.kind === "committed" ? event.download.path : event.path);
}

/**
 * Caches the new index for serving, and evicts the one that was replaced or removed. Otherwise frequent updates would
 * fill the whole cache with dead versions. Must run before the catalog handler, which forgets the previous image.
 */
function updateIndexCache(node: NodeState, event: EventOfKind<"committed" | "removed">): void {
  const { path } = event.kind === "committed" ? event.download : event.removal;
  const { committed } = getEntry(node.catalog, path);
  if (committed !== null) evictIndex(node.serving.indexes, committed.image);
  if (event.kind === "committed" && event.download.index !== null)
    cacheIndex(node.serving.indexes, event.download.index);
}

function updateGc(node: NodeState, event: EventExcept<"resigned">): void {
  if (event.kind === "removed") {
    discardRecyclingRecord(node, event.removal.path);
    return countRemovedImage(node.gc);
  }
  if (event.kind === "directory_gone") {
    discardRecyclingRecords(node, ({ key }) => key === event.directory.key);
    // Delete the directory's replaced trees without waiting for their grace period, because it cannot be scanned again
    // until they are gone.
    endGracePeriod(node, ({ path }) => keyOf(path) === event.directory.key);
    return;
  }
  const { path, directory, pending, index } = event.download;
  const { stage } = pending;
  if (index !== null) countStoredIndex(node.gc, index);
  refreshMounts(node, path);
  const isRetained = isRetainedStage(node.history, path, stage);
  if (event.kind === "committed") advanceRecyclingRecord(node, event.download);
  else if (endRecycling(node, event.download, event.kind === "superseded" && !isRetained)) return;
  const location = downloadLocationOf(event.download);
  const retainedFlag = isRetained ? ({ isKept: true } as const) : {};
  if (event.kind === "given_up")
    return requestCleanup(node, "abort", { kind: "abort", place: location, stage, ...retainedFlag });
  // The commit may have retained the replaced tree and dropped it at once, which has already queued it.
  if (isRetained || node.gc.oldTrees.some((tree) => tree.path === path && tree.stage === stage)) return;
  if (event.kind === "committed")
    deferTreeDeletion(node, { path, directory, stage, isUncounted: event.oldTree !== "hidden" });
  else requestCleanup(node, "superseded", { kind: "delete_old", place: location, stage });
}

function logDomainEvent(node: NodeState, event: EventExcept<"resigned" | "directory_gone">): void {
  if (event.kind === "removed") {
    const { path, version, cause } = event.removal;
    return logEvent(node, "image_removed", {
      path,
      image: version.image,
      timestamp: version.timestamp,
      ...(cause && { cause }),
    });
  }
  const { path, pending, progress } = event.download;
  const { image, timestamp } = pending;
  const transferred = { fetched_bytes: progress.fetchedBytes, linked_bytes: progress.linkedBytes };
  if (event.kind === "committed") logEvent(node, "download_done", { path, image, timestamp, ...transferred });
  else if (event.kind === "given_up")
    logEvent(node, "download_aborted", { path, image, reason: event.reason });
  else logEvent(node, "download_superseded", { path, image });
}

function updateWatchers(node: NodeState, event: EventOfKind<"committed" | "removed" | "resigned">): void {
  const { path } =
    event.kind === "committed" ? event.download : event.kind === "removed" ? event.removal : event;
  pushVersion(node, path);
}

function updateReceipts(node: NodeState, event: EventExcept<"resigned" | "directory_gone">): void {
  if (event.kind === "removed") return notifyRemoved(node, event.removal);
  const { path, pending } = event.download;
  if (event.kind === "committed")
    return sendReceipts(node, path, pending.image, {
      count: receiptCountOf(node, path),
      isConfirmed: confirmedImageAt(node, path) === pending.image,
    });
  const reason = event.kind === "given_up" ? event.reason : replacementReason(node, path, pending, event.by);
  // A canary that applies a removal first reports its abort as a failure.
  const removal = reason === CANARY_FAILED ? removalCauseOf(node, path, pending) : null;
  const halt = reason === CANARY_FAILED && isHalted(node, path, pending) ? "taken_back" : null;
  notifyAborted(node, path, pending.image, removal ?? halt ?? reason);
}

/** Returns the reason code that is sent to a client whose version was replaced by version `by`. */
function replacementReason(node: NodeState, path: VPath, version: VersionRank, by: VersionRank): string {
  const hasFailed = (canaryOf(node, path, version)?.failed ?? null) !== null;
  if (hasFailed) return CANARY_FAILED;
  return isRollbackOf(by, version) ? "taken_back" : "superseded_by_newer";
}

function updateGossip(node: NodeState, event: EventExcept<"superseded" | "resigned">): void {
  if (event.kind === "directory_gone")
    return forgetDeleted(node.gossip, (path) => keyOf(path) === event.directory.key);
  const [path, image] =
    event.kind === "removed"
      ? [event.removal.path, event.removal.version.image]
      : [event.download.path, event.download.pending.image];
  if (event.kind !== "committed") return advertiseDeletion(node.gossip, path, image, node.now);
  if (!hasPendingHook(node, path, image))
    broadcastGossip(node, path, completeMessageOf(node, path, image), event.download);
}

function updateAntiEntropy(node: NodeState, event: EventOfKind<"removed" | "directory_gone">): void {
  if (event.kind === "directory_gone") return discardAntiEntropyState(node.antiEntropy, event.directory.key);
  const { path, directory } = event.removal;
  const base = parentOf(path);
  // Listings that were already reconciled may now offer something new: another image that conflicted with the removed
  // one, or the removed image itself if it was added to the keep list during the removal.
  const mayWantPath = directory.appendOnly || isInKeepList(node.retention, path);
  if (mayWantPath && base !== null) invalidateReconciledBase(node.antiEntropy, base);
}

function updateRetention(node: NodeState, { directory }: EventOfKind<"directory_gone">): void {
  resetRetentionDecisions(node.retention, directory.key);
}

function updateRecords(node: NodeState, event: EventOfKind<"removed" | "directory_gone">): void {
  if (event.kind === "removed") return checkRemovalSoon(node.records, event.removal.path);
  const directory = closeLog(node, event.directory.key);
  if (directory !== undefined) respondToWaitingClients(node, directory, NO_CONFIG);
}
