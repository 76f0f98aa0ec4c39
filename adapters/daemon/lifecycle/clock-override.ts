/**
 * Implements `--override-clock`: a wall clock whose offset is read from a file. Tests need it to give real servers a
 * wrong clock, because Linux time namespaces do not virtualise the wall clock.
 */
import { readFileSync } from "node:fs";
import { tryOr } from "../../process/io/os-error.ts";

const POLL_INTERVAL_MS = 200;

/**
 * Returns a clock in milliseconds since the Unix epoch. The file is polled until the process exits.
 *
 * @param file  holds one integer, the number of milliseconds to add to the system clock
 */
export function createOffsetClock(file: string): () => number {
  let offsetMs = readClockOffset(file) ?? 0;
  const timer = setInterval(() => {
    offsetMs = readClockOffset(file) ?? offsetMs; // The file may be half written or briefly missing.
  }, POLL_INTERVAL_MS);
  timer.unref();
  return () => Date.now() + offsetMs;
}

/** Returns the offset in milliseconds, or null if the file is missing or does not hold an integer. */
export function readClockOffset(file: string): number | null {
  const found = /^(-?\d{1,14})\n?$/.exec(tryOr("", () => readFileSync(file, "latin1")))?.[1];
  return found === undefined ? null : Number(found);
}
