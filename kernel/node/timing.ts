/** What a server does by the clock: rounds, about one a second, and sweeps while something is on its way. */
import { beginRound, expireDeleted } from "../gossip/state.ts";
import { tellCanaries } from "../canary/canary.ts";
import { readMarks } from "../hooks/running.ts";
import { tellRefusals } from "../hooks/telling.ts";
import { type NodeState, disk } from "./state.ts";
import type { Effect } from "../effect.ts";
import { tick as tickDownload } from "../fetch/download.ts";
import { shareBudget } from "../fetch/index-budget.ts";
import { advance, sendRound } from "../gossip/rounds.ts";
import { expireRecords } from "../gossip/view.ts";
import type { MonoMs, Now } from "../ids.ts";
import { poll, takeAgain } from "./comparing.ts";
import { askForConfigs } from "../peers/config-lists.ts";
import { SWEEP_MS, fetchOuts, fetchView } from "../downloads/downloads.ts";
import { shareLines } from "../downloads/lines.ts";
import { newsOf } from "./gossiping.ts";
import { lookAtTwins } from "../peers/twins.ts";
import { judgeAgain, watchSources } from "../downloads/lost-sources.ts";
import { collectIndexes, removeAgain, retain } from "../chores/removals.ts";
import { saveInRound } from "../chores/saving.ts";
import { endStuck } from "../serving/requests.ts";
import { checkKeyNames, isLooking, lookAgain } from "../directories/reload.ts";
import { pacingAt } from "../downloads/pacing.ts";
import { endUnseen } from "../problems/sightings.ts";
import { lookForSilence } from "../peers/silence.ts";
import { lookForStandstill } from "../standstill/standstill.ts";
import { followAgain } from "../downloads/following.ts";
import { deleteOldTrees } from "../chores/old-trees.ts";
import { limitVersions } from "../history/history.ts";
import { tellEnded } from "../problems/telling.ts";
import { next } from "../prng.ts";
import { expireReconcile } from "../reconcile/reconcile.ts";
import { expire, hasCalls } from "../rpc/links.ts";
import { lookAtClocks } from "../peers/clocks.ts";
import { cleanAgain } from "../chores/cleaning.ts";
import { scrub } from "../repairs/repairs.ts";
import { lookForClosed } from "../trust/following.ts";
import { lookAtModes } from "../trust/modes.ts";
import { lookAtTrust } from "../trust/problems.ts";
import { endExpired } from "../trust/revoked.ts";
import { tagFailed } from "./connections.ts";

/** The earliest moment at which a `wake` is useful. */
export function wakeAt(node: NodeState): MonoMs {
  if (!node.life.isStarted) return node.life.startedAt;
  if (node.life.phase === "starting" && !isLooking(node))
    return Math.min(...Array.from(node.directories.scans.values(), ({ at }) => at)) as MonoMs;
  if (node.life.phase !== "running") return (node.life.startedAt + 1e12) as MonoMs;
  const tellAt = node.downloads.following.tellAt ?? node.gossip.rounds.nextAt;
  const sweepAt = isBusy(node) ? node.life.sweepAt : node.gossip.rounds.nextAt;
  return Math.min(node.gossip.rounds.nextAt, tellAt, sweepAt, pacingAt(node)) as MonoMs;
}

function isBusy(node: NodeState): boolean {
  return node.downloads.running.size > 0 || node.chores.oldTrees.length > 0 || hasCalls(node.links);
}

export function wake(node: NodeState, now: Now, out: Effect[]): void {
  if (!node.life.isStarted) {
    node.life.isStarted = true;
    const keys = node.config.directories.map(({ key }) => key);
    const tag = next(node.life.prng).toString(16);
    return disk(node, { kind: "recover" }, { kind: "recover", keys, tag }, out);
  }
  if (node.life.phase !== "running") return;
  if (now.mono >= node.life.sweepAt) sweep(node, now, out);
  if (now.mono >= node.gossip.rounds.nextAt) round(node, now, out);
}

function sweep(node: NodeState, now: Now, out: Effect[]): void {
  node.life.sweepAt = (now.mono + SWEEP_MS) as MonoMs;
  for (const tag of expire(node.links, now.mono)) tagFailed(node, tag, "lost", now, out);
  for (const download of node.downloads.running.values()) {
    followAgain(node, download, now, out);
    fetchOuts(node, tickDownload(download, fetchView(node, now)), now, out);
  }
  shareLines(node, now);
  watchSources(node, now);
  fetchOuts(node, shareBudget(node.downloads.running.values(), fetchView(node, now)), now, out);
  deleteOldTrees(node, now, out);
}

function round(node: NodeState, now: Now, out: Effect[]): void {
  const { limits } = node.config;
  const before = node.life.clock;
  node.life.clock = now;
  endExpired(node, before, out);
  beginRound(node.gossip, now, limits);
  if (node.trust.quiet !== null) return;
  expireRecords(node.gossip.view, now.mono);
  expireReconcile(node.reconcile, now.mono);
  lookAtTwins(node, now, out);
  lookAtTrust(node, now);
  lookAtModes(node, now, out);
  lookForClosed(node, now, out);
  lookAtClocks(node, now, out);
  takeAgain(node, now);
  expireDeleted(node.gossip, now);
  const news = newsOf(node);
  sendRound(node.gossip.view, node.gossip.rounds, news, now.mono, node.life.prng, out);
  advance(node.gossip.rounds, news);
  tellRefusals(node, null, out);
  tellCanaries(node, out);
  readMarks(node, out);
  saveInRound(node, now, out);
  endUnseen(node, now.mono);
  lookForSilence(node, now, out);
  lookForStandstill(node, now, out);
  askForConfigs(node, out);
  tellEnded(node.problems.telling, now, out);
  judgeAgain(node, now, out);
  checkKeyNames(node);
  lookAgain(node, now);
  endStuck(node, now, out);
  retain(node, now, out);
  limitVersions(node, now, out);
  collectIndexes(node, now, out);
  scrub(node, now, out);
  cleanAgain(node, now, out);
  removeAgain(node, now, out);
  const heardAt = node.gossip.view.lastHeardAt;
  const silent = heardAt === null || now.mono - heardAt > limits.silenceMs;
  if (now.mono >= node.life.pollAt) poll(node, silent, now, out);
}
