import { WAIT_TIMEOUT_MS } from "./time-limits.ts";

/** Polls until the condition holds. Tests use this instead of sleeping for a fixed time. */
export async function until(condition: () => boolean): Promise<void> {
  const deadline = performance.now() + WAIT_TIMEOUT_MS;
  while (!condition()) {
    if (performance.now() > deadline) throw new Error("timed out");
    await new Promise((done) => setTimeout(done, 5));
  }
}
