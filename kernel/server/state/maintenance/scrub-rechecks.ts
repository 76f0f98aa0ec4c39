/**
 * The queue of rechecks. When a client uploads an image that is already stored, its receipt is sent only after the copy
 * is verified. Each directory verifies one image at a time, because any client that has seen a signature can replay it.
 */
import type { ImageId, VPath } from "../../../core/model/ids.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";

export type Recheck = { readonly path: VPath; readonly root: RootName; readonly image: ImageId };

/** The range of an image's blocks that is being verified, starting at block `from`. */
export type RecheckBlockRange = { readonly index: PackedIndex; readonly from: number };

/**
 * A disk request that verifies a re-uploaded image. `reading` is the block range being verified, or null in the first
 * step, which compares file names.
 */
export type RecheckOperation = {
  readonly kind: "recheck";
  readonly recheck: Recheck;
  readonly reading: RecheckBlockRange | null;
};

type RecheckQueue = { readonly rechecks: Recheck[] };

/** Queues the verification of a re-uploaded image. Returns true if it should start immediately. */
export function addRecheck({ rechecks }: RecheckQueue, recheck: Recheck): boolean {
  const { path, root, image } = recheck;
  const sameRoot = rechecks.filter((each) => each.root === root);
  if (sameRoot.some((each) => each.path === path && each.image === image)) return false;
  rechecks.push(recheck);
  return sameRoot.length === 0;
}

/** Removes a finished verification from the queue, and returns the next for the same directory. */
export function finishRecheck({ rechecks }: RecheckQueue, recheck: Recheck): Recheck | undefined {
  rechecks.splice(rechecks.indexOf(recheck), 1);
  return rechecks.find(({ root }) => root === recheck.root);
}
