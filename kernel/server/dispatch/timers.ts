/**
 * A server's timers: the gossip round, which drives all periodic work about once per second, and a faster sweep that
 * runs while requests, downloads or deletions are outstanding.
 */
import { detectDepartures } from "../cluster/membership/departures.ts";
import { collectIndexes } from "../maintenance/gc/index-gc.ts";
import { beginRound, expireDeleted } from "../../gossip/state.ts";
import { reportLostReleases } from "../records/lost-releases.ts";
import { reportRevokedApprovals } from "../records/revoked-approvals.ts";
import { gossipCanaries } from "../releases/canary/canary.ts";
import { loadHookStates } from "../releases/hooks/stored-results.ts";
import { gossipRejections } from "../releases/hooks/report-results.ts";
import { retryBlockedUploads } from "../replication/admission/admission.ts";
import { retryAfterBackoff } from "../replication/anti-entropy/download-queue.ts";
import { pollPeerDigests } from "../replication/anti-entropy/anti-entropy.ts";
import { updateCatchUp } from "../replication/anti-entropy/catch-up.ts";
import { expireAntiEntropy } from "../state/replication/anti-entropy.ts";
import { retryRemovals, runRetention } from "../maintenance/retention/retention.ts";
import { reportConflicts } from "../replication/anti-entropy/conflicts.ts";
import { removeDeletedPaths } from "../maintenance/retention/deletion.ts";
import { compareLogs } from "../records/reconcile-logs.ts";
import { reportRefusedRemovals } from "../records/refused-removals.ts";
import { trimLogs } from "../records/trim-log.ts";
import { checkPresence } from "../maintenance/scrub/presence-check.ts";
import { reportUnidentifiedTrees } from "../maintenance/scrub/unidentified-trees.ts";
import { runScrub, runRepairs } from "../maintenance/scrub/repairs.ts";
import { type NodeState, requestDisk } from "../state/node-state.ts";
import { advanceRound, sendRound } from "../../gossip/rounds.ts";
import { expirePeerState } from "../../gossip/peer-activity.ts";
import type { MonoMs } from "../../core/model/ids.ts";
import { fetchUnknownConfigs } from "../cluster/membership/config-lists.ts";
import { SWEEP_INTERVAL_MS, lateTagOf, sweepDownloads } from "../replication/downloads/downloads.ts";
import { gossipStorageFailures } from "../replication/downloads/storage-failures.ts";
import { gossipPayloadOf } from "./datagrams.ts";
import { checkDuplicateIds } from "../cluster/membership/duplicate-ids.ts";
import { savePeriodically } from "../maintenance/gc/save-counters-and-clock.ts";
import { closeStuckConnections } from "./handle-requests.ts";
import { sendWatchHeartbeats } from "../replication/serving/push-versions.ts";
import { checkKeyNames } from "../maintenance/directories/reload.ts";
import { pacingWakeAt } from "../replication/downloads/bandwidth-limits.ts";
import { expireProblems } from "../monitoring/problems/expiring-problems.ts";
import { detectSilentPeers } from "../cluster/membership/failure-detector.ts";
import { updateLegacyDownloads } from "../cluster/membership/legacy-downloads.ts";
import { pushToLegacyPeers } from "../cluster/membership/legacy-push.ts";
import { detectStalls } from "../monitoring/stalls/stall-detector.ts";
import { deleteOldTrees } from "../maintenance/gc/deferred-deletion.ts";
import { enforceVersionLimits } from "../releases/history/retained-versions.ts";
import { logResolvedProblems } from "../monitoring/problems/logging.ts";
import { nextUint32 } from "../../core/base/prng.ts";
import { evictCompressed } from "../../rpc/compressed-cache.ts";
import { expireRpcRequests, hasOutstandingRequests } from "../../rpc/connections.ts";
import { checkPeerClocks } from "../cluster/membership/clock-skew.ts";
import { reportMissedConfig } from "../cluster/membership/missed-config.ts";
import { retryCleanups } from "../maintenance/gc/delete-queue.ts";
import { recheckStartupProblems } from "../maintenance/directories/clear-startup-problems.ts";
import { checkPeerModes } from "../cluster/auth/peer-modes.ts";
import { checkPeerKeys } from "../cluster/auth/key-problems.ts";
import { closeExpiredConnections } from "../cluster/auth/revocation.ts";
import { isInBulkMode } from "../state/replication/bulk-mode.ts";
import { refreshDigests } from "../replication/anti-entropy/digests.ts";
import { reviewVoters } from "../replication/votes/votes.ts";
import { closeIdleConnections, handleRequestFailure } from "./connections.ts";
import { clearProblemsOfRemovedPaths } from "../monitoring/removed-paths.ts";
import { reportPolicyProblems } from "../records/policy-problems.ts";
import { isScanning } from "../maintenance/directories/scan.ts";
import { rescanPartlyRead } from "../maintenance/directories/rescan.ts";
import { scanDueAt } from "../state/maintenance/directories.ts";
import { reportDifferences } from "../replication/anti-entropy/differences.ts";
import { surveyVerifiedCopies } from "../replication/anti-entropy/verified-copies.ts";
import { updateJoin } from "../replication/anti-entropy/join.ts";
import { reviewServices } from "../releases/services/scheduler.ts";
import { servicesWakeAt } from "../state/releases/services.ts";

