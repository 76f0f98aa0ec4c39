/** Tests the read-ahead heuristic, which prefetches a lot for sequential reads and little for random ones. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createReadAhead } from "../../../../../adapters/client/blocks/read-ahead.ts";

const BLOCKS_PER_READ = 4; // blocks per FUSE read request

/** Reads blocks `first` to `end` sequentially. Returns the number of prefetched blocks and the last one of them. */
function readSequentially(
  readAhead: ReturnType<typeof createReadAhead>,
  first: number,
  end: number,
): { readonly count: number; readonly last: number } {
  let [count, last] = [0, -1];
  for (let block = first; block < end; block += BLOCKS_PER_READ) {
    const next = readAhead.next(block, Math.min(BLOCKS_PER_READ, end - block), end);
    if (next === null) continue;
    count += next.count;
    last = next.first + next.count - 1;
  }
  return { count, last };
}

test("read-ahead prefetches a sequentially read file up to its end and no further", () => {
  const readAhead = createReadAhead(10_000);
  const { count, last } = readSequentially(readAhead, 100, 1_100);
  expect(last).toBe(1_099);
  expect(count).toBeGreaterThan(900);
});

test("prefetches the following files after several consecutive small files are read", () => {
  const readAhead = createReadAhead(1_000);
  let fetched = 0;
  for (let file = 0; file < 200; file++) fetched += readSequentially(readAhead, file, file + 1).count;
  expect(fetched).toBeGreaterThan(150);
});

test("read-ahead fetches at most 40 percent extra blocks when whole files are read in random order", async () => {
  await fc.assert(
    fc.property(
      fc.uniqueArray(fc.nat({ max: 199 }), { minLength: 5, maxLength: 12 }),
      fc.integer({ min: 1, max: 200 }),
      (files, blocks) => {
        const readAhead = createReadAhead(200 * blocks);
        const fetched = files.map((file) => readSequentially(readAhead, file * blocks, (file + 1) * blocks));
        const beyond = fetched.filter(({ last }, at) => last >= ((files[at] ?? 0) + 1) * blocks);
        const unread = beyond.reduce((sum, { count }) => sum + count, 0);
        expect(unread).toBeLessThanOrEqual((files.length * blocks * 2) / 5);
      },
    ),
    { seed: 35, numRuns: 300 },
  );
});
