/**
 * Maintains the digests of this server's base directories. Each is recomputed once per change, and then gossiped to
 * peers.
 */
import { revisionOf, takeDirty, takeReceded } from "../catalog/catalog.ts";
import { listingBytes } from "../catalog/listings.ts";
import { sendWave, watchesWithin } from "../gossip/rounds.ts";
import { agree } from "../gossip/state.ts";
import { type Digest, keyOf, type MonoMs, type VPath } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { operation } from "../operations.ts";
import { digestOf, digestOfListing } from "../wire/state-file.ts";
import { settled } from "./glances.ts";
import { forgetContained, keyFor, remember } from "./state.ts";

export const DIGEST_INLINE_BYTES = 64 * 1024;
const EMPTY_DIGEST = digestOfListing([]);

export function refreshDigests(node: NodeState): void {
  for (const base of takeDirty(node.catalog)) {
    if (!node.directories.paths.has(`/${keyOf(base)}` as VPath)) continue; // the directory is no longer served
    const revision = revisionOf(node.catalog, base);
    const { bytes, sameSince } = listingBytes(node.catalog, base, node.config.limits.longListingEntries);
    const known = node.antiEntropy.digests.get(base);
    // Reuse the digest if the listing is unchanged, as it is after a commit.
    if (known?.revision === sameSince) setOwnDigest(node, base, known.digest, revision);
    else if (bytes.length <= DIGEST_INLINE_BYTES) setOwnDigest(node, base, digestOf(bytes), revision);
    // The bytes need no copy: they change only with the revision, and the digest of an outdated revision is discarded.
    else
      node.effects.push({
        kind: "digest",
        op: operation(node.runtime.operations, { kind: "own_digest", base, revision }),
        bytes,
      });
  }
}

export function setOwnDigest(node: NodeState, base: VPath, digest: Digest, revision: number): void {
  if (revisionOf(node.catalog, base) !== revision) return; // a newer digest is being computed
  const { digests, partialListings: glances } = node.antiEntropy;
  const before = digests.get(base);
  settled(glances, base, digest, null);
  // An empty base directory has no stored digest.
  if (revision === 0) {
    glances.delete(base);
    digests.delete(base);
  } else digests.set(base, { digest, revision, at: node.now.wall });
  agree(node.gossip, null);
  const receded = takeReceded(node.catalog, base);
  if (before?.digest === digest) return;
  if (receded) {
    forgetContained(node.antiEntropy, base); // we lost a version, so peers' listings matter again
  } else if (before !== undefined) {
    // Our new listing supersedes the old one, so a peer that still has the old digest is behind.
    const until = (node.now.mono + node.config.limits.containedMs) as MonoMs;
    remember(node.antiEntropy, keyFor(base, before.digest), { until, recheckAt: Infinity, isBehind: true });
  }
  const { view } = node.gossip;
  const watches = watchesWithin(view, base, node.receipts.paths.keys());
  sendWave(view, base, { type: "Reconcile", path: base, digest, watches }, node.runtime.prng, node.effects);
}

/** Returns the digest of our listing of a base directory, or null while it is being computed. */
export function ownDigest(node: NodeState, base: VPath): Digest | null {
  const known = node.antiEntropy.digests.get(base);
  if (known === undefined) return revisionOf(node.catalog, base) === 0 ? EMPTY_DIGEST : null;
  return known.digest;
}
