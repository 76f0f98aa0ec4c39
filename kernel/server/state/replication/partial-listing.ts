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
import type { Limits } from "../../../boundary/config.ts";
import type { Address, Digest, MonoMs, VPath } from "../../../core/model/ids.ts";

/** The last listing request to a peer. `since` is when its digest began to differ from ours. */
type PartialListingRequest = {
  /** The peer's digest at the time of a partial request. Null if the full listing was requested. */
  readonly digest: Digest | null;
  readonly at: MonoMs;
  readonly since: MonoMs;
  /** Backoff for a peer that is far behind: its full listing is not requested again before this time. */
  readonly backoffUntil: number;
};

/** The last listing request to each peer, keyed by base directory and peer address. */
export type PartialListings = Map<VPath, Map<Address, PartialListingRequest>>;

export type PeerDigest = { readonly base: VPath; readonly digest: Digest; readonly address: Address };

/**
 * Number of gossip rounds to wait, after fetching a partial listing, for the peer's digest and ours to become equal.
 */
const CONVERGENCE_ROUNDS = 2;
const DIVERGENCE_MAX_MS = 60_000;
/**
 * Backoff per local entry before refetching a lagging peer's full listing. It is about 30 times the cost of comparing
 * one entry.
 */
const BACKOFF_PER_ENTRY_MS = 1;
/** Maximum number of peers tracked per base directory. */
const PEERS_MAX = 256;

/**
 * Decides whether to request a partial listing (the newest entries), the full listing or nothing from a peer. Records
 * the request if it is partial.
 */
export function chooseListingRequest(
  partialListings: PartialListings,
  { base, digest, address }: PeerDigest,
  supportsPartial: boolean,
  now: MonoMs,
  { gossipIntervalMs }: Limits,
): "newest" | "whole" | "none" {
  const byPeer = partialListings.get(base) ?? new Map<Address, PartialListingRequest>();
  const { since = now, backoffUntil = 0 } = byPeer.get(address) ?? {};
  const same = [...byPeer.values()].find((each) => each.digest === digest);
  const isEarly = same !== undefined && now - same.at < CONVERGENCE_ROUNDS * gossipIntervalMs;
  const isDue = !supportsPartial || (same !== undefined && !isEarly) || now - since >= DIVERGENCE_MAX_MS;
  if (byPeer.size >= PEERS_MAX) {
    partialListings.delete(base);
    return "whole";
  }
  if (isDue && now >= backoffUntil) return "whole";
  if (!supportsPartial || same !== undefined) return "none";
  partialListings.set(base, byPeer.set(address, { digest, at: now, since, backoffUntil }));
  return "newest";
}

/**
 * Records that a peer's full listing was compared.
 *
 * @param entries The number of our entries if the peer is far behind and had nothing new, and otherwise 0.
 */
export function recordFullComparison(
  partialListings: PartialListings,
  peerDigest: PeerDigest,
  entries: number,
  now: MonoMs,
): void {
  clearPartialListings(partialListings, peerDigest.base, peerDigest.digest, peerDigest.address);
  if (entries === 0) return;
  const backoffUntil = now + Math.min(DIVERGENCE_MAX_MS, entries * BACKOFF_PER_ENTRY_MS);
  const byPeer = partialListings.get(peerDigest.base) ?? new Map<Address, PartialListingRequest>();
  partialListings.set(
    peerDigest.base,
    byPeer.set(peerDigest.address, { digest: null, at: now, since: now, backoffUntil }),
  );
}

/**
 * Forgets the partial requests for a digest, and for the peer at `address`, because there is nothing more to learn from
 * them.
 */
export function clearPartialListings(
  partialListings: PartialListings,
  base: VPath,
  digest: Digest,
  address: Address | null,
): void {
  const byPeer = partialListings.get(base);
  if (byPeer === undefined) return;
  for (const [peer, request] of byPeer)
    if (peer === address || request.digest === digest) byPeer.delete(peer);
  if (byPeer.size === 0) partialListings.delete(base);
}
