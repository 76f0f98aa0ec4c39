/** A temporary folder for files on their way to a server, and the message when there can be none. */
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import { errnoOf } from "../../os-error.ts";
import { quoted } from "../output/text.ts";

/** Error codes of writing, not of reading; the third is that of `ulimit -f`. */
const OF_WRITING = ["ENOSPC", "EDQUOT", "EFBIG", "EROFS"];

export function makeTemporary(prefix: string): Result<string, "local_disk"> {
  try {
    return accepted(mkdtempSync(join(tmpdir(), prefix)));
  } catch (error) {
    return refused("local_disk", temporarySentence(error));
  }
}

/** Runs a function that needs such a folder, then removes the folder; also when a signal ends the process. */
export async function leaveAfter<T>(run: () => Promise<T>, leave: (exited: boolean) => void): Promise<T> {
  const exited = () => leave(true);
  process.prependOnceListener("exit", exited); // while there is a terminal to tell it
  try {
    return await run();
  } finally {
    process.off("exit", exited);
    leave(false);
  }
}

/** Whether a temporary file could not be written: nothing else is written on this machine. */
export function isOfWriting(error: unknown): boolean {
  return OF_WRITING.includes(errnoOf(error));
}

export function temporarySentence(error: unknown): string {
  const folder = quoted(tmpdir());
  return `temporary files cannot be written in ${folder} (${errnoOf(error)}): free some disk space, or set TMPDIR to another directory`;
}
