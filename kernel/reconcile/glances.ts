/**
 * Partial listings: decides how much of a long listing to request when a peer has a different digest. Usually the two
 * servers differ only in the latest uploads, or the peer is new and its digest changes with every image that it
 * fetches. So we request only the newest entries first.
 *
 *   digest differs -> partial listing -> digests match
 *                                    \-> the same digest persists, or digests differ for a minute -> full listing
 *
 * A partial listing never marks a digest as reconciled, since older entries may differ too.
 */
import type { Limits } from "../config.ts";
import type { Address, Digest, MonoMs, VPath } from "../ids.ts";

/** The last listing request to a peer. `since` is when its digest began to differ from ours. */
type Glance = {
  /** The peer's digest at the time of a partial request. Null if the full listing was requested. */
  readonly digest: Digest | null;
  readonly at: MonoMs;
  readonly since: MonoMs;
  /** Backoff for a peer that is far behind: its full listing is not requested again before this time. */
  readonly backoffUntil: number;
};

/** The last listing request to each peer, keyed by base directory and peer address. */
export type Glances = Map<VPath, Map<Address, Glance>>;

export type Heard = { readonly base: VPath; readonly digest: Digest; readonly address: Address };

/** Number of gossip rounds to wait for the digests to converge after a partial listing. */
const ROUNDS = 2;
const DIFFERS_MS_MAX = 60_000;
/**
 * Backoff per local entry before refetching a lagging peer's full listing. It is about 30 times the cost of comparing
 * one entry.
 */
const REST_MS = 1;
/** Maximum number of peers tracked per base directory. */
const PEERS_MAX = 256;

/** Decides whether to request a peer's newest entries, its full listing or nothing, and records a partial request. */
export function chooseQuestion(
  glances: Glances,
  { base, digest, address }: Heard,
  givesNewest: boolean,
  now: MonoMs,
  { gossipIntervalMs }: Limits,
): "newest" | "whole" | "none" {
  const ofBase = glances.get(base) ?? new Map<Address, Glance>();
  const { since = now, backoffUntil: restUntil = 0 } = ofBase.get(address) ?? {};
  const same = [...ofBase.values()].find((each) => each.digest === digest);
  const isEarly = same !== undefined && now - same.at < ROUNDS * gossipIntervalMs;
  const isDue = !givesNewest || (same !== undefined && !isEarly) || now - since >= DIFFERS_MS_MAX;
  if (ofBase.size >= PEERS_MAX) {
    glances.delete(base);
    return "whole";
  }
  if (isDue && now >= restUntil) return "whole";
  if (!givesNewest || same !== undefined) return "none";
  glances.set(base, ofBase.set(address, { digest, at: now, since, backoffUntil: restUntil }));
  return "newest";
}

/**
 * Records that a peer's full listing was compared.
 *
 * @param entries The number of our entries if the peer is far behind and had nothing new, and otherwise 0.
 */
export function comparedWhole(glances: Glances, heard: Heard, entries: number, now: MonoMs): void {
  settled(glances, heard.base, heard.digest, heard.address);
  if (entries === 0) return;
  const restUntil = now + Math.min(DIFFERS_MS_MAX, entries * REST_MS);
  const ofBase = glances.get(heard.base) ?? new Map<Address, Glance>();
  glances.set(heard.base, ofBase.set(heard.address, { digest: null, at: now, since: now, backoffUntil: restUntil }));
}

/**
 * Forgets the partial requests for a digest, and for the peer at `address`, because there is nothing more to learn from
 * them.
 */
export function settled(glances: Glances, base: VPath, digest: Digest, address: Address | null): void {
  const ofBase = glances.get(base);
  if (ofBase === undefined) return;
  for (const [peer, glance] of ofBase) if (peer === address || glance.digest === digest) ofBase.delete(peer);
  if (ofBase.size === 0) glances.delete(base);
}
