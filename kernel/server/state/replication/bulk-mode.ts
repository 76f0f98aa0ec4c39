/**
 * Bulk mode: a server with a long backlog of offers avoids work per image that grows with the number of paths.
 *
 * It publishes its digests once per gossip round, announces a finished image only if a peer is waiting for it, and
 * reuses files from the images that it has just committed. A waiting client suspends the mode, to keep its latency low.
 */
import { parentOf, type VPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../node-state.ts";
import { REUSE_IMAGES_MAX } from "./downloads.ts";

export const WAVE_DOWNLOADS = 16;
const TINY_IMAGE_BYTES = 64 * 1024;

export function isInBulkMode({ antiEntropy, receipts, config }: NodeState): boolean {
  return antiEntropy.backlog.length >= config.limits.longListingEntries && receipts.paths.size === 0;
}

/** Returns the base directory to which all of the last downloads belong, or null if there is none or the mode is off. */
export function bulkBaseOf(node: NodeState): VPath | null {
  const { lastEnded } = node.downloads;
  const oldest = lastEnded[REUSE_IMAGES_MAX - 1];
  if (oldest === undefined || !isInBulkMode(node)) return null;
  const base = parentOf(oldest.path);
  const prefix = `${base}/`;
  return lastEnded.every(({ path }) => path.startsWith(prefix)) ? base : null;
}

/**
 * Returns the base directory whose downloads start in waves, so that their disk requests and frames share thread wake-ups.
 * Its last images must have been tiny, because concurrent downloads cannot link each other's files.
 */
export function waveBaseOf(node: NodeState): VPath | null {
  const areTiny = node.downloads.lastEnded.every(({ bytes }) => bytes !== null && bytes <= TINY_IMAGE_BYTES);
  return areTiny ? bulkBaseOf(node) : null;
}
