/**
 * A server's timers: the gossip round, which drives all periodic work about once per second, and a faster sweep that
 * runs while requests, downloads or deletions are outstanding.
 */
import { collectIndexes } from "../chores/indexes.ts";
import { beginRound, expireDeleted } from "../gossip/state.ts";
import { tellCanaries } from "../canary/canary.ts";
import { readMarks } from "../hooks/running.ts";
import { tellRefusals } from "../hooks/telling.ts";
import { judgeWaiting } from "../publish/publish.ts";
import { offerAgain } from "../reconcile/offers.ts";
import { poll } from "../reconcile/reconcile.ts";
import { expireReconcile } from "../reconcile/state.ts";
import { removeAgain, retain } from "../retention/retention.ts";
import { scrub } from "../scrub/repairs.ts";
import { type NodeState, disk } from "./state.ts";
import { advance, sendRound } from "../gossip/rounds.ts";
import { expireRecords } from "../gossip/view.ts";
import type { MonoMs } from "../ids.ts";
import { askForConfigs } from "../peers/config-lists.ts";
import { SWEEP_MS, sweepDownloads } from "../downloads/downloads.ts";
import { newsOf } from "./gossiping.ts";
import { lookAtTwins } from "../peers/twins.ts";
import { saveInRound } from "../chores/saving.ts";
import { endStuck } from "../serving/requests.ts";
import { checkKeyNames, isLooking, lookAgain } from "../directories/reload.ts";
import { pacingAt } from "../downloads/pacing.ts";
import { endUnseen } from "../problems/sightings.ts";
import { lookForSilence } from "../peers/silence.ts";
import { updateLegacyDownloads } from "../peers/legacy-downloads.ts";
import { pushToLegacyPeers } from "../peers/legacy-push.ts";
import { lookForStandstill } from "../standstill/standstill.ts";
import { deleteOldTrees } from "../chores/old-trees.ts";
import { limitVersions } from "../history/history.ts";
import { tellEnded } from "../problems/telling.ts";
import { next } from "../prng.ts";
import { expire, hasCalls } from "../rpc/links.ts";
import { lookAtClocks } from "../peers/clocks.ts";
import { cleanAgain } from "../chores/cleaning.ts";
import { checkStartProblems } from "../directories/start-problems.ts";
import { lookForClosed } from "../trust/following.ts";
import { lookAtModes } from "../trust/modes.ts";
import { lookAtTrust } from "../trust/problems.ts";
import { endExpired } from "../trust/revoked.ts";
import { tagFailed } from "./connections.ts";

/** Returns the earliest time at which the server has timed work to do and needs a `wake` event. */
export function wakeAt(node: NodeState): MonoMs {
  if (!node.runtime.isStarted) return node.runtime.startedAt;
  if (node.runtime.phase === "starting" && !isLooking(node))
    return Math.min(...Array.from(node.directories.scans.values(), ({ at }) => at)) as MonoMs;
  if (node.runtime.phase !== "running") return (node.runtime.startedAt + 1e12) as MonoMs;
  const tellAt = node.downloads.subscriptions.announceAt ?? node.gossip.rounds.nextAt;
  const sweepAt = isBusy(node) ? node.runtime.sweepAt : node.gossip.rounds.nextAt;
  return Math.min(node.gossip.rounds.nextAt, tellAt, sweepAt, pacingAt(node)) as MonoMs;
}

function isBusy(node: NodeState): boolean {
  return node.downloads.running.size > 0 || node.gc.oldTrees.length > 0 || hasCalls(node.connections);
}

export function wake(node: NodeState): void {
  if (!node.runtime.isStarted) {
    node.runtime.isStarted = true;
    const keys = node.config.directories.map(({ key }) => key);
    const tag = next(node.runtime.prng).toString(16);
    return disk(node, { kind: "recover" }, { kind: "recover", keys, tag });
  }
  if (node.runtime.phase !== "running") return;
  if (node.now.mono >= node.runtime.sweepAt) sweep(node);
  if (node.now.mono >= node.gossip.rounds.nextAt) round(node);
}

function sweep(node: NodeState): void {
  node.runtime.sweepAt = (node.now.mono + SWEEP_MS) as MonoMs;
  for (const tag of expire(node.connections, node.now.mono)) tagFailed(node, tag, "lost");
  sweepDownloads(node);
  deleteOldTrees(node);
}

function round(node: NodeState): void {
  const { limits } = node.config;
  const before = node.runtime.clock;
  node.runtime.clock = node.now;
  endExpired(node, before);
  beginRound(node.gossip, node.now, limits);
  if (node.auth.quiet !== null) return;
  expireRecords(node.gossip.view, node.now.mono);
  expireReconcile(node.antiEntropy, node.now.mono);
  lookAtTwins(node);
  lookAtTrust(node);
  lookAtModes(node);
  lookForClosed(node);
  lookAtClocks(node);
  offerAgain(node);
  expireDeleted(node.gossip, node.now);
  updateLegacyDownloads(node);
  const news = newsOf(node);
  sendRound(node.gossip.view, node.gossip.rounds, news, node.now.mono, node.runtime.prng, node.effects);
  advance(node.gossip.rounds, news);
  pushToLegacyPeers(node);
  tellRefusals(node, null);
  tellCanaries(node);
  readMarks(node);
  saveInRound(node);
  endUnseen(node);
  lookForSilence(node);
  lookForStandstill(node);
  askForConfigs(node);
  tellEnded(node);
  judgeWaiting(node);
  checkKeyNames(node);
  checkStartProblems(node);
  lookAgain(node);
  endStuck(node);
  retain(node);
  limitVersions(node);
  collectIndexes(node);
  scrub(node);
  cleanAgain(node);
  removeAgain(node);
  const heardAt = node.gossip.view.lastPacketAt;
  const silent = heardAt === null || node.now.mono - heardAt > limits.silenceMs;
  if (node.now.mono < node.runtime.pollAt) return;
  node.runtime.pollAt = (node.now.mono + (silent ? limits.silenceMs : limits.listingIntervalMs)) as MonoMs;
  poll(node);
}
