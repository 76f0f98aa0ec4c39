/**
 * How much of a long listing is asked for when a peer has another digest. Mostly the two differ by the last uploads, or the peer is
 * new and changes its digest with each image that it fetches. So a glance at its newest entries comes first.
 *
 *   another digest -> glance -> the digests are equal
 *                          \-> the same digest again, or others for a minute -> the whole listing
 *
 * A glance covers no digest, since nothing proves that its entries are all that differs.
 */
import type { Limits } from "../config.ts";
import type { Address, Digest, MonoMs, VPath } from "../ids.ts";

/** The last question to a peer whose digest has differed from ours `since` then. */
type Glance = {
  /** Null: it was for the whole listing. */
  readonly digest: Digest | null;
  readonly at: MonoMs;
  readonly since: MonoMs;
  /** The peer is far behind: until then it is not asked for its whole listing. */
  readonly restUntil: number;
};

/** By base directory and peer. */
export type Glances = Map<VPath, Map<Address, Glance>>;

export type Heard = { readonly base: VPath; readonly digest: Digest; readonly address: Address };

/** Rounds in which a glance can make the digests equal. */
const ROUNDS = 2;
const DIFFERS_MS_MAX = 60_000;
/** For each entry of ours: a comparison takes a thirtieth of that. */
const REST_MS = 1;
/** Of one base directory. */
const PEERS_MAX = 256;

/** Notes the question that it chooses. */
export function chooseQuestion(
  glances: Glances,
  { base, digest, address }: Heard,
  givesNewest: boolean,
  now: MonoMs,
  { gossipIntervalMs }: Limits,
): "newest" | "whole" | "none" {
  const ofBase = glances.get(base) ?? new Map<Address, Glance>();
  const { since = now, restUntil = 0 } = ofBase.get(address) ?? {};
  const same = [...ofBase.values()].find((each) => each.digest === digest);
  const isEarly = same !== undefined && now - same.at < ROUNDS * gossipIntervalMs;
  const isDue = !givesNewest || (same !== undefined && !isEarly) || now - since >= DIFFERS_MS_MAX;
  if (ofBase.size >= PEERS_MAX) {
    glances.delete(base);
    return "whole";
  }
  if (isDue && now >= restUntil) return "whole";
  if (!givesNewest || same !== undefined) return "none";
  glances.set(base, ofBase.set(address, { digest, at: now, since, restUntil }));
  return "newest";
}

/**
 * A whole listing of a peer was compared.
 *
 * @param entries  of ours, if the peer is far behind and had nothing new; otherwise 0
 */
export function comparedWhole(glances: Glances, heard: Heard, entries: number, now: MonoMs): void {
  settled(glances, heard.base, heard.digest, heard.address);
  if (entries === 0) return;
  const restUntil = now + Math.min(DIFFERS_MS_MAX, entries * REST_MS);
  const ofBase = glances.get(heard.base) ?? new Map<Address, Glance>();
  glances.set(heard.base, ofBase.set(heard.address, { digest: null, at: now, since: now, restUntil }));
}

/** Nothing is to be learnt of this digest any more, nor of the peer that has it. */
export function settled(glances: Glances, base: VPath, digest: Digest, address: Address | null): void {
  const ofBase = glances.get(base);
  if (ofBase === undefined) return;
  for (const [peer, glance] of ofBase) if (peer === address || glance.digest === digest) ofBase.delete(peer);
  if (ofBase.size === 0) glances.delete(base);
}
