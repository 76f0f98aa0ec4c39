/**
 * Maintains the digests of this server's base directories. Each is recomputed once per change, or once per gossip round
 * in bulk mode, and then gossiped to peers.
 */
import { revisionOf, takeDirty, takeRegressed } from "../../../reconciliation/catalog.ts";
import { listingBytes } from "../../../reconciliation/listing-cache.ts";
import { watchesWithin } from "../../../gossip/rounds.ts";
import { setInSyncMessage } from "../../../gossip/state.ts";
import { type Digest, keyOf, type MonoMs, type VPath, parentOf } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { digestOf, digestOfListing } from "../../../core/wire/files/state-file.ts";
import { clearPartialListings } from "../../state/replication/partial-listing.ts";
import {
  invalidateReconciledBase,
  listingKeyOf,
  cacheReconciledDigest,
} from "../../state/replication/anti-entropy.ts";
import { gossipedWatchesOf } from "../receipts/receipts.ts";
import { broadcastGossip } from "../../state/network-effects.ts";

export const DIGEST_INLINE_BYTES = 64 * 1024;
const EMPTY_DIGEST = digestOfListing([]);

export function refreshDigests(node: NodeState): void {
  for (const base of takeDirty(node.catalog)) {
    if (!node.directories.paths.has(`/${keyOf(base)}` as VPath)) continue; // the directory is no longer served
    const revision = revisionOf(node.catalog, base);
    const { bytes, sameSince } = listingBytes(node.catalog, base, node.config.limits.longListingEntries);
    const cached = node.antiEntropy.digests.get(base);
    // Reuse the digest if the listing is unchanged, as it is after a commit.
    if (cached?.revision === sameSince) setOwnDigest(node, base, cached.digest, revision);
    else if (bytes.length <= DIGEST_INLINE_BYTES) setOwnDigest(node, base, digestOf(bytes), revision);
    // Hash the listing without copying its bytes. They change only when the catalog revision does, and a digest of an
    // outdated revision is discarded.
    else
      node.effects.push({
        kind: "digest",
        op: registerOperation(node.runtime.operations, { kind: "own_digest", base, revision }),
        bytes,
      });
  }
}

export function setOwnDigest(node: NodeState, base: VPath, digest: Digest, revision: number): void {
  if (revisionOf(node.catalog, base) !== revision) return; // a newer digest is being computed
  const { digests, partialListings } = node.antiEntropy;
  const before = digests.get(base);
  clearPartialListings(partialListings, base, digest, null);
  // Revision 0 means that the base directory is empty, and no digest is stored for an empty one.
  if (revision === 0) {
    partialListings.delete(base);
    digests.delete(base);
  } else digests.set(base, { digest, revision, at: node.now.wall });
  setInSyncMessage(node.gossip, null);
  const receded = takeRegressed(node.catalog, base);
  if (before?.digest === digest) return;
  if (receded) {
    invalidateReconciledBase(node.antiEntropy, base); // we lost a version, so peers' listings matter again
  } else if (before !== undefined) {
    // Our new listing supersedes the old one, so a peer that still has the old digest is behind.
    const until = (node.now.mono + node.config.limits.containedMs) as MonoMs;
    cacheReconciledDigest(node.antiEntropy, listingKeyOf(base, before.digest), {
      until,
      recheckAt: Infinity,
      isBehind: true,
    });
  }
  const watches = watchesWithin(node.gossip.view, base, gossipedWatchesOf(node));
  const cause = [...node.downloads.running.values()].find(
    ({ pushed, path }) => pushed?.acceptedAt === node.now.mono && parentOf(path) === base,
  );
  broadcastGossip(node, base, { type: "Reconcile", path: base, digest, watches }, cause);
}

/** Returns the digest of our listing of a base directory, or null while it is being computed. */
export function ownDigest(node: NodeState, base: VPath): Digest | null {
  const cached = node.antiEntropy.digests.get(base);
  if (cached === undefined) return revisionOf(node.catalog, base) === 0 ? EMPTY_DIGEST : null;
  return cached.digest;
}
