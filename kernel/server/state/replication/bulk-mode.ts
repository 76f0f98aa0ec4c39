/**
 * Bulk mode: a server with a long backlog of offers avoids work per image that grows with the number of paths.
 *
 * It publishes its digests once per gossip round, announces a finished image only if a peer is waiting for it, and
 * reuses files from the images that it has just committed. A waiting client suspends the mode, to keep its latency low.
 */
import type { NodeState } from "../node-state.ts";

export function isInBulkMode({ antiEntropy, receipts, config }: NodeState): boolean {
  return antiEntropy.backlog.length >= config.limits.longListingEntries && receipts.paths.size === 0;
}
