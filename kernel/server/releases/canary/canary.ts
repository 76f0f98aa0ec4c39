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
import { commitStatusOf } from "../../../block-scheduling/download-state.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import { directoryAt } from "../../../boundary/config.ts";
import { isHookStateLoaded, hasPendingHook, hasAfterHookFailed } from "../../state/releases/hooks.ts";
import { supportsFeature } from "../../../core/features/feature.ts";
import { type Peer, peersOf } from "../../../gossip/peer-table.ts";
import { stateOf } from "../../../reconciliation/version.ts";
import type { MachineId, VPath } from "../../../core/model/ids.ts";
import { emitDomainEvent } from "../../dispatch/domain-events.ts";
import { type NodeState, requestDisk } from "../../state/node-state.ts";
import { isHalted } from "../../state/releases/halted-rollouts.ts";
import { sampleMatching } from "../../../core/base/prng.ts";
import { receiveUpload } from "../../replication/admission/admission.ts";
import { bitmapOf } from "../../../core/index/blocks/block-batch.ts";
import { FOLLOW_LISTING_KEY } from "../../state/replication/anti-entropy.ts";
import type { GossipMessage } from "../../../core/wire/packets/packet-codec.ts";
import {
  CANARY_FAILED,
  recordCanarySuccess,
  recordFailedRelease,
  recordCanaryFailure,
  canaryOf,
  failedServerOf,
} from "./commit-gate.ts";
import type { CanaryRelease } from "../../state/releases/canary.ts";
import { hasBit } from "../../../core/base/bitmap.ts";
import { sendGossip } from "../../state/network-effects.ts";

/** Interval between attempts to submit the pre-signed rollback, in case an attempt is rejected. */
const ROLLBACK_RETRY_MS = 5_000;

type CanaryMessage = Extract<GossipMessage, { type: "Canary" }>;

/** Advances all running canary releases and gossips any progress. Called after every event. */
export function advanceCanaries(node: NodeState): void {
  const { running } = node.canary;
  if (running.size === 0) return;
  for (const [key, canary] of running) {
    const { path, version, plan } = canary;
    const { committed, pending } = getEntry(node.catalog, path);
    const isCommitted = committed?.image === version.image && committed.timestamp === version.timestamp;
    const isPending = pending?.image === version.image && pending.timestamp === version.timestamp;
    const isStoring = [...node.admission.storing.values()].some(
      (each) => (each.kind === "promised" ? each.promised : each.version).image === version.image,
    );
    if (canary.failed === null && isHalted(node, path, version)) failHaltedRollout(node, canary);
    if (isCommitted) recordOwnResult(node, canary);
    if (canary.failed !== null) submitRollback(node, canary);
    if (canary.failed !== null && plan.retreat === null && !isCommitted)
      abortWithoutRollback(node, canary, canary.failed);
    if (canary.hasUpdate) gossipProgress(node, canary);
    const isComplete = isCommitted && plan.steps.flat().every((machine) => canary.done.has(machine));
    if ((isComplete && clearPlan(node, path)) || (!isCommitted && !isPending && !isStoring))
      running.delete(key);
  }
}

/** Fails a rollout in the name of a canary that has not passed yet, because older servers know only that kind of failure. */
function failHaltedRollout({ config }: NodeState, canary: CanaryRelease): void {
  canary.failed = canary.plan.steps.flat().find((machine) => !canary.done.has(machine)) ?? config.machine;
  canary.hasUpdate = true;
}

/**
 * Rewrites the state file without the canary plan once the release is complete, so that no server waits for the plan's
 * steps again. Returns false while other work is in progress at the path.
 */
function clearPlan(node: NodeState, path: VPath): boolean {
  const { committed, pending, work } = getEntry(node.catalog, path);
  const directory = directoryAt(node.config, path);
  if (committed === null || pending !== null || work !== "none" || directory === undefined) return false;
  if (node.admission.queues.has(path) || hasPendingHook(node, path, committed.image)) return false;
  const place = { path, root: directory.root };
  const state = stateOf(committed);
  requestDisk(node, { kind: "plan_over" }, { kind: "put_state", place, state, supersedes: null });
  return true;
}

