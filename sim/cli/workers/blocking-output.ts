/**
 * Prints from inside a run, with back-pressure. A run never yields to the event loop, so `process.stdout` would queue in
 * memory everything that a pipe does not accept at once. The determinism guard also forbids the calls that it makes.
 */
import { writeSync } from "node:fs";
import { EXIT } from "../command-spec.ts";

/** The destination of text that code prints to standard output during a run. `nowhere` also mutes standard error. */
export type ConsoleTarget = "stdout" | "stderr" | "nowhere";

const DESCRIPTORS = { stdout: 1, stderr: 2 } as const;
const FULL_PIPE_RETRY_MS = 2;
/** Saved here, because the determinism guard replaces the import during a run. */
const write = writeSync;
const neverNotified = new Int32Array(new SharedArrayBuffer(4));

/** Returns once the line is written. Exits the process if the reader has closed the pipe. */
export function printLineBlocking(line: string): void {
  writeBlocking(DESCRIPTORS.stdout, `${line}\n`);
}

/** Makes `console` and the standard streams of this process usable inside a run. */
export function redirectConsole(target: ConsoleTarget): void {
  for (const name of ["stdout", "stderr"] as const)
    process[name].write = (data: string | Uint8Array, ...rest: readonly unknown[]): boolean => {
      if (target !== "nowhere") writeBlocking(DESCRIPTORS[name === "stdout" ? target : name], data);
      const done = rest.at(-1);
      if (typeof done === "function") done(null);
      return true;
    };
}

function writeBlocking(descriptor: number, data: string | Uint8Array): void {
  const bytes = typeof data === "string" ? Buffer.from(data) : data;
  for (let written = 0; written < bytes.length;) {
    try {
      written += write(descriptor, bytes, written);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === "EPIPE" || code === "ECONNRESET") process.exit(EXIT.closedPipe);
      // The pipe is shared with the parent process, which has made it non-blocking.
      if (code !== "EAGAIN") throw error;
      Atomics.wait(neverNotified, 0, 0, FULL_PIPE_RETRY_MS);
    }
  }
}
