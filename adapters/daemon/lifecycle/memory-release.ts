/**
 * Returns free memory to the operating system: periodically, and whenever a busy server exceeds its soft limit. A server
 * is idle most of the time, and should not keep the memory that start-up or an upload needed.
 */
import { getHeapStatistics } from "node:v8";
import { LONG_RESPONSE_BYTES_MAX, LARGE_RESPONSE_BYTES_MAX } from "../../../kernel/core/wire/limits.ts";
import { releaseMemory, setMallocThresholds } from "../../process/libc.ts";
import { collectGarbage } from "../../process/buffer-release.ts";
import { memoryBytes } from "../../process/process-stats.ts";
import { createSoftMemoryLimit } from "./soft-memory-limit.ts";
import { LARGE_BLOCK_BYTES } from "../../../kernel/core/index/packed.ts";

const FIRST_RELEASE_MS = 2_000; // By then, all modules have been loaded.
const RELEASE_INTERVAL_MS = 60_000; // Each release takes 1 to 5 ms.
/**
 * malloc serves allocations up to this size from its heap, where freed memory is reused. The size covers every message
 * except an index.
 */
const BUFFER_BYTES = LONG_RESPONSE_BYTES_MAX + 64 * 1024;
/**
 * Amount of free memory that malloc keeps for the buffers of later downloads. Releasing a page and faulting it back in
 * costs more than copying it.
 */
const RETAINED_HEAP_BYTES = 16 * 1024 * 1024;
/**
 * Replaces that amount from when the soft limit is exceeded until the next periodic release. Each thread's heap retains
 * its own free memory, and trimming releases it only for the main thread.
 */
const RETAINED_HEAP_BYTES_ABOVE_LIMIT = 2 * BUFFER_BYTES;
const HEADER_BYTES_MAX = 1_024;
/** The longest responses with large blocks need larger buffers, and this much free memory to reuse them. */
const LARGE_BUFFER_BYTES = LARGE_RESPONSE_BYTES_MAX + 64 * 1024;
const RETAINED_LARGE_BUFFERS_BYTES = 8 * LARGE_BUFFER_BYTES;

export type MemoryRelease = {
  /** Call for every received frame. */
  onFrame(bytes: number): void;
  close(): void;
};

export function createMemoryRelease(): MemoryRelease {
  /** True from a response with several large blocks until the next periodic release. */
  let hasLargeBuffers = false;
  let timer = setTimeout(release, FIRST_RELEASE_MS).unref();
  let closed = false;
  const softLimit = createSoftMemoryLimit({
    residentBytes() {
      const resident = memoryBytes().get("VmRSS") ?? 0;
      return Math.max(0, resident - (hasLargeBuffers ? RETAINED_LARGE_BUFFERS_BYTES : 0));
    },
    heap() {
      const { used_heap_size: usedBytes, external_memory: bufferBytes } = getHeapStatistics();
      return { usedBytes, bufferBytes };
    },
    collectGarbage,
    trim(done) {
      if (!hasLargeBuffers) setMallocThresholds(BUFFER_BYTES, RETAINED_HEAP_BYTES_ABOVE_LIMIT);
      releaseMemory(done);
    },
  });
  setMallocThresholds(BUFFER_BYTES, RETAINED_HEAP_BYTES);

  function release(): void {
    hasLargeBuffers = false;
    setMallocThresholds(BUFFER_BYTES, RETAINED_HEAP_BYTES);
    releaseMemory(() => {
      if (!closed) timer = setTimeout(release, RELEASE_INTERVAL_MS).unref();
    });
  }

  return {
    onFrame(bytes) {
      softLimit.onActivity();
      // Such a response is a whole number of large blocks and a header, which an index rarely is.
      const isLarge =
        bytes > BUFFER_BYTES && bytes <= LARGE_BUFFER_BYTES && bytes % LARGE_BLOCK_BYTES < HEADER_BYTES_MAX;
      if (!isLarge || hasLargeBuffers) return;
      hasLargeBuffers = true;
      setMallocThresholds(LARGE_BUFFER_BYTES, RETAINED_LARGE_BUFFERS_BYTES);
    },
    close() {
      closed = true;
      clearTimeout(timer);
    },
  };
}
