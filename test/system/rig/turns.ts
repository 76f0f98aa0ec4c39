/** A minimal pool for running asynchronous test jobs with limited concurrency. */

/**
 * Processes items in order with up to `workers` running at once, passing each call the number of its worker. After a
 * failure, no new item starts, and the error is rethrown once the running items have finished and cleaned up.
 */
export async function inTurn<T>(
  things: readonly T[],
  workers: number,
  one: (thing: T, worker: number) => Promise<void>,
): Promise<void> {
  const left = things.values();
  let failed = false;
  const work = async (worker: number): Promise<void> => {
    for (const thing of left) {
      if (failed) return;
      await one(thing, worker).catch((error: unknown) => {
        failed = true;
        throw error;
      });
    }
  };
  const ends = await Promise.allSettled(Array.from({ length: workers }, (_, worker) => work(worker)));
  for (const end of ends) if (end.status === "rejected") throw end.reason;
}
