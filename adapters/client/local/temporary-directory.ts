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

/** The cleanups of the running functions. They share one listener, because Node.js prints a warning for the eleventh. */
const pendingCleanups = new Set<(exited: boolean) => void>();

function cleanUpAtExit(): void {
  for (const cleanUp of [...pendingCleanups].toReversed()) cleanUp(true);
}

/**
 * Runs a function and then a cleanup callback. The cleanup also runs if the process exits first, for example on a
 * signal.
 */
export async function runWithCleanup<T>(
  run: () => Promise<T>,
  cleanUp: (exited: boolean) => void,
): Promise<T> {
  // Run before other exit listeners, while the terminal is still open for messages.
  if (pendingCleanups.size === 0) process.prependListener("exit", cleanUpAtExit);
  pendingCleanups.add(cleanUp);
  try {
    return await run();
  } finally {
    pendingCleanups.delete(cleanUp);
    if (pendingCleanups.size === 0) process.off("exit", cleanUpAtExit);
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
