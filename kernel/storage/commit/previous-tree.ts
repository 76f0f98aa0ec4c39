/**
 * Tells whether an interrupted commit has switched the trees. The content at the path is not enough to tell, because a
 * mount may hide the only file in which the two images differ.
 */
import type { ImageId } from "../../core/model/ids.ts";
import type { FloorFile, TreeTime } from "../../core/wire/files/floor-file.ts";
import { hasRecordedTime } from "../database/replay-protection.ts";
import type { StorageRoutine } from "../io/syscall-types.ts";
import { type Base, liveTree, statTree } from "../io/trees.ts";

/**
 * Returns true if the tree still has the mtime that the commit of another image recorded.
 *
 * @param committed the image in the state file
 * @param next the image that is being committed
 */
export function* isPreviousTree(
  base: Base,
  name: string,
  floor: Pick<FloorFile, "published"> & TreeTime,
  committed: ImageId | null,
  next: ImageId,
): StorageRoutine<boolean> {
  if (committed === null || committed === next || floor.published?.image !== committed) return false;
  const status = yield* statTree(base, liveTree(name));
  return status !== null && hasRecordedTime(floor, status);
}