/** Returns the earliest time at which the server has timed work to do and needs a `wake` event. */
export function wakeAt(node: NodeState): MonoMs {
  if (!node.runtime.isStarted) return node.runtime.startedAt;
  if (node.runtime.phase === "starting" && !isScanning(node))
    return Math.min(...Array.from(node.directories.states.values(), scanDueAt)) as MonoMs;
  if (node.runtime.phase !== "running") return (node.runtime.startedAt + 1e12) as MonoMs;
  const announceAt = node.downloads.subscriptions.announceAt ?? node.gossip.rounds.nextAt;
  const votesAt = node.votes.isDirty ? node.now.mono : (node.votes.wakeAt ?? Infinity);
  const sweepAt = isBusy(node) ? node.runtime.sweepAt : node.gossip.rounds.nextAt;
  return Math.min(
    node.gossip.rounds.nextAt,
    announceAt,
    sweepAt,
    pacingWakeAt(node),
    votesAt,
    servicesWakeAt(node.services),
  ) as MonoMs;
}

function isBusy(node: NodeState): boolean {
  return (
    node.downloads.running.size > 0 || node.gc.oldTrees.length > 0 || hasOutstandingRequests(node.connections)
  );
}

export function handleWake(node: NodeState): void {
  if (!node.runtime.isStarted) {
    node.runtime.isStarted = true;
    const keys = node.config.directories.map(({ key }) => key);
    const tag = nextUint32(node.runtime.prng).toString(16);
    return requestDisk(node, { kind: "recover" }, { kind: "recover", keys, tag });
  }
  if (node.runtime.phase !== "running") return;
  if (node.now.mono >= node.runtime.sweepAt) runSweep(node);
  if (node.now.mono >= node.gossip.rounds.nextAt) runRound(node);
}

function runSweep(node: NodeState): void {
  node.runtime.sweepAt = (node.now.mono + SWEEP_INTERVAL_MS) as MonoMs;
  for (const tag of expireRpcRequests(node.connections, node.now.mono, lateTagOf))
    handleRequestFailure(node, tag, "lost");
  sweepDownloads(node);
  deleteOldTrees(node);
}

/**
 * Runs the periodic work. A round updates our view of the cluster, gossips our state, and then maintains this server.
 *
 * Most calls decide from state alone, so a different order would at worst delay their work by one round. Each phase
 * states the exceptions. Any reordering changes simulated runs, because the calls share one random generator.
 */
function runRound(node: NodeState): void {
  startRound(node);
  updateClusterView(node);
  gossipState(node);
  loadAndSaveState(node);
  diagnoseFaults(node);
  reviewDirectories(node);
  releaseResources(node);
  removeVersions(node);
  maintainDisk(node);
  pollIfDue(node);
}

/**
 * Advances the round's clock and timer. This precedes every early return, or `wakeAt` would stay in the past and the
 * server would spin. The clock is first, because the expiry of keys and the catch-up's timeouts read it instead of `now`.
 */
function startRound(node: NodeState): void {
  const before = node.runtime.clock;
  node.runtime.clock = node.now;
  closeExpiredConnections(node, before);
  sendWatchHeartbeats(node);
  beginRound(node.gossip, node.now, node.config.limits);
}

