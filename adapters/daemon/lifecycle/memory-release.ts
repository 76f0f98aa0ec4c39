/**
 * Periodically returns free memory to the operating system. A server is idle most of the time, and should not keep the
 * memory that start-up or an upload needed.
 */
import { LONG_RESPONSE_BYTES_MAX } from "../../../kernel/core/wire/limits.ts";
import { setMallocThresholds, releaseMemory } from "../../disk/linux/libc.ts";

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

export function createMemoryRelease(): { close(): void } {
  setMallocThresholds(BUFFER_BYTES, RETAINED_HEAP_BYTES);
  let timer = setTimeout(release, FIRST_RELEASE_MS).unref();
  let closed = false;

  function release(): void {
    releaseMemory(() => {
      if (!closed) timer = setTimeout(release, RELEASE_INTERVAL_MS).unref();
    });
  }

  return {
    close() {
      closed = true;
      clearTimeout(timer);
    },
  };
}
