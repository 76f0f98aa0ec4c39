/**
 * Sends one vote request to several servers, and collects their replies.
 *
 * A round makes no decisions and has no timeout. Its owner examines the replies whenever the planner runs, and ends it.
 * This server's own reply goes through the same voter code as any other request.
 */
import type { Address, MachineId, MonoMs, VPath } from "../../../core/model/ids.ts";
import type { VoteOperation, VoteResponse } from "../../../core/wire/messages/vote-types.ts";
import { VOTE_ID_BYTES } from "../../../core/wire/vote-codec.ts";
import {
  connectionTo,
  connSupports,
  isConnOpen,
  mayDial,
  sendRpcRequest,
  shortenBackoff,
} from "../../../rpc/connections.ts";
import type { NodeState } from "../../state/node-state.ts";
import {
  type DirectoryVotes,
  isDue,
  type Round,
  type RoundReply,
  type VoteTarget,
} from "../../state/replication/votes.ts";
import { randomHex } from "../../../gossip/address-aliases.ts";

/** The error with which a server responds if the directory is not configured there. */
export const NOT_SERVED = "no_config";
/** The errors of a server whose configuration or clock keeps it from voting on a request. */
export const ABSTENTIONS: readonly string[] = [
  NOT_SERVED,
  "config_level_mismatch",
  "signature_mismatch",
  "timestamp_in_future",
];
const REDIAL_DELAY_MS = 200;

export function startRound(
  node: NodeState,
  directory: DirectoryVotes,
  targets: readonly VoteTarget[],
  operation: VoteOperation,
  path = `/${directory.key}` as VPath,
): Round {
  const request = { path, epoch: directory.stored?.epoch ?? null, operation };
  const round: Round = { id: node.votes.nextRound++, request, startedAt: node.now.mono, replies: new Map() };
  directory.rounds.set(round.id, round);
  for (const target of new Set(targets)) {
    if (target === null) directory.inbox.push({ request, from: { round: round.id }, isVerified: true });
    round.replies.set(target, target === null ? { kind: "pending" } : dial(node, target));
  }
  sendDialledRequests(node, directory, round);
  node.votes.isDirty = true;
  return round;
}

/** Dials after a short backoff, because a voter that has just returned may be needed for a majority. */
function dial(node: NodeState, address: Address): RoundReply {
  shortenBackoff(node.connections, address, REDIAL_DELAY_MS);
  const conn = connectionTo(node.connections, address, node.now.mono, node.effects);
  if (conn === null && !mayDial(node.connections, address, node.now.mono)) return { kind: "failed" };
  if (conn === null) isDue(node, node.now.mono + REDIAL_DELAY_MS);
  return { kind: "dialling", conn };
}

/** Sends the request on connections that have opened. It cannot be queued earlier, since it needs the feature. */
export function sendDialledRequests(node: NodeState, { key }: DirectoryVotes, round: Round): void {
  const { connections, config, now, effects } = node;
  for (const [to, reply] of round.replies) {
    if (to === null || reply.kind !== "dialling") continue;
    const { conn } = reply;
    if (conn === null) {
      round.replies.set(to, dial(node, to));
      continue;
    }
    if (!connections.conns.has(conn)) round.replies.set(to, { kind: "failed" });
    if (!isConnOpen(connections, conn)) continue;
    if (!connSupports(connections, conn, "votes")) {
      round.replies.set(to, { kind: "unsupported" });
      continue;
    }
    const until = (now.mono + config.limits.requestMs) as MonoMs;
    const tag = { kind: "vote", key, round: round.id, to } as const;
    const isSent = sendRpcRequest(connections, conn, { type: "Vote", ...round.request }, until, tag, effects);
    round.replies.set(to, { kind: isSent ? "pending" : "failed" });
  }
}

export function recordReply(
  node: NodeState,
  directory: DirectoryVotes,
  round: number,
  from: VoteTarget,
  reply: RoundReply,
): void {
  directory.rounds.get(round)?.replies.set(from, reply);
  node.votes.isDirty = true;
}

export function endRound(directory: DirectoryVotes, round: Round | null): void {
  if (round !== null) directory.rounds.delete(round.id);
}

export function isRoundComplete({ replies }: Round): boolean {
  return [...replies.values()].every(({ kind }) => kind !== "pending" && kind !== "dialling");
}

export type VoterResponse = VoteResponse & { readonly from: VoteTarget };

/** Returns one response per machine, so that a server with several addresses counts once. */
export function responsesOf({ replies }: Round): readonly VoterResponse[] {
  const responses = new Map<MachineId, VoterResponse>();
  for (const [from, reply] of replies)
    if (reply.kind === "response" && (from === null || !responses.has(reply.response.machine)))
      responses.set(reply.response.machine, { ...reply.response, from });
  return [...responses.values()];
}

/** Returns the responses of the servers that were active voters in the epoch under which the round was started. */
export function activeResponsesOf(round: Round): readonly VoterResponse[] {
  const id = round.request.epoch?.id;
  return responsesOf(round).filter(({ epochId, activeIn }) => epochId === id && activeIn === id);
}

export function randomVoteId({ runtime }: NodeState): string {
  return randomHex(runtime.prng, VOTE_ID_BYTES / 4);
}