/** Expires and re-evaluates what peers have reported. */
function updateClusterView(node: NodeState): void {
  expirePeerState(node.gossip.view, node.now.mono);
  expireAntiEntropy(node.antiEntropy, node.now.mono);
  // Trim first: trimming pauses during a reconciliation, so one that started in every round would starve it.
  trimLogs(node);
  compareLogs(node);
  // The catch-up waits for a running reconciliation, but not for a log digest that is still queued for `compareLogs`.
  // In the opposite order it could end while a peer has records, such as a deletion, that we have not applied.
  updateCatchUp(node);
  surveyVerifiedCopies(node);
  reviewServices(node);
  updateJoin(node);
  checkDuplicateIds(node);
  checkPeerKeys(node);
  checkPeerModes(node);
  checkPeerClocks(node);
  reportMissedConfig(node);
  retryAfterBackoff(node);
  expireDeleted(node.gossip, node.now);
  updateLegacyDownloads(node);
}

/**
 * Sends this round's packets. `pushToLegacyPeers` relies on `updateLegacyDownloads` to have dropped the peers that no
 * longer run 0.6.12, and the directories that we no longer serve.
 */
function gossipState(node: NodeState): void {
  // In bulk mode `step` leaves the digests outdated, so compute them before they are sent.
  if (isInBulkMode(node)) refreshDigests(node);
  const news = gossipPayloadOf(node);
  sendRound(node.gossip.view, node.gossip.rounds, news, node.now.mono, node.runtime.prng, node.effects);
  // This moves the cursor past the digests that `sendRound` has fitted into its packets.
  advanceRound(node.gossip.rounds, news);
  pushToLegacyPeers(node);
  gossipRejections(node, null);
  gossipStorageFailures(node);
  gossipCanaries(node);
}

function loadAndSaveState(node: NodeState): void {
  loadHookStates(node);
  savePeriodically(node);
}

/**
 * Reports one problem per cause. Each detector stays quiet about a peer that an earlier one has reported, so the order is
 * from the most specific cause to the least: `checkPeerKeys` in an earlier phase, `detectSilentPeers`, `detectStalls`.
 */
function diagnoseFaults(node: NodeState): void {
  expireProblems(node);
  detectDepartures(node);
  detectSilentPeers(node);
  detectStalls(node);
  fetchUnknownConfigs(node);
  logResolvedProblems(node);
}

/** Retries what is blocked in each directory, and reviews its voters and configuration. */
function reviewDirectories(node: NodeState): void {
  retryBlockedUploads(node);
  reviewVoters(node);
  checkKeyNames(node);
  reportPolicyProblems(node);
  reportConflicts(node);
  reportDifferences(node);
  reportUnidentifiedTrees(node);
  recheckStartupProblems(node);
  rescanPartlyRead(node);
}

function releaseResources(node: NodeState): void {
  closeStuckConnections(node);
  closeIdleConnections(node);
  evictCompressed(node.downloads.compressed, node.now.mono);
}

/** Applies retention, deletions and expiries, and updates their problems. */
function removeVersions(node: NodeState): void {
  runRetention(node);
  reportRevokedApprovals(node);
  reportLostReleases(node);
  removeDeletedPaths(node);
  reportRefusedRemovals(node);
  clearProblemsOfRemovedPaths(node);
  enforceVersionLimits(node);
}

/** Starts background disk work. It follows the removals, because a repair would postpone the removal of its path. */
function maintainDisk(node: NodeState): void {
  collectIndexes(node);
  runScrub(node);
  checkPresence(node);
  runRepairs(node);
  retryCleanups(node);
  retryRemovals(node);
}

/** Requests some peers' digests over TCP, in case gossip does not arrive. */
function pollIfDue(node: NodeState): void {
  const { limits } = node.config;
  const lastSeenAt = node.gossip.view.lastPacketAt;
  const isSilent = lastSeenAt === null || node.now.mono - lastSeenAt > limits.silenceMs;
  // Silence that begins after a poll cuts the long interval short.
  const waitMs = node.runtime.pollAt - node.now.mono;
  if (waitMs > 0 && (!isSilent || waitMs <= limits.silenceMs)) return;
  node.runtime.pollAt = (node.now.mono + (isSilent ? limits.silenceMs : limits.listingIntervalMs)) as MonoMs;
  pollPeerDigests(node);
}
