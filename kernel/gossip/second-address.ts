/**
 * Servers whose datagrams come from another address than the listed one: they have several, or stand behind a translation
 * of addresses. Any sender can put a machine id into a packet, so the server sends a number to the listed address. The address
 * from which that number comes back is another one of the same server.
 *
 *   number to the listed address -> heard there -> told to all that its receiver does not hear -> comes from elsewhere
 *
 * Neither is an answer sent to an address that is not listed, nor does it help to make up the sender of a datagram. 0.6.12
 * tells no numbers: its other addresses have to be listed.
 */
import { setNewest } from "../bounded.ts";
import type { Effect } from "../effect.ts";
import type { Address, Digest, MonoMs, VPath } from "../ids.ts";
import { type Prng, next } from "../prng.ts";
import { compareText } from "../text.ts";
import { type Packet, encodePacket } from "../wire/packet.ts";
import type { ListedAddress, View } from "./view.ts";

const ASK_MS = 1_500; // between two numbers for one address
const TOLD_MS = 15_000; // a number is passed on for this long
const TOLD_MAX = 64; // numbers at once: all in one packet
const ADDRESSES_MAX = 4; // others of one server
const NEWCOMERS_MAX = 8; // unlisted addresses that are named
const NEWCOMER_MS = 60_000;
/** It says to 0.6.12 that we wait for nothing at a path where nothing ever is. */
const NOTHING = { type: "CompleteAck", path: "/-/-" as VPath } as const;

/** The listed address that a packet counts for. */
export function placeAt({ listed, others }: View, from: Address): ListedAddress | null {
  return listed.get(from) ?? others.get(from) ?? null;
}

/** Asks for the machine id at a listed address; a server answers with its config list, too, since it knows nothing of ours. */
export function askPlace(view: View, place: ListedAddress, now: MonoMs, prng: Prng, out: Effect[]): void {
  if (place.tokenAt !== null && now - place.tokenAt < ASK_MS) return;
  const ask = newNumber(place, now, prng);
  for (const [token, at] of view.numbers) if (now - at >= TOLD_MS) view.numbers.delete(token);
  const answers = [...view.numbers.keys()];
  send(view, place, { yourConfig: null, ask, ...(answers.length === 0 ? {} : { answers }) }, out);
}

function newNumber(place: ListedAddress, now: MonoMs, prng: Prng): string {
  place.tokenAt = now;
  place.token = [next(prng), next(prng)].map((word) => word.toString(16).padStart(8, "0")).join("");
  return place.token;
}

/** Tells a listed address by which digest our config list is known; a server that sends the number back has understood it. */
export function tellDigest(
  view: View,
  place: ListedAddress,
  config: Digest,
  now: MonoMs,
  prng: Prng,
  out: Effect[],
): void {
  send(view, place, { ask: place.token ?? newNumber(place, now, prng), config }, out);
}

/** Numbers came from a listed address, or from another one of the same server. */
export function answersHeard(place: ListedAddress, answers: readonly string[]): void {
  if (place.token !== null && answers.includes(place.token)) place.owesNumber = false;
}

/** A number came from a listed address, or from one of the same server. */
export function answerPlace(view: View, place: ListedAddress, token: string, out: Effect[]): void {
  if (view.spare === 0) return;
  view.spare -= 1;
  send(view, place, { answers: [token] }, out);
}

function send(
  view: View,
  { address: to, occupant }: ListedAddress,
  more: Partial<Pick<Packet, "yourConfig" | "ask" | "answers" | "config">>,
  out: Effect[],
): void {
  const yourConfig = occupant?.configDigest ?? null;
  const bytes = encodePacket({ machine: view.self, yourConfig, message: NOTHING, ...more });
  out.push({ kind: "send_datagram", to, bytes });
}

/** A number came from an address that is not listed: it is sent to the listed addresses that we do not hear. */
export function numberHeard({ numbers }: View, token: string, now: MonoMs): void {
  setNewest(numbers, token, now, TOLD_MAX);
}

/** The place whose number came back from another address, which is one of the same server from now on. */
export function confirmOther(view: View, answers: readonly string[], from: Address): ListedAddress | null {
  for (const place of view.listed.values()) {
    if (place.token === null || !answers.includes(place.token)) continue;
    place.token = null;
    place.owesNumber = false;
    const own = [...view.others].filter(([, each]) => each === place).map(([address]) => address);
    for (const address of own.slice(0, Math.max(0, own.length + 1 - ADDRESSES_MAX)))
      view.others.delete(address);
    view.others.set(from, place);
    view.newcomers.delete(from);
    view.hosts = null;
    return place;
  }
  return null;
}

/** A server speaks from an address that is in no peer list: the operator may want to know it. */
export function newcomerHeard({ newcomers }: View, from: Address, now: MonoMs): void {
  setNewest(newcomers, from, now, NEWCOMERS_MAX);
}

/** Unlisted addresses from which servers have spoken in the last minute. */
export function newcomersOf({ newcomers }: View, now: MonoMs): readonly Address[] {
  return [...newcomers]
    .filter(([, at]) => now - at < NEWCOMER_MS)
    .map(([address]) => address)
    .toSorted(compareText);
}
