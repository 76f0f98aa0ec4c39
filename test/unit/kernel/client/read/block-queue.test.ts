/** Tests the order in which a reader requests blocks, and the size of its batches. */
import { expect, test } from "vitest";
import * as queue from "../../../../../kernel/client/read/block-queue.ts";
import { adjustBatchSize, fillBatchWindow } from "../../../../../kernel/client/read/request-sizing.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../../kernel/core/index/builder.ts";

test("requests needed blocks before read-ahead, and keeps that order after a backoff", () => {
  const fetching = queue.createReaderFetchState(0, 0);
  for (const block of [0, 1, 2]) queue.queueBlock(fetching, block, null, true);
  queue.queueBlock(fetching, 2, null, false);
  const postpone = () => {
    const slot = queue.nextSlotToRequest(fetching);
    if (slot !== null) queue.moveSlotToBackoff(fetching, slot);
    return slot?.block;
  };
  expect(Array.from({ length: 5 }, postpone)).toEqual([2, 0, 1, 2, undefined]);
  queue.requeueAfterBackoff(fetching, 0);
  expect(Array.from({ length: 4 }, postpone)).toEqual([2, 0, 1, undefined]);
});

test.each([
  [64, 8, 1, 128],
  [64, 9, 1, 64],
  [64, 16, 2, 128],
  [64, 50, 9, 128],
  [64, 51, 9, 64],
  [64, 100, 1, 64],
  [128, 101, 1, 64],
  [32, 101, 1, 32],
  [256, 1, 1, 256],
])(
  "a batch of %i KiB that takes %i ms at a compression ratio of %i is followed by %i KiB",
  (before, ms, ratio, after) => {
    const fetching = { ...queue.createReaderFetchState(0, 0), batchBytes: before * 1024 };
    for (const now of [500, 500 + ms]) adjustBatchSize(fetching, 256 * 1024, ratio, now);
    expect(fetching.batchBytes).toBe(after * 1024);
  },
);

test.each([
  [32_768, 0, 32],
  [1_048_576, 0, 8],
  [1, 0, 256],
  [2_048, 48, 64],
  [2_048, 49, 49],
])("refills a window of %i-byte blocks only if a whole batch fits: from %i to %i", (bytes, before, after) => {
  const fetching = queue.createReaderFetchState(0, 1_000);
  queue.fillBlockWindow(fetching, before);
  const builder = createBuilder("blake2b/256", Math.max(32_768, bytes));
  addDirectory(builder, "/");
  for (let at = 0; at < 1_000; at++) addFile(builder, `${1_000 + at}`, false, bytes);
  fillBatchWindow(fetching, build(builder));
  expect(fetching.slots.size).toBe(after);
});
