/**
 * Canary releases: rolls a version out in steps, and rolls it back if a server in one of the steps fails.
 *
 *   held -> (earlier steps succeed) -> committed -> done
 *   a server in the plan fails -> all servers restore the previous version, using the pre-signed rollback
 *
 * Every server downloads the version, and holds the complete tree until all servers in the earlier steps have committed
 * it and passed their hooks. There is no leader. Each server gossips the progress that it knows of, so a release
 * continues without the client and across restarts.
 */
import { getEntry } from "../catalog/catalog.ts";
import { directoryAt } from "../config.ts";
import { areMarksKnown, hasFailed, isOwing } from "../hooks/owed.ts";
import { speaksFeature } from "../features/feature.ts";
import { sendTo } from "../gossip/rounds.ts";
import { type Peer, peersOf } from "../gossip/view.ts";
import { stateOf } from "../catalog/version.ts";
import type { MachineId, VPath } from "../ids.ts";
import { happened } from "../node/facts.ts";
import { type NodeState, disk } from "../node/state.ts";
import { sampleOf } from "../prng.ts";
import { receive } from "../publish/publish.ts";
import { bitsOf } from "../index/some-blocks.ts";
import { OF_FOLLOWER } from "../reconcile/state.ts";
import type { GossipMessage } from "../wire/packet.ts";
import { CANARY_FAILED, canaryDone, canaryEnded, canaryFailed, canaryOf, endedBy } from "./plans.ts";
import type { Canary } from "./state.ts";

/** Interval between attempts to submit the pre-signed rollback, in case an attempt is rejected. */
const RETREAT_MS = 5_000;

type Told = Extract<GossipMessage, { type: "Canary" }>;

/** Advances all running canary releases and gossips any progress. Called after every event. */
export function lookAtCanaries(node: NodeState): void {
  const { running } = node.canary;
  if (running.size === 0) return;
  for (const [key, canary] of running) {
    const { path, version, plan } = canary;
    const { committed, pending: promised } = getEntry(node.catalog, path);
    const isHere = committed?.image === version.image && committed.timestamp === version.timestamp;
    const isComing = promised?.image === version.image && promised.timestamp === version.timestamp;
    const isStoring = [...node.admission.storing.values()].some(
      (each) => each.kind === "promised" && each.promised.image === version.image,
    );
    if (isHere) judgeOwn(node, canary);
    if (canary.failed !== null) takeBack(node, canary);
    if (canary.failed !== null && plan.retreat === null && !isHere) leave(node, canary, canary.failed);
    if (canary.hasUpdate) tell(node, canary);
    const isOver = isHere && plan.steps.flat().every((machine) => canary.done.has(machine));
    if ((isOver && forgetPlan(node, path)) || (!isHere && !isComing && !isStoring)) running.delete(key);
  }
}

/**
 * Rewrites the state file without the canary plan once the release is complete, so that no server waits for the plan's
 * steps again. Returns false while other work is in progress at the path.
 */
function forgetPlan(node: NodeState, path: VPath): boolean {
  const { committed, pending: promised, work } = getEntry(node.catalog, path);
  const directory = directoryAt(node.config, path);
  if (committed === null || promised !== null || work !== "none" || directory === undefined) return false;
  if (node.admission.queues.has(path) || isOwing(node, path, committed.image)) return false;
  const place = { path, root: directory.root };
  const state = stateOf(committed);
  disk(node, { kind: "plan_over" }, { kind: "put_state", place, state, supersedes: null });
  return true;
}

/** Records this server's own success or failure in the release, once its hooks have finished. */
function judgeOwn(node: NodeState, canary: Canary): void {
  const { path, version, plan, done } = canary;
  const { machine } = node.config;
  if (done.has(machine) || canary.failed !== null || !plan.steps.flat().includes(machine)) return;
  if (isOwing(node, path, version.image) || !areMarksKnown(node, path)) return;
  if (hasFailed(node, path, version)) return canaryFailed(node, canary, machine);
  canaryDone(canary, machine);
}

/**
 * Submits the pre-signed rollback. It has a slightly later timestamp, so it wins on every server like any newer upload.
 */
function takeBack(node: NodeState, canary: Canary): void {
  const { path, plan, rollbackAt: retreatAt } = canary;
  if (plan.retreat === null || (retreatAt !== null && node.now.mono - retreatAt < RETREAT_MS)) return;
  canary.rollbackAt = node.now.mono;
  const [peer] = peersOf(node.gossip.view);
  if (peer === undefined) return;
  const origin = { kind: "peer", address: peer.address, listing: OF_FOLLOWER } as const;
  receive(node, { origin, path, mode: "replace", version: plan.retreat });
}

/** Aborts a failed release that has no previous version to roll back to. The path stays empty. */
function leave(node: NodeState, canary: Canary, machine: MachineId): void {
  const { path, version } = canary;
  if (endedBy(node, path, version) === null) tell(node, canary);
  canaryEnded(node, path, version, machine);
  const download = node.downloads.running.get(path);
  if (download?.pending.image !== version.image || download.pending.timestamp !== version.timestamp) return;
  happened(node, { kind: "given_up", download, reason: CANARY_FAILED });
}

/**
 * Gossips the progress of running releases once per round, since packets may be lost. Finished releases are reported
 * only in replies.
 */
export function tellCanaries(node: NodeState): void {
  for (const canary of node.canary.running.values())
    if (canary.failed === null || canary.plan.retreat !== null) tell(node, canary);
}

function tell(node: NodeState, canary: Canary): void {
  canary.hasUpdate = false;
  const { view } = node.gossip;
  const speaks = (peer: Peer): boolean => speaksFeature(peer, "canary");
  for (const peer of sampleOf(node.runtime.prng, peersOf(view), node.config.limits.gossipFanout, speaks))
    sendTo(view, peer, messageOf(canary), node.effects);
}

function messageOf({ path, version, plan, done, failed }: Canary): Told {
  const machines = plan.steps.flat();
  const bits = bitsOf(machines.flatMap((machine, at) => (done.has(machine) ? [at] : [])));
  const { image, timestamp } = version;
  return { type: "Canary", path, image, timestamp, done: bits, over: false, failed };
}

/**
 * Merges a peer's report of a canary release's progress, and replies if the peer has missed its failure or completion.
 */
export function canaryHeard(node: NodeState, peer: Peer, message: Told): void {
  const { path, image, timestamp, done, over, failed } = message;
  const canary = canaryOf(node, path, { image, timestamp });
  const trouble = canary?.failed ?? endedBy(node, path, { image, timestamp });
  if (trouble !== null && failed === null && !over) {
    const done = canary === null ? new Uint8Array() : messageOf(canary).done;
    sendTo(node.gossip.view, peer, { ...message, done, failed: trouble }, node.effects);
  }
  if (canary === null) {
    // This server drops a plan only after the release has completed. The peer may have been offline since then.
    const { committed } = getEntry(node.catalog, path);
    const isHere = committed?.image === image && committed.timestamp === timestamp;
    if (!over && isHere)
      sendTo(
        node.gossip.view,
        peer,
        { ...message, done: new Uint8Array(), over: true, failed: null },
        node.effects,
      );
    return;
  }
  for (const [at, machine] of canary.plan.steps.flat().entries())
    if (over || ((done[at >> 3] ?? 0) & (1 << (at & 7))) !== 0) canaryDone(canary, machine);
  if (failed !== null) canaryFailed(node, canary, failed);
}
