/**
 * Prints from inside a run, with back-pressure. A run never yields to the event loop, so `process.stdout` would queue in
 * memory everything that a pipe does not accept at once.
 */
import { writeSync } from "node:fs";
import { EXIT } from "../command-spec.ts";

const STDOUT = 1;
const FULL_PIPE_RETRY_MS = 2;
/** Saved here, because the determinism guard replaces the import during a run. */
const write = writeSync;
const neverNotified = new Int32Array(new SharedArrayBuffer(4));

/** Returns once the line is written. Exits the process if the reader has closed the pipe. */
export function printLineBlocking(line: string): void {
  const bytes = Buffer.from(`${line}\n`);
  for (let written = 0; written < bytes.length; ) {
    try {
      written += write(STDOUT, bytes, written);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === "EPIPE" || code === "ECONNRESET") process.exit(EXIT.closedPipe);
      // The pipe is shared with the parent process, which has made it non-blocking.
      if (code !== "EAGAIN") throw error;
      Atomics.wait(neverNotified, 0, 0, FULL_PIPE_RETRY_MS);
    }
  }
}
