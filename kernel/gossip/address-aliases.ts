/**
 * Address aliases: recognises peers whose datagrams come from an address other than their listed one, because they are
 * multi-homed or behind NAT.
 *
 * Any sender can put any machine ID into a packet, so we use a challenge. We send a random nonce to the listed address,
 * and whichever address echoes it belongs to the same server.
 *
 *   A sends a nonce to B's listed address -> B receives it from an address that B does not list
 *     -> B echoes it to all its unresponsive peers -> A receives it from B's alias
 *
 * We never reply to an unlisted address, and spoofing a datagram's source does not reveal a nonce. Ciruela 0.6.12 does
 * not echo nonces, so all its addresses must be listed.
 */
import { setNewest } from "../core/base/bounded-map.ts";
import type { Effect } from "../boundary/effect.ts";
import { supportsFeature } from "../core/features/feature.ts";
import type { Address, Digest, MonoMs, VPath } from "../core/model/ids.ts";
import { type Prng, nextUint32 } from "../core/base/prng.ts";
import { compareText } from "../core/base/text.ts";
import { type Packet, encodePacket } from "../core/wire/packets/packet-codec.ts";
import { type PeerListEntry, type PeerTable, peersOf } from "./peer-table.ts";

const CHALLENGE_INTERVAL_MS = 1_500; // minimum interval between challenges to one address
const NONCE_ECHO_MS = 15_000; // how long we keep echoing a nonce that we received
export const ECHOED_NONCES_MAX = 64; // maximum nonces to echo; they must all fit into one packet
const ALIASES_MAX = 4; // maximum address aliases per server
export const UNLISTED_SENDERS_MAX = 8; // maximum unlisted senders to report to the operator
const UNLISTED_SENDER_TTL_MS = 60_000;
/**
 * A no-op message that carries challenges. Ciruela 0.6.12 reads it as an acknowledgement for a path that never exists.
 */
const NOOP_MESSAGE = { type: "CompleteAck", path: "/-/-" as VPath } as const;

/** Returns the peer list entry for a packet's source address, which may be the listed address or an alias. */
export function peerEntryAt({ listed, aliases }: PeerTable, from: Address): PeerListEntry | null {
  return listed.get(from) ?? aliases.get(from) ?? null;
}

/**
 * Sends a challenge to a listed address. The packet claims no knowledge of the peer's config list, so the peer also
 * sends that.
 */
export function sendChallenge(
  view: PeerTable,
  entry: PeerListEntry,
  now: MonoMs,
  prng: Prng,
  out: Effect[],
): void {
  if (entry.nonceSentAt !== null && now - entry.nonceSentAt < CHALLENGE_INTERVAL_MS) return;
  const ask = newNonce(entry, now, prng);
  for (const [nonce, at] of view.unlistedNonces)
    if (now - at >= NONCE_ECHO_MS) view.unlistedNonces.delete(nonce);
  const answers = [...view.unlistedNonces.keys()];
  send(view, entry, { yourConfig: null, ask, ...(answers.length === 0 ? {} : { answers }) }, out);
}

function newNonce(entry: PeerListEntry, now: MonoMs, prng: Prng): string {
  entry.nonceSentAt = now;
  entry.previousNonce = entry.nonce;
  entry.nonce = randomHex(prng);
  return entry.nonce;
}

/** Returns `words` random 32-bit words in hexadecimal. */
export function randomHex(prng: Prng, words = 2): string {
  return Array.from({ length: words }, () => nextUint32(prng).toString(16).padStart(8, "0")).join("");
}

/**
 * Pings a known peer. Every release with features echoes the nonce, which takes one packet. Any other peer responds only
 * to a challenge.
 */
export function sendPing(
  view: PeerTable,
  entry: PeerListEntry,
  now: MonoMs,
  prng: Prng,
  out: Effect[],
): void {
  if ((entry.currentPeer?.features ?? []).length === 0) sendChallenge(view, entry, now, prng, out);
  else send(view, entry, { ask: newNonce(entry, now, prng) }, out);
}

