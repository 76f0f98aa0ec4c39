/**
 * Startup recovery: loads the state saved by the previous process, builds the catalog from the directory scans, and
 * resumes interrupted downloads and removals.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import {
  abortPendingUpload,
  getEntry,
  putCommitted,
  putPendingUpload,
  putFirstSignedAt,
  checkCatalogCapacity,
  setTreeState,
} from "../../../reconciliation/catalog.ts";
import { beginCanary } from "../../releases/canary/commit-gate.ts";
import { directoryFor, type DirectoryConfig } from "../../../boundary/config.ts";
import { type VPath, keyOf, nameOf, parentOf } from "../../../core/model/ids.ts";
import { resumeRemoval } from "../retention/retention.ts";
import { inheritProtectedPaths, isInKeepList, markKeepListUsed } from "../../state/maintenance/retention.ts";
import { rfc3339 } from "../../../core/base/rfc3339.ts";
import { checkClockAtStartup } from "../../state/maintenance/retention-clock.ts";
import { isDowngrade, isTombstoned } from "../../../reconciliation/conflict-resolution.ts";
import { updateSparseMetadata, sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { startScrubNow, scrubFirst } from "../../state/maintenance/scrub.ts";
import { basePathOf, imageName } from "../../../storage/io/on-disk-names.ts";
import { compareVersions, type VersionRank, versionOf, rankOf } from "../../../reconciliation/version.ts";
import { requestCleanup } from "../gc/delete-queue.ts";
import { restoreTransferCounters } from "../gc/transfer-counters.ts";
import { startPendingDownload, recoverPendingDownload } from "../../replication/downloads/downloads.ts";
import { noteFailedDownload, runRepairs } from "../scrub/repairs.ts";
import { reportScanProblems } from "./retry-scan.ts";
import type { ScanFailure } from "../../state/maintenance/directories.ts";
import {
  isUnreadAt,
  missingImagesSubject,
  reportStartupFinding,
} from "../../monitoring/problems/image-problems.ts";
import { scheduleRevert } from "../../replication/admission/revert-failed-writes.ts";
import { notifyAborted } from "../../replication/receipts/receipts.ts";
import {
  type NodeState,
  type PendingOperation,
  enterPhase,
  logEvent,
  logDiskFailure,
  schedulePoll,
} from "../../state/node-state.ts";
import { openDirectoryVotes } from "../../state/replication/votes.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { setSuspect } from "../scrub/scrub-scheduler.ts";
import { noteUnidentifiedTrees } from "../scrub/unidentified-trees.ts";
import { markMissing, markDeleted } from "../scrub/missing-paths.ts";
import type { DiskResult, FoundImage, DirectoryInventory } from "../../../storage/disk-results.ts";
import { noteFailedVersion } from "../../monitoring/problems/failed-versions.ts";
import { scheduleTreeDeletion } from "../gc/deferred-deletion.ts";
import { loadRetainedVersions } from "../../releases/history/retained-versions.ts";
import { noteLoggedPaths } from "../../records/log-store.ts";
import { scheduleRoundNow } from "../../../gossip/state.ts";
import { restoreServices } from "../../state/releases/services.ts";
import { beginJoin } from "../../replication/anti-entropy/join.ts";

export function handleRecoveryResult(node: NodeState, result: DiskResult): void {
  if (node.runtime.phase !== "starting") return; // the server is shutting down
  if (!result.ok || result.value.kind !== "recovered") return failStartup(node, diskFailureOf(result));
  const { transfer, wasClean, ranUntil, listed, problems, complete, checks = [], voting = [] } = result.value;
  for (const key of voting) openDirectoryVotes(node.votes, key);
  restoreTransferCounters(node.gc, transfer);
  if (!wasClean) startScrubNow(node.scrub, node.now.mono);
  for (const key of listed) markKeepListUsed(node.retention, key);
  inheritProtectedPaths(node.retention, result.value.protectedPaths ?? []);
  if (result.value.services !== undefined) restoreServices(node.services, result.value.services);
  if (result.value.hasUnreadServices) beginJoin(node); // The file may have recorded one.
  const clock = checkClockAtStartup(node.retention.clock, ranUntil, node.now);
  if (clock !== null) setProblem(node, "clock", clock);
  reportScanProblems(node, { found: [], kept: [], problems, unread: [], complete, checks });
  node.directories.wasClean = wasClean;
}

export function diskFailureOf(result: DiskResult): ScanFailure {
  return result.ok ? { code: "unexpected", detail: "" } : { code: result.code, detail: result.detail };
}

export function failStartup(node: NodeState, failure: ScanFailure): void {
  enterPhase(node.runtime, "failed");
  logEvent(node, "start_failed", failure);
  node.effects.push({ kind: "failed", ...failure });
}

type FinishedScan = { readonly directory: DirectoryConfig; readonly inventory: DirectoryInventory };

/** Loads the scans of directories whose logs are open. Returns the number of images found. */
export function loadInventories(node: NodeState, scans: readonly FinishedScan[]): number {
  for (const { directory, inventory } of scans) {
    reportScanProblems(node, inventory);
    for (const tree of inventory.left ?? []) scheduleTreeDeletion(node, { ...tree, directory });
  }
  const isIn =
    ({ key }: DirectoryConfig) =>
    ({ path }: { readonly path: VPath }) =>
      keyOf(path) === key;
  const found = scans.flatMap(({ directory, inventory }) => inventory.found.filter(isIn(directory)));
  loadFoundImages(node, found);
  loadRetainedVersions(
    node,
    scans.flatMap(({ directory, inventory }) => inventory.kept.filter(isIn(directory))),
  );
  for (const { directory } of scans) noteLoggedPaths(node, directory.key);
  scheduleRoundNow(node.gossip, node.now);
  schedulePoll(node.runtime, node.now); // Peers may have images that we are missing.
  return found.length;
}

