/** A minimal pool for running asynchronous test jobs with limited concurrency. */

/**
 * Processes items in order with up to `workers` running at once, passing each call the number of its worker. After a
 * failure, no new item starts, and the error is rethrown once the running items have finished and cleaned up.
 */
export async function forEachConcurrently<T>(
  items: readonly T[],
  workers: number,
  processItem: (item: T, worker: number) => Promise<void>,
): Promise<void> {
  const remaining = items.values();
  let failed = false;
  const work = async (worker: number): Promise<void> => {
    for (const item of remaining) {
      if (failed) return;
      await processItem(item, worker).catch((error: unknown) => {
        failed = true;
        throw error;
      });
    }
  };
  const results = await Promise.allSettled(Array.from({ length: workers }, (_, worker) => work(worker)));
  for (const result of results) if (result.status === "rejected") throw result.reason;
}
