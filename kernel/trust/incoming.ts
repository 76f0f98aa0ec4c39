/**
 * Authenticates incoming datagrams, and decides which ones to accept.
 *
 * Open mode accepts all plaintext datagrams, and closed mode none. Mixed mode accepts plaintext from an address until
 * the server there has authenticated with a cluster key, and again after a reload. A sealed datagram is accepted only
 * from a process that has responded to a challenge, and only once.
 */
import type { Event } from "../event.ts";
import { placeAt } from "../gossip/second-address.ts";
import type { Address } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { ownDatagramHeard } from "../peers/identity.ts";
import { next } from "../prng.ts";
import type { Seal } from "../security.ts";
import { hasOffer } from "../wire/seal-offer.ts";
import { type Envelope, receiverOf, unwrap, wrap } from "./envelope.ts";
import { mayTake } from "./following.ts";
import { modeHeard } from "./modes.ts";
import { doubt, trusted } from "./problems.ts";
import { hasProved } from "./proved.ts";
import { answeredFrom, isNew, runAt } from "./runs.ts";
import { modeToTell } from "./state.ts";

/** Minimum interval between two challenges to the same address. */
const AGAIN_MS = 1_000;

/** Returns the gossip packet in a datagram, or null if the datagram is rejected or carries no packet. */
export function packetOf(
  node: NodeState,
  { from, bytes, seal }: Extract<Event, { kind: "datagram" }>,
): Uint8Array | null {
  const { mode } = node.config.security;
  const { refused } = node.auth;
  if (seal === undefined) {
    if (mode === "open") return bytes;
    // Challenge a peer that offers encryption. It may have just restarted and lost its authentication state.
    if (hasOffer(bytes) && placeAt(node.gossip.view, from) !== null)
      reply(node, from, challenge(node, from), null);
    if (mode === "mixed" && !hasOffer(bytes) && !hasProved(node, from)) modeHeard(node, from, "open");
    if (mode === "mixed" && !hasProved(node, from)) return bytes;
    refused.plain += 1;
    doubt(node, from, "plain");
    return null;
  }
  const envelope = mode === "open" ? null : unwrap(bytes);
  if (envelope === null) return null;
  if (envelope.ask !== null && isOwn(node, envelope.ask)) {
    ownDatagramHeard(node, from);
    return null;
  }
  const run = runAt(node.auth, from, seal);
  const isKnown = run !== null || hasAnswered(node, from, seal, envelope);
  // Respond even to a stale challenge, because it may have been overtaken by the datagram that authenticated its
  // sender.
  reply(node, from, isKnown ? null : challenge(node, from), envelope.ask);
  if (!isKnown) {
    refused.unproved += 1;
    return null;
  }
  // Check the receiver first, so that datagrams replayed from other servers cannot advance our replay window.
  if (envelope.receiver !== null && envelope.receiver !== receiverOf(node.config.machine)) {
    refused.misdirected += 1;
    return null;
  }
  if (run !== null && !isNew(run, seal.count)) {
    refused.repeated += 1;
    return null;
  }
  modeHeard(node, from, envelope.mode);
  if (!mayTake(node, from, envelope.mode)) {
    refused.unproved += 1;
    return null;
  }
  trusted(node, from, seal, envelope.accepts);
  return envelope.packet.length === 0 ? null : envelope.packet;
}

/**
 * Returns true if the nonce is one of our own outstanding challenges. Responding would let another host reflect it back
 * to us.
 */
function isOwn({ auth: trust }: NodeState, ask: string): boolean {
  for (const { nonce: number } of trust.challenges.values()) if (number === ask) return true;
  return false;
}

function hasAnswered({ auth: trust }: NodeState, from: Address, seal: Seal, { answer }: Envelope): boolean {
  if (answer === null || trust.challenges.get(from)?.nonce !== answer) return false;
  trust.challenges.delete(from);
  return answeredFrom(trust, from, seal);
}

/** Returns the nonce with which to challenge an address, or null if challenges to it are being rate-limited. */
function challenge(node: NodeState, from: Address): string | null {
  const { challenges } = node.auth;
  const before = challenges.get(from);
  if (before !== undefined && node.now.mono - before.sentAt < AGAIN_MS) return null;
  if (!mayCause(node, from)) return null;
  if (before !== undefined) {
    before.sentAt = node.now.mono;
    return before.nonce;
  }
  const number = [next(node.runtime.prng), next(node.runtime.prng)]
    .map((word) => word.toString(16).padStart(8, "0"))
    .join("");
  challenges.set(from, { nonce: number, since: node.now.mono, sentAt: node.now.mono });
  return number;
}

function reply(node: NodeState, to: Address, ask: string | null, answer: string | null): void {
  if (ask === null && (answer === null || !mayCause(node, to))) return;
  const { accepts } = node.auth;
  const mode = modeToTell(node.config.security);
  node.effects.push({ kind: "send_datagram", to, bytes: wrap({ ask, answer, mode, accepts }), sealed: true });
}

/**
 * Returns true if we may respond to this address. Responses to unlisted addresses draw on a budget per gossip round.
 */
function mayCause(node: NodeState, from: Address): boolean {
  if (placeAt(node.gossip.view, from) !== null) return true;
  if (node.auth.unlistedBudget === 0) return false;
  node.auth.unlistedBudget -= 1;
  return true;
}
