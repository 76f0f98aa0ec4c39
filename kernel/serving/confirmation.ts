/**
 * Decides whether a server may confirm an image to a client, either directly in `GetIndexAt` or through a relay at
 * `/confirmation/PATH/`.
 */
import { getEntry } from "../catalog/catalog.ts";
import { sparseMetadataAt } from "../catalog/rare.ts";
import { hasPendingHook } from "../hooks/owed.ts";
import { type ImageId, levelOf, parseVPath, type VPath } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { percentDecode } from "../page.ts";
import { isDamagedOrRechecking } from "../scrub/state.ts";

/** Returns false while the image's `after` hook is pending, or while its copy is being verified or repaired. */
export function mayConfirm(node: NodeState, path: VPath, image: ImageId): boolean {
  return !hasPendingHook(node, path, image) && !isDamagedOrRechecking(node.scrub, path);
}

export function confirmationPage(
  node: NodeState,
  encodedPath: string,
): { readonly path: VPath; readonly image: ImageId | null } | null {
  const path = parseVPath(percentDecode(encodedPath.replace(/\/$/, "")));
  if (path === null || levelOf(path) === 0) return null;
  const { committed } = getEntry(node.catalog, path);
  const isOnDisk = committed !== null && !sparseMetadataAt(node.catalog.sparse, path).isMissing;
  return { path, image: isOnDisk && mayConfirm(node, path, committed.image) ? committed.image : null };
}