/**
 * Sends a peer the hash of our config list (the directories that we serve), together with a nonce. The peer
 * acknowledges the hash by echoing the nonce.
 */
export function sendConfigDigest(
  view: PeerTable,
  entry: PeerListEntry,
  config: Digest,
  now: MonoMs,
  prng: Prng,
  out: Effect[],
): void {
  send(view, entry, { ask: entry.nonce ?? newNonce(entry, now, prng), config }, out);
}

/**
 * Handles the nonces that a known peer has echoed. If they include ours, the peer has received the hash of our config
 * list.
 */
export function handleEchoedNonces(entry: PeerListEntry, answers: readonly string[]): void {
  if (entry.nonce !== null && answers.includes(entry.nonce)) entry.awaitsNonceEcho = false;
}

/**
 * Echoes a nonce back to the listed peer that sent it, unless this gossip round's limit on such replies
 * (`unlistedBudget`) has been reached.
 */
export function echoNonce(view: PeerTable, entry: PeerListEntry, nonce: string, out: Effect[]): void {
  if (view.unlistedBudget === 0) return;
  view.unlistedBudget -= 1;
  send(view, entry, { answers: [nonce] }, out);
}

/** Notifies the peers of a clean shutdown, which lets them distinguish it from a partition. */
export function announceShutdown(view: PeerTable, out: Effect[]): void {
  for (const peer of peersOf(view)) {
    const entry = view.listed.get(peer.address);
    if (entry !== undefined && supportsFeature(peer, "membership"))
      send(view, entry, { isStopping: true }, out);
  }
}

function send(
  view: PeerTable,
  { address: to, currentPeer }: PeerListEntry,
  extraFields: Partial<Pick<Packet, "yourConfig" | "ask" | "answers" | "config" | "isStopping">>,
  out: Effect[],
): void {
  const yourConfig = currentPeer?.configDigest ?? null;
  const bytes = encodePacket({ machine: view.self, yourConfig, message: NOOP_MESSAGE, ...extraFields });
  out.push({ kind: "send_datagram", to, bytes });
}

/**
 * Records a nonce from an unlisted address. The sender may be a listed peer that uses another address, so we echo the
 * nonce to the listed addresses that have not responded.
 */
export function recordUnlistedNonce({ unlistedNonces }: PeerTable, nonce: string, now: MonoMs): void {
  setNewest(unlistedNonces, nonce, now, ECHOED_NONCES_MAX);
}

/**
 * Registers `from` as an alias of the listed address whose nonce it echoed. Returns that entry, or null if no nonce
 * matches. The previous nonce counts too, because two servers that challenge each other at the same time always echo
 * that one.
 */
export function confirmAlias(
  view: PeerTable,
  answers: readonly string[],
  from: Address,
): PeerListEntry | null {
  for (const entry of view.listed.values()) {
    if (!answers.some((nonce) => nonce === entry.nonce || nonce === entry.previousNonce)) continue;
    handleEchoedNonces(entry, answers);
    entry.nonce = null;
    entry.previousNonce = null;
    const existingAliases = [...view.aliases]
      .filter(([, each]) => each === entry)
      .map(([address]) => address);
    for (const address of existingAliases.slice(0, Math.max(0, existingAliases.length + 1 - ALIASES_MAX)))
      view.aliases.delete(address);
    view.aliases.set(from, entry);
    view.unlistedSenders.delete(from);
    view.hosts = null;
    return entry;
  }
  return null;
}

/** Records a server that sends from an unlisted address, so that it can be reported to the operator. */
export function recordUnlistedSender({ unlistedSenders }: PeerTable, from: Address, now: MonoMs): void {
  setNewest(unlistedSenders, from, now, UNLISTED_SENDERS_MAX);
}

/** Returns the unlisted addresses from which servers have sent packets in the last minute. */
export function recentUnlistedSenders({ unlistedSenders }: PeerTable, now: MonoMs): readonly Address[] {
  return [...unlistedSenders]
    .filter(([, at]) => now - at < UNLISTED_SENDER_TTL_MS)
    .map(([address]) => address)
    .toSorted(compareText);
}
