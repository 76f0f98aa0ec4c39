/**
 * A server's timers: the gossip round, which drives all periodic work about once per second, and a faster sweep that
 * runs while requests, downloads or deletions are outstanding.
 */
import { collectIndexes } from "../chores/indexes.ts";
import { beginRound, expireDeleted } from "../gossip/state.ts";
import { gossipCanaries } from "../canary/canary.ts";
import { loadHookStates } from "../hooks/running.ts";
import { gossipRejections } from "../hooks/telling.ts";
import { retryBlockedUploads } from "../publish/publish.ts";
import { retryAfterBackoff } from "../reconcile/offers.ts";
import { pollPeerDigests } from "../reconcile/reconcile.ts";
import { expireAntiEntropy } from "../reconcile/state.ts";
import { retryRemovals, runRetention } from "../retention/retention.ts";
import { runScrub } from "../scrub/repairs.ts";
import { type NodeState, requestDisk } from "./state.ts";
import { advanceRound, sendRound } from "../gossip/rounds.ts";
import { expirePeerState } from "../gossip/view.ts";
import type { MonoMs } from "../ids.ts";
import { fetchUnknownConfigs } from "../peers/config-lists.ts";
import { SWEEP_INTERVAL_MS, sweepDownloads } from "../downloads/downloads.ts";
import { gossipPayloadOf } from "./gossiping.ts";
import { checkDuplicateIds } from "../peers/twins.ts";
import { savePeriodically } from "../chores/saving.ts";
import { closeStuckConnections } from "../serving/requests.ts";
import { checkKeyNames, isScanning, rescanPartlyRead } from "../directories/reload.ts";
import { pacingWakeAt } from "../downloads/pacing.ts";
import { expireProblems } from "../problems/sightings.ts";
import { detectSilentPeers } from "../peers/silence.ts";
import { updateLegacyDownloads } from "../peers/legacy-downloads.ts";
import { pushToLegacyPeers } from "../peers/legacy-push.ts";
import { detectStalls } from "../standstill/standstill.ts";
import { deleteOldTrees } from "../chores/old-trees.ts";
import { enforceVersionLimits } from "../history/history.ts";
import { logResolvedProblems } from "../problems/telling.ts";
import { nextUint32 } from "../prng.ts";
import { expireRpcRequests, hasOutstandingRequests } from "../rpc/links.ts";
import { checkPeerClocks } from "../peers/clocks.ts";
import { retryCleanups } from "../chores/cleaning.ts";
import { recheckStartupProblems } from "../directories/start-problems.ts";
import { discoverClusterMode } from "../trust/following.ts";
import { checkPeerModes } from "../trust/modes.ts";
import { checkPeerKeys } from "../trust/problems.ts";
import { closeExpiredConnections } from "../trust/revoked.ts";
import { handleRequestFailure } from "./connections.ts";

/** Returns the earliest time at which the server has timed work to do and needs a `handleWake` event. */
export function wakeAt(node: NodeState): MonoMs {
  if (!node.runtime.isStarted) return node.runtime.startedAt;
  if (node.runtime.phase === "starting" && !isScanning(node))
    return Math.min(...Array.from(node.directories.scans.values(), ({ at }) => at)) as MonoMs;
  if (node.runtime.phase !== "running") return (node.runtime.startedAt + 1e12) as MonoMs;
  const announceAt = node.downloads.subscriptions.announceAt ?? node.gossip.rounds.nextAt;
  const sweepAt = isBusy(node) ? node.runtime.sweepAt : node.gossip.rounds.nextAt;
  return Math.min(node.gossip.rounds.nextAt, announceAt, sweepAt, pacingWakeAt(node)) as MonoMs;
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
  for (const tag of expireRpcRequests(node.connections, node.now.mono))
    handleRequestFailure(node, tag, "lost");
  sweepDownloads(node);
  deleteOldTrees(node);
}

function runRound(node: NodeState): void {
  const { limits } = node.config;
  const before = node.runtime.clock;
  node.runtime.clock = node.now;
  closeExpiredConnections(node, before);
  beginRound(node.gossip, node.now, limits);
  if (node.auth.quiet !== null) return;
  expirePeerState(node.gossip.view, node.now.mono);
  expireAntiEntropy(node.antiEntropy, node.now.mono);
  checkDuplicateIds(node);
  checkPeerKeys(node);
  checkPeerModes(node);
  discoverClusterMode(node);
  checkPeerClocks(node);
  retryAfterBackoff(node);
  expireDeleted(node.gossip, node.now);
  updateLegacyDownloads(node);
  const news = gossipPayloadOf(node);
  sendRound(node.gossip.view, node.gossip.rounds, news, node.now.mono, node.runtime.prng, node.effects);
  advanceRound(node.gossip.rounds, news);
  pushToLegacyPeers(node);
  gossipRejections(node, null);
  gossipCanaries(node);
  loadHookStates(node);
  savePeriodically(node);
  expireProblems(node);
  detectSilentPeers(node);
  detectStalls(node);
  fetchUnknownConfigs(node);
  logResolvedProblems(node);
  retryBlockedUploads(node);
  checkKeyNames(node);
  recheckStartupProblems(node);
  rescanPartlyRead(node);
  closeStuckConnections(node);
  runRetention(node);
  enforceVersionLimits(node);
  collectIndexes(node);
  runScrub(node);
  retryCleanups(node);
  retryRemovals(node);
  const lastSeenAt = node.gossip.view.lastPacketAt;
  const isSilent = lastSeenAt === null || node.now.mono - lastSeenAt > limits.silenceMs;
  if (node.now.mono < node.runtime.pollAt) return;
  node.runtime.pollAt = (node.now.mono + (isSilent ? limits.silenceMs : limits.listingIntervalMs)) as MonoMs;
  pollPeerDigests(node);
}
