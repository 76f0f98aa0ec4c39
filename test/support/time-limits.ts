/** Time limits of tests. They end a test that hangs, and must not be within reach of a slow machine. */

/** The limit of one wait. It is below the servers' one-minute timers, so that those cannot hide a lost wake-up. */
export const WAIT_TIMEOUT_MS = 55_000;
export const TEST_TIMEOUT_MS = 300_000;

/**
 * Runs a command that must get to a certain point before a period ends, such as its deadline. The period starts short,
 * because the test waits for its end, and doubles until `wasLongEnough` accepts the result. Returns the last result.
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
