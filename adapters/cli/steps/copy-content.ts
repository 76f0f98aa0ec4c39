/** Copies a local file into a temporary one: also what can be read only once, or does not say how long it is. */
import { constants, copyFileSync, createWriteStream, type PathLike, statSync } from "node:fs";
import { pipeline } from "node:stream/promises";
import { streamOf } from "../../byte-stream.ts";

/**
 * Pipes, devices and files below /proc and /sys take no room on a disk: the size that they tell, if any, is not that of
 * their content, and `copyFileSync` goes by it.
 */
export async function copyContent(from: PathLike, to: PathLike): Promise<void> {
  const found = statSync(from);
  if (found.isFile() && found.blocks > 0) copyFileSync(from, to, constants.COPYFILE_FICLONE);
  else await pipeline(streamOf(from), createWriteStream(to));
}
