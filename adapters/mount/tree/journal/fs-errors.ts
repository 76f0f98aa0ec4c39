/** Runs calls of `node:fs` and converts their operating-system errors to `ErrnoError`. */
import { ftruncateSync, writeSync } from "node:fs";
import { ErrnoError } from "../../../process/libc.ts";
import { osErrorName, ignoreOsError } from "../../../process/io/os-error.ts";

export function syscall<T>(run: () => T): T {
  try {
    return run();
  } catch (error) {
    const name = osErrorName(error);
    throw name === null ? error : new ErrnoError(name);
  }
}

/**
 * Truncates a file to release the space that a failed write took. Errors are ignored, so that the write's own error is
 * reported.
 */
export function shrinkQuietly(file: number, size: number): void {
  ignoreOsError(() => ftruncateSync(file, size));
}

/** Writes all bytes, continuing after short writes. If the disk fills up, it throws after a partial write. */
export function writeAll(file: number, offset: number, bytes: Uint8Array): void {
  syscall(() => {
    for (let at = 0; at < bytes.length;) at += writeSync(file, bytes, at, bytes.length - at, offset + at);
  });
}
