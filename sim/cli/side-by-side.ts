/** The one way to spread work: some lanes, each of which takes the next item when it is free. */
import { availableParallelism } from "node:os";

/** @param jobs  the number of lanes; null is one a processor */
export async function sideBySide<Item>(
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