/** Records this server's own success or failure in the release, once its hooks have finished. */
function recordOwnResult(node: NodeState, canary: CanaryRelease): void {
  const { path, version, plan, done } = canary;
  const { machine } = node.config;
  if (done.has(machine) || canary.failed !== null || !plan.steps.flat().includes(machine)) return;
  if (hasPendingHook(node, path, version.image) || !isHookStateLoaded(node, path)) return;
  if (hasAfterHookFailed(node, path, version)) return recordCanaryFailure(node, canary, machine);
  recordCanarySuccess(canary, machine);
}

/**
 * Submits the pre-signed rollback. It has a slightly later timestamp, so it wins on every server like any newer upload.
 */
function submitRollback(node: NodeState, canary: CanaryRelease): void {
  const { path, plan, rollbackAt } = canary;
  if (plan.retreat === null || (rollbackAt !== null && node.now.mono - rollbackAt < ROLLBACK_RETRY_MS))
    return;
  canary.rollbackAt = node.now.mono;
  const sender = { kind: "peer", address: null, listing: FOLLOW_LISTING_KEY } as const;
  receiveUpload(node, { sender, path, mode: "replace", version: plan.retreat });
}

/** Aborts a failed release that has no previous version to roll back to. The path stays empty. */
function abortWithoutRollback(node: NodeState, canary: CanaryRelease, machine: MachineId): void {
  const { path, version } = canary;
  if (failedServerOf(node, path, version) === null) gossipProgress(node, canary);
  recordFailedRelease(node, path, version, machine);
  const download = node.downloads.running.get(path);
  if (download?.pending.image !== version.image || download.pending.timestamp !== version.timestamp) return;
  // A commit cannot be cancelled. Wait for its outcome, or the image would be live without a catalog entry.
  if (commitStatusOf(download) !== null) return;
  emitDomainEvent(node, { kind: "given_up", download, reason: CANARY_FAILED });
}

/**
 * Gossips the progress of running releases once per round, since packets may be lost. Finished releases are reported
 * only in replies.
 */
export function gossipCanaries(node: NodeState): void {
  for (const canary of node.canary.running.values())
    if (canary.failed === null || canary.plan.retreat !== null) gossipProgress(node, canary);
}

function gossipProgress(node: NodeState, canary: CanaryRelease): void {
  canary.hasUpdate = false;
  const { gossipFanout } = node.config.limits;
  const supportsCanary = (peer: Peer): boolean => supportsFeature(peer, "canary");
  const peers = sampleMatching(node.runtime.prng, peersOf(node.gossip.view), gossipFanout, supportsCanary);
  for (const peer of peers) sendGossip(node, peer, messageOf(canary));
}

function messageOf({ path, version, plan, done, failed }: CanaryRelease): CanaryMessage {
  const machines = plan.steps.flat();
  const bits = bitmapOf(machines.flatMap((machine, at) => (done.has(machine) ? [at] : [])));
  const { image, timestamp } = version;
  return { type: "Canary", path, image, timestamp, done: bits, over: false, failed };
}

/**
 * Merges a peer's report of a canary release's progress, and replies if the peer has missed its failure or completion.
 */
export function handleCanaryMessage(node: NodeState, peer: Peer, message: CanaryMessage): void {
  const { path, image, timestamp, done, over, failed } = message;
  const canary = canaryOf(node, path, { image, timestamp });
  const failedServer = canary?.failed ?? failedServerOf(node, path, { image, timestamp });
  if (failedServer !== null && failed === null && !over) {
    const done = canary === null ? new Uint8Array() : messageOf(canary).done;
    sendGossip(node, peer, { ...message, done, failed: failedServer });
  }
  if (canary === null) {
    // We forget a canary plan only after its release has completed. If we have committed this version, tell the peer
    // that the release is over, since it may have been offline.
    const { committed } = getEntry(node.catalog, path);
    const isCommitted = committed?.image === image && committed.timestamp === timestamp;
    if (!over && isCommitted)
      sendGossip(node, peer, { ...message, done: new Uint8Array(), over: true, failed: null });
    return;
  }
  for (const [at, machine] of canary.plan.steps.flat().entries())
    if (over || hasBit(done, at)) recordCanarySuccess(canary, machine);
  if (failed !== null) recordCanaryFailure(node, canary, failed);
}
