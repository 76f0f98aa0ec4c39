/** Tests that `releaseMemory` returns freed heap pages to the operating system. */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { releaseMemory } from "../../../../../adapters/process/libc.ts";

const BUFFER_BYTES = 64 * 1024; // malloc releases larger buffers by itself
const BUFFERS = 2_000;

test("returns freed memory to the operating system even when the heap is fragmented", async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const buffers = Array.from({ length: BUFFERS }, () => Buffer.allocUnsafeSlow(BUFFER_BYTES).fill(1));
  const retained = buffers.filter((_, at) => at % 10 === 0);
  const before = process.memoryUsage.rss();
  buffers.length = 0;
  // V8 frees collected buffers asynchronously on another thread, so repeat until RSS drops.
  while (before - process.memoryUsage.rss() < (BUFFERS * BUFFER_BYTES) / 2) {
    collect();
    await new Promise<void>((done) => releaseMemory(done));
  }
  expect(retained.every((buffer) => buffer[0] === 1)).toBe(true);
});
