/** Processes items concurrently with a fixed number of lanes. Each lane takes the next item as soon as it is free. */
import { availableParallelism } from "node:os";

/** Processes up to `jobs` items concurrently, or one per CPU if `jobs` is null. */
export async function forEachInParallel<Item>(
  items: Iterable<Item>,
  jobs: number | null,
  work: (item: Item) => Promise<void>,
): Promise<void> {
  const next = items[Symbol.iterator]();
  const lane = async (): Promise<void> => {
    for (let item = next.next(); item.done !== true; item = next.next()) await work(item.value);
  };
  await Promise.all(Array.from({ length: jobs ?? availableParallelism() }, lane));
}
