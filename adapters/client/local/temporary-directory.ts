/** Creates and cleans up the temporary directories in which files are staged for upload. */
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { quoted } from "../report/text-formatting.ts";
import { IS_WINDOWS } from "../../process/platform.ts";

/** Error codes that only a write can cause. EFBIG results from exceeding `ulimit -f`. */
const WRITE_ERROR_CODES = ["ENOSPC", "EDQUOT", "EFBIG", "EROFS"];

export function createTemporaryDirectory(prefix: string): Result<string, "local_disk"> {
  try {
    return okResult(mkdtempSync(join(tmpdir(), prefix)));
  } catch (error) {
    return errorResult("local_disk", formatTemporaryFileError(error));
  }
}

/**
 * Runs a function and then a cleanup callback. The cleanup also runs if the process exits first, for example on a
 * signal.
 */
export async function runWithCleanup<T>(
  run: () => Promise<T>,
  cleanUp: (exited: boolean) => void,
): Promise<T> {
  const exited = () => cleanUp(true);
  // Run before other exit listeners, while the terminal is still open for messages.
  process.prependOnceListener("exit", exited);
  try {
    return await run();
  } finally {
    process.off("exit", exited);
    cleanUp(false);
  }
}

/**
 * Returns true for a write error. It must concern a temporary file, because these commands write nothing else locally.
 */
export function isWriteError(error: unknown): boolean {
  return WRITE_ERROR_CODES.includes(errnoOf(error));
}

export function formatTemporaryFileError(error: unknown): string {
  const directory = quoted(tmpdir());
  return `temporary files cannot be written in ${directory} (${errnoOf(error)}): free some disk space, or set ${IS_WINDOWS ? "TEMP" : "TMPDIR"} to another directory`;
}
