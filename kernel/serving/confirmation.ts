/** When a server confirms an image to a client: directly in `GetIndexAt`, or through a relay on the page `/confirmation/PATH/`. */
import { getEntry } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import { isOwing } from "../hooks/owed.ts";
import { type ImageId, levelOf, parseVPath, type VPath } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { percentDecode } from "../page.ts";
import { isInDoubt } from "../scrub/state.ts";

/** False while the `after` hook has not ended for the image, or while the copy is being checked or repaired. */
export function mayConfirm(node: NodeState, path: VPath, image: ImageId): boolean {
  return !isOwing(node, path, image) && !isInDoubt(node.scrub, path);
}

export function confirmationPage(
  node: NodeState,
  encodedPath: string,
): { readonly path: VPath; readonly image: ImageId | null } | null {
  const path = parseVPath(percentDecode(encodedPath.replace(/\/$/, "")));
  if (path === null || levelOf(path) === 0) return null;
  const { committed } = getEntry(node.catalog, path);
  const isOnDisk = committed !== null && !rareAt(node.catalog.rare, path).isMissing;
  return { path, image: isOnDisk && mayConfirm(node, path, committed.image) ? committed.image : null };
}