function loadFoundImages(node: NodeState, all: readonly FoundImage[]): void {
  // Deduplicate by path. Two pending uploads at one path would share a stage and receive each other's responses.
  const found = [...new Map(all.map((each) => [each.path, each])).values()];
  for (const each of found) loadFoundImage(node, each);
  const isMissing = (path: VPath): boolean => node.presence.restores.get(path)?.isFromStartup === true;
  runRepairs(node, found.map(({ path }) => path).filter(isMissing));
  scrubFirst(node.scrub, unidentifiedPaths(node, found));
  if (found.some(({ isOther }) => isOther)) noteUnidentifiedTrees(node);
  if (node.presence.restores.size === 0) return;
  for (const { key, root } of node.config.directories) {
    const stored = found.filter(({ path, committed }) => committed !== null && keyOf(path) === key);
    const images = stored.length;
    const gone = stored.filter(({ path }) => isMissing(path) && !isUnreadAt(node, parentOf(path))).length;
    if (gone === 0) continue;
    setProblem(
      node,
      missingImagesSubject(key),
      problemOf("paths_missing", { place: root, count: gone, total: images }),
    );
  }
}

/**
 * Returns the paths whose trees may not match their state files, newest first, since a restored backup lacks the newest
 * images.
 */
function unidentifiedPaths(node: NodeState, found: readonly FoundImage[]): readonly VPath[] {
  const timeOf = (path: VPath): number => getEntry(node.catalog, path).committed?.timestamp ?? 0;
  const others = found.filter(
    ({ path, isOther }) => isOther && typeof directoryFor(node.config, path) !== "string",
  );
  return others.map(({ path }) => path).toSorted((a, b) => timeOf(b) - timeOf(a));
}

