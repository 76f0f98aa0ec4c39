/**
 * Reports listed servers whose datagrams we reject because they are plaintext or sealed with a key that we do not have.
 *
 * Anyone can forge such a datagram, so it is a problem only while the server at that address sends no authenticated
 * ones.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { peerEntryAt } from "../../../gossip/address-aliases.ts";
import type { Address, MonoMs } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import type { DatagramSeal } from "../../../boundary/security-mode.ts";
import { type RejectedPeer, UNLISTED_RESPONSES_MAX } from "../../state/cluster/auth.ts";
import { describeAddress } from "../../../gossip/peer-table.ts";

/**
 * Grace period before a report, because a server that has just started sends plaintext until its handshake completes.
 */
const GRACE_PERIOD_MS = 5_000;
/** Lifetime of a challenge nonce, after which the address gets a new one. */
const CHALLENGE_TTL_MS = 60_000;

/** Records that a datagram from a listed address was rejected. */
export function recordRejectedDatagram(node: NodeState, from: Address, why: RejectedPeer["why"]): void {
  const entry = peerEntryAt(node.gossip.view, from);
  if (entry === null) return;
  const before = node.auth.rejected.get(entry.address);
  if (before === undefined)
    node.auth.rejected.set(entry.address, { since: node.now.mono, at: node.now.mono, why });
  else Object.assign(before, { at: node.now.mono, why });
}

/** Handles a sealed datagram that none of our cluster keys can open. */
export function handleUndecryptableDatagram(node: NodeState, from: Address): void {
  node.auth.refused.unopened += 1;
  recordRejectedDatagram(node, from, "unopened");
}

/**
 * Records an authenticated datagram: one sealed with a cluster key by a process that has responded to our challenge.
 */
export function recordAuthenticatedDatagram(
  node: NodeState,
  from: Address,
  seal: DatagramSeal,
  accepts: string,
): void {
  const address = peerEntryAt(node.gossip.view, from)?.address;
  if (address === undefined) return;
  const { authenticated, rejected } = node.auth;
  const before = authenticated.get(address);
  if (before === undefined) authenticated.set(address, { uses: seal.key, accepts, heardAt: node.now.mono });
  else Object.assign(before, { uses: seal.key, accepts, heardAt: node.now.mono });
  if (rejected.delete(address)) setProblem(node, keyProblemId(address), null);
}

/**
 * Expires old challenges and authentication records, and updates the problems about peers with a missing or different
 * cluster key. Called once per gossip round.
 */
export function checkPeerKeys(node: NodeState): void {
  const { auth, gossip, config } = node;
  auth.unlistedBudget = UNLISTED_RESPONSES_MAX;
  for (const [address, { since }] of auth.challenges) {
    if (node.now.mono - since < CHALLENGE_TTL_MS) break;
    auth.challenges.delete(address);
  }
  for (const address of auth.authenticated.keys())
    if (!gossip.view.listed.has(address)) auth.authenticated.delete(address);
  const isMixed = config.security.mode === "mixed";
  auth.hasUnlistedSender =
    isMixed && [...auth.replayWindows.keys()].some((from) => peerEntryAt(gossip.view, from) === null);
  const isRecent = (at: MonoMs): boolean => node.now.mono - at < config.limits.silentAfterMs;
  for (const [address, rejected] of auth.rejected) {
    const isExpired = !isRecent(rejected.at) || !gossip.view.listed.has(address);
    if (isExpired) auth.rejected.delete(address);
    const seenAt = auth.authenticated.get(address)?.heardAt;
    const isProblem =
      !isExpired &&
      node.now.mono - rejected.since >= GRACE_PERIOD_MS &&
      (seenAt === undefined || !isRecent(seenAt));
    setProblem(node, keyProblemId(address), isProblem ? keyProblemOf(node, address, rejected) : null);
  }
}

/**
 * Returns true if a server that had authenticated now sends plaintext, because it was downgraded or has lost its key.
 */
export function hasRevertedToPlaintext({ auth, runtime }: NodeState, address: Address): boolean {
  const rejected = auth.rejected.get(address);
  return (
    auth.authenticated.has(address) &&
    rejected?.why === "plain" &&
    runtime.clock.mono - rejected.since >= GRACE_PERIOD_MS
  );
}

/**
 * Forgets who has authenticated, on a reload. Plaintext is then accepted until each server's next sealed datagram
 * arrives.
 */
export function forgetAuthenticatedPeers(node: NodeState): void {
  const { authenticated, rejected } = node.auth;
  for (const address of rejected.keys()) setProblem(node, keyProblemId(address), null);
  authenticated.clear();
  rejected.clear();
}

function keyProblemId(address: Address): ProblemSubject {
  return `key of ${address}`;
}

function keyProblemOf({ config, gossip, auth }: NodeState, address: Address, { why }: RejectedPeer): Problem {
  const server = describeAddress(gossip.view, address);
  const { mode } = config.security;
  if (mode === "open") return problemOf("own_key_missing", { server });
  if (why === "unopened") return problemOf("peer_key_differs", { server });
  return auth.authenticated.has(address)
    ? problemOf("peer_key_dropped", { server, reloadable: mode === "mixed" })
    : problemOf("peer_key_missing", { server });
}
