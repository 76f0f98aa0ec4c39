/**
 * Authenticates incoming datagrams, and decides which ones to accept.
 *
 * Open mode accepts all plaintext datagrams, and closed mode none. Mixed mode accepts plaintext from an address until
 * the server there has authenticated with a cluster key, and again after a reload. A sealed datagram is accepted only
 * from a process that has responded to a challenge, and only once.
 */
import type { Event } from "../../../boundary/event.ts";
import { peerEntryAt, randomHex } from "../../../gossip/address-aliases.ts";
import type { Address } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { handleOwnIdDatagram } from "../membership/verify-machine-id.ts";
import type { DatagramSeal } from "../../../boundary/security-mode.ts";
import { hasEncryptionOffer } from "../../../core/wire/packets/encryption-offer.ts";
import {
  type AuthEnvelope,
  receiverIdOf,
  decodeEnvelope,
  encodeEnvelope,
} from "../../state/cluster/auth-envelope.ts";
import { recordPeerMode } from "./peer-modes.ts";
import { recordRejectedDatagram, recordAuthenticatedDatagram } from "./key-problems.ts";
import { hasAuthenticated } from "./authenticated-peers.ts";
import { openReplayWindow, acceptSequenceNumber, replayWindowAt } from "./replay-window.ts";
import { announcedMode } from "../../state/cluster/auth.ts";

/** Minimum interval between two challenges to the same address. */
const CHALLENGE_INTERVAL_MS = 1_000;

/** Returns the gossip packet in a datagram, or null if the datagram is rejected or carries no packet. */
export function authenticateDatagram(
  node: NodeState,
  { from, bytes, seal }: Extract<Event, { kind: "datagram" }>,
): Uint8Array | null {
  const { mode } = node.config.security;
  const { refused } = node.auth;
  if (seal === undefined) {
    if (mode === "open") return bytes;
    // Challenge a peer that offers encryption. It may have just restarted and lost its authentication state.
    if (hasEncryptionOffer(bytes) && peerEntryAt(node.gossip.view, from) !== null)
      sendHandshake(node, from, issueChallenge(node, from), null);
    if (mode === "mixed" && !hasEncryptionOffer(bytes) && !hasAuthenticated(node, from))
      recordPeerMode(node, from, "open");
    if (mode === "mixed" && !hasAuthenticated(node, from)) return bytes;
    refused.plain += 1;
    recordRejectedDatagram(node, from, "plain");
    return null;
  }
  const envelope = mode === "open" ? null : decodeEnvelope(bytes);
  if (envelope === null) return null;
  if (envelope.ask !== null && isOwnNonce(node, envelope.ask)) {
    handleOwnIdDatagram(node, from, true);
    return null;
  }
  const replayWindow = replayWindowAt(node.auth, from, seal);
  const isKnown = replayWindow !== null || acceptChallengeResponse(node, from, seal, envelope);
  // Respond to the sender's challenge even if this datagram is old: it may have been overtaken by the datagram that
  // authenticated the sender.
  sendHandshake(node, from, isKnown ? null : issueChallenge(node, from), envelope.ask);
  if (!isKnown) {
    refused.unproved += 1;
    return null;
  }
  // Check that the datagram is addressed to us before recording its sequence number, so that replaying datagrams meant
  // for other servers cannot advance our replay window.
  if (envelope.receiver !== null && envelope.receiver !== receiverIdOf(node.config.machine)) {
    refused.misdirected += 1;
    return null;
  }
  if (replayWindow !== null && !acceptSequenceNumber(replayWindow, seal.count)) {
    refused.repeated += 1;
    return null;
  }
  recordPeerMode(node, from, envelope.mode);
  recordAuthenticatedDatagram(node, from, seal, envelope.accepts);
  return envelope.packet.length === 0 ? null : envelope.packet;
}

/**
 * Returns true if the nonce is one of our own outstanding challenges. Responding would let another host reflect it back
 * to us.
 */
function isOwnNonce({ auth }: NodeState, candidate: string): boolean {
  for (const { nonce } of auth.challenges.values()) if (nonce === candidate) return true;
  return false;
}

function acceptChallengeResponse(
  { auth }: NodeState,
  from: Address,
  seal: DatagramSeal,
  { answer: responseNonce }: AuthEnvelope,
): boolean {
  if (responseNonce === null || auth.challenges.get(from)?.nonce !== responseNonce) return false;
  auth.challenges.delete(from);
  return openReplayWindow(auth, from, seal);
}

/** Returns the nonce with which to challenge an address, or null if challenges to it are being rate-limited. */
function issueChallenge(node: NodeState, from: Address): string | null {
  const { challenges } = node.auth;
  const before = challenges.get(from);
  if (before !== undefined && node.now.mono - before.sentAt < CHALLENGE_INTERVAL_MS) return null;
  if (!mayRespondTo(node, from)) return null;
  if (before !== undefined) {
    before.sentAt = node.now.mono;
    return before.nonce;
  }
  const nonce = randomHex(node.runtime.prng);
  challenges.set(from, { nonce, since: node.now.mono, sentAt: node.now.mono });
  return nonce;
}

function sendHandshake(
  node: NodeState,
  to: Address,
  challengeNonce: string | null,
  responseNonce: string | null,
): void {
  if (challengeNonce === null && (responseNonce === null || !mayRespondTo(node, to))) return;
  const { accepts } = node.auth;
  const mode = announcedMode(node.config.security);
  node.effects.push({
    kind: "send_datagram",
    to,
    bytes: encodeEnvelope({ ask: challengeNonce, answer: responseNonce, mode, accepts }),
    sealed: true,
  });
}

/**
 * Returns true if we may respond to this address. Responses to unlisted addresses draw on a budget per gossip round.
 */
function mayRespondTo(node: NodeState, from: Address): boolean {
  if (peerEntryAt(node.gossip.view, from) !== null) return true;
  if (node.auth.unlistedBudget === 0) return false;
  node.auth.unlistedBudget -= 1;
  return true;
}
