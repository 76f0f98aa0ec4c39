/** Processes items concurrently with a fixed number of lanes. Each lane takes the next item as soon as it is free. */
import { availableParallelism } from "node:os";

/** @param jobs the number of concurrent lanes, or null for one per CPU */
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
