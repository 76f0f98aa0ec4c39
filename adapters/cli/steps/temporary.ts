/** Creates and cleans up the temporary directories in which files are staged for upload. */
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import { errnoOf } from "../../os-error.ts";
import { quoted } from "../output/text.ts";

/** Error codes that only a write can cause. EFBIG results from exceeding `ulimit -f`. */
const OF_WRITING = ["ENOSPC", "EDQUOT", "EFBIG", "EROFS"];

export function makeTemporary(prefix: string): Result<string, "local_disk"> {
  try {
    return accepted(mkdtempSync(join(tmpdir(), prefix)));
  } catch (error) {
    return refused("local_disk", temporarySentence(error));
  }
}

/**
 * Runs a function and then a cleanup callback. The cleanup also runs if the process exits first, for example on a
 * signal.
 */
export async function leaveAfter<T>(run: () => Promise<T>, leave: (exited: boolean) => void): Promise<T> {
  const exited = () => leave(true);
  // Run before other exit listeners, while the terminal is still open for messages.
  process.prependOnceListener("exit", exited);
  try {
    return await run();
  } finally {
    process.off("exit", exited);
    leave(false);
  }
}

/**
 * Returns true for a write error. It must concern a temporary file, because these commands write nothing else locally.
 */
export function isOfWriting(error: unknown): boolean {
  return OF_WRITING.includes(errnoOf(error));
}

export function temporarySentence(error: unknown): string {
  const folder = quoted(tmpdir());
  return `temporary files cannot be written in ${folder} (${errnoOf(error)}): free some disk space, or set TMPDIR to another directory`;
}
