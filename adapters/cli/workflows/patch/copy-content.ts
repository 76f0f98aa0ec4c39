/**
 * Copies a local file to a temporary file. Also supports pipes and other sources whose size is not known in advance.
 */
import { constants, copyFileSync, createWriteStream, type PathLike, statSync } from "node:fs";
import { pipeline } from "node:stream/promises";
import { openReadStream } from "../../../process/io/open-read-stream.ts";

/**
 * Copies a file's contents. Pipes, devices and files in /proc and /sys occupy no disk blocks and may report a wrong
 * size, which `copyFileSync` relies on, so they are streamed instead.
 */
export async function copyContent(from: PathLike, to: PathLike): Promise<void> {
  const stats = statSync(from);
  if (stats.isFile() && stats.blocks > 0) copyFileSync(from, to, constants.COPYFILE_FICLONE);
  else await pipeline(openReadStream(from), createWriteStream(to));
}
