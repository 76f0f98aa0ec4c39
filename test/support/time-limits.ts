/** Time limits of tests. They end a test that hangs, and must not be within reach of a slow machine. */

/** The limit of one wait. It is below the servers' one-minute timers, so that those cannot hide a lost wake-up. */
export const WAIT_TIMEOUT_MS = 55_000;
/** The limit of one test. A test may raise it, but the convention checker rejects a lower one. */
export const TEST_TIMEOUT_MS = 300_000;
/** The limit of a wait for CPU-bound work, which no timer can hide. It leaves the test time to stop its processes. */
export const WORK_TIMEOUT_MS = TEST_TIMEOUT_MS - WAIT_TIMEOUT_MS;

/** The deadline of a command that is meant to reach it. The test waits this long, and runs the command only once. */
export const EXPIRING_DEADLINE_MS = 15_000;
export const EXPIRING_DEADLINE = `${EXPIRING_DEADLINE_MS / 1_000}s`;

/**
 * Repeats a scenario whose set-up must finish within a period, and doubles the period each time. Returns the last
 * result. `wasLongEnough` may examine only the set-up: if it looked at the outcome, it would retry a wrong one.
 */
export async function withGrowingPeriod<Result>(
  seconds: number,
  run: (seconds: number) => Promise<Result>,
  wasLongEnough: (result: Result) => boolean,
): Promise<Result> {
  const result = await run(seconds);
  const isLast = wasLongEnough(result) || 2 * seconds * 1_000 > WAIT_TIMEOUT_MS;
  return isLast ? result : withGrowingPeriod(2 * seconds, run, wasLongEnough);
}
