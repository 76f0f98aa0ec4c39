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
import { setNewest } from "../bounded.ts";
import type { Effect } from "../effect.ts";
import type { Address, Digest, MonoMs, VPath } from "../ids.ts";
import { type Prng, next } from "../prng.ts";
import { compareText } from "../text.ts";
import { type Packet, encodePacket } from "../wire/packet.ts";
import type { ListedAddress, View } from "./view.ts";

const ASK_MS = 1_500; // minimum interval between challenges to one address
const TOLD_MS = 15_000; // how long we keep echoing a nonce that we received
const TOLD_MAX = 64; // maximum nonces to echo; they must all fit into one packet
const ADDRESSES_MAX = 4; // maximum address aliases per server
const NEWCOMERS_MAX = 8; // maximum unlisted senders to report to the operator
const NEWCOMER_MS = 60_000;
/**
 * A no-op message that carries challenges. Ciruela 0.6.12 reads it as an acknowledgement for a path that never exists.
 */
const NOTHING = { type: "CompleteAck", path: "/-/-" as VPath } as const;

/** Returns the peer list entry for a packet's source address, which may be the listed address or an alias. */
export function placeAt({ listed, aliases: others }: View, from: Address): ListedAddress | null {
  return listed.get(from) ?? others.get(from) ?? null;
}

/**
 * Sends a challenge to a listed address. The packet claims no knowledge of the peer's config list, so the peer also
 * sends that.
 */
export function askPlace(view: View, place: ListedAddress, now: MonoMs, prng: Prng, out: Effect[]): void {
  if (place.nonceSentAt !== null && now - place.nonceSentAt < ASK_MS) return;
  const ask = newNumber(place, now, prng);
  for (const [token, at] of view.unlistedNonces) if (now - at >= TOLD_MS) view.unlistedNonces.delete(token);
  const answers = [...view.unlistedNonces.keys()];
  send(view, place, { yourConfig: null, ask, ...(answers.length === 0 ? {} : { answers }) }, out);
}

function newNumber(place: ListedAddress, now: MonoMs, prng: Prng): string {
  place.nonceSentAt = now;
  place.nonce = [next(prng), next(prng)].map((word) => word.toString(16).padStart(8, "0")).join("");
  return place.nonce;
}

/** Sends the digest of our config list with a nonce. A peer that echoes the nonce has understood the digest. */
export function tellDigest(
  view: View,
  place: ListedAddress,
  config: Digest,
  now: MonoMs,
  prng: Prng,
  out: Effect[],
): void {
  send(view, place, { ask: place.nonce ?? newNumber(place, now, prng), config }, out);
}

/** Handles nonces echoed by a known peer. A match acknowledges the config digest that we sent. */
export function answersHeard(place: ListedAddress, answers: readonly string[]): void {
  if (place.nonce !== null && answers.includes(place.nonce)) place.awaitsNonceEcho = false;
}

/** Echoes a nonce that came from a listed address or its alias, unless this round's budget is used up. */
export function answerPlace(view: View, place: ListedAddress, token: string, out: Effect[]): void {
  if (view.unlistedBudget === 0) return;
  view.unlistedBudget -= 1;
  send(view, place, { answers: [token] }, out);
}

function send(
  view: View,
  { address: to, currentPeer: occupant }: ListedAddress,
  more: Partial<Pick<Packet, "yourConfig" | "ask" | "answers" | "config">>,
  out: Effect[],
): void {
  const yourConfig = occupant?.configDigest ?? null;
  const bytes = encodePacket({ machine: view.self, yourConfig, message: NOTHING, ...more });
  out.push({ kind: "send_datagram", to, bytes });
}

/** Records a nonce from an unlisted address, so that we echo it to the listed addresses that have not responded. */
export function numberHeard({ unlistedNonces: numbers }: View, token: string, now: MonoMs): void {
  setNewest(numbers, token, now, TOLD_MAX);
}

/**
 * Registers `from` as an alias of the listed address whose nonce it echoed. Returns that entry, or null if no nonce
 * matches.
 */
export function confirmOther(view: View, answers: readonly string[], from: Address): ListedAddress | null {
  for (const place of view.listed.values()) {
    if (place.nonce === null || !answers.includes(place.nonce)) continue;
    place.nonce = null;
    place.awaitsNonceEcho = false;
    const own = [...view.aliases].filter(([, each]) => each === place).map(([address]) => address);
    for (const address of own.slice(0, Math.max(0, own.length + 1 - ADDRESSES_MAX)))
      view.aliases.delete(address);
    view.aliases.set(from, place);
    view.unlistedSenders.delete(from);
    view.hosts = null;
    return place;
  }
  return null;
}

/** Records a server that sends from an unlisted address, so that it can be reported to the operator. */
export function newcomerHeard({ unlistedSenders: newcomers }: View, from: Address, now: MonoMs): void {
  setNewest(newcomers, from, now, NEWCOMERS_MAX);
}

/** Returns the unlisted addresses from which servers have sent packets in the last minute. */
export function newcomersOf({ unlistedSenders: newcomers }: View, now: MonoMs): readonly Address[] {
  return [...newcomers]
    .filter(([, at]) => now - at < NEWCOMER_MS)
    .map(([address]) => address)
    .toSorted(compareText);
}