function loadFoundImage(node: NodeState, found: FoundImage): void {
  const directory = directoryFor(node.config, found.path);
  if (typeof directory === "string") return;
  if (found.floor !== null)
    updateSparseMetadata(node.catalog.sparse, found.path, { floor: rankOf(found.floor) });
  loadHighWaterMark(node, found);
  if (found.committed === null && found.promised === null) return;
  const states = [found.committed, found.promised?.state ?? null];
  const counts = states.map((state) => (state === null ? null : versionOf(state))?.signatures.length ?? 0);
  const capacity = checkCatalogCapacity(node.catalog, found.path, Math.max(...counts), 0);
  if (!capacity.ok) {
    const problem = problemOf("path_not_loaded", { reason: capacity.code, detail: capacity.detail });
    return reportStartupFinding(node, found.path, problem);
  }
  const committed = found.committed === null ? null : versionOf(found.committed);
  if (found.committed !== null && committed !== null) {
    putCommitted(node.catalog, found.path, committed);
    if (found.isOther) setTreeState(node.catalog, found.path, "unidentified");
    if (found.rootMs !== undefined)
      updateSparseMetadata(node.catalog.sparse, found.path, { foundRootMs: found.rootMs });
    if (found.canary !== undefined) beginCanary(node, found.path, committed, found.canary);
    for (const { timestamp } of found.committed.signatures)
      putFirstSignedAt(node.catalog, found.path, timestamp);
    if (
      found.floor?.removing === true &&
      found.promised === null &&
      compareVersions(committed, found.floor) <= 0
    )
      return resumeRemoval(node, { path: found.path, directory, version: committed });
    if (
      isTombstoned(sparseMetadataAt(node.catalog.sparse, found.path), committed, () =>
        isInKeepList(node.retention, found.path),
      )
    ) {
      const isSame = found.floor !== null && compareVersions(committed, found.floor) === 0;
      const problem = problemOf(isSame ? "version_reappeared" : "older_version_reappeared", {});
      const base = { root: directory.root, names: basePathOf(found.path) };
      reportStartupFinding(node, found.path, problem, {
        kind: "removed",
        directory: base,
        name: imageName(nameOf(found.path)),
      });
    }
  }
  if (committed !== null && found.missing && found.isOther) markDeleted(node, found.path, committed.image);
  else if (committed !== null && found.missing) {
    markMissing(node, found.path, true);
    logEvent(node, "image_missing", { path: found.path, image: committed.image });
  }
  const version = found.promised === null ? null : versionOf(found.promised.state);
  if (found.promised === null || version === null) return;
  if (committed !== null && compareVersions(version, committed) < 0) {
    // The upload record is older than the committed version. A power failure prevented its deletion.
    const place = { path: found.path, root: directory.root };
    const { stage } = found.promised;
    return requestCleanup(node, "stale_promise", { kind: "abort", place, stage });
  }
  // Only a repair downloads the committed image, and no scrub can find the damage again while it runs.
  if (version.image === committed?.image && !found.missing)
    setSuspect(node, found.path, { isDamaged: true, needsRepair: true, problem: null });
  const promised = { ...version, stage: found.promised.stage, mode: found.promised.mode };
  putPendingUpload(node.catalog, found.path, promised);
  if (found.promised.canary !== undefined) beginCanary(node, found.path, version, found.promised.canary);
  if (found.isUnrecovered === true)
    recoverPendingDownload(node, { path: found.path, directory, pending: promised });
  else startPendingDownload(node, found.path, directory);
}

/**
 * Loads the path's high-water mark if it is newer than the stored image and the tombstone, and reports the regression.
 */
function loadHighWaterMark(
  node: NodeState,
  { path, committed, promised, floor, published }: FoundImage,
): void {
  const stored = committed === null ? null : versionOf(committed);
  const isCoveredBy = (by: VersionRank | null): boolean =>
    by !== null && published !== null && compareVersions(by, published) >= 0;
  if (published === null || isCoveredBy(stored) || isCoveredBy(floor)) return;
  updateSparseMetadata(node.catalog.sparse, path, { published });
  const shouldReport =
    stored === null ? promised === null : isDowngrade(sparseMetadataAt(node.catalog.sparse, path), stored);
  if (!shouldReport) return;
  const newest = { image: published.image, time: rfc3339(published.timestamp) };
  if (!isUnreadAt(node, path))
    reportStartupFinding(
      node,
      path,
      problemOf(stored === null ? "state_missing" : "version_outdated", newest),
    );
  noteFailedVersion(node, path, published);
}

/** Starts downloading a missing or damaged image once its upload record is written. */
export function handleRestoreResult(
  node: NodeState,
  { path, directory, promised }: Extract<PendingOperation, { kind: "restore" }>,
  result: DiskResult,
): void {
  if (getEntry(node.catalog, path).pending?.stage !== promised.stage) return; // superseded by another upload
  if (result.ok) return startPendingDownload(node, path, directory);
  logDiskFailure(node, "restore", result, path);
  abortPendingUpload(node.catalog, path, promised.stage);
  noteFailedDownload(node, path, promised.image, false);
  scheduleRevert(node, path, { stage: promised.stage }, result);
  notifyAborted(node, path, promised.image, result.code);
}
