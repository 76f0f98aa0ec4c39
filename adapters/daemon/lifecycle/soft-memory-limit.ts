/**
 * A soft limit on the server's resident memory, like Go's `GOMEMLIMIT`: above it, we spend CPU time to reclaim memory.
 *
 *   activity -> sample after a delay -> above the limit -> collect dead buffers -> trim malloc's heaps -> new limit
 *
 * Neither V8 nor malloc reclaims memory early enough under load. Buffers that wait for a compression or a slow socket
 * reach V8's old generation, which is collected only after about 64 MiB of them. Each thread also has its own malloc
 * heap, which stays at its peak size. Together, they can double the memory that a server needs.
 *
 * The limit rises with the memory that is still in use after reclaiming, so a server that needs more never thrashes.
 */

const MIB = 1024 * 1024;
export const SOFT_LIMIT_BYTES = 160 * MIB;
/** The limit stays above the memory in use by this amount or by this fraction, whichever is larger. */
const HEADROOM_BYTES_MIN = 16 * MIB;
const HEADROOM_FRACTION = 1 / 16;
/** Three threads compress 6 MB in this time. A sample costs 0.1 ms. */
export const SAMPLE_DELAY_MS = 50;
/** V8 frees dead buffers on another thread, shortly after a collection. */
const SWEEP_DELAY_MS = 10;
/** A forced collection pauses the main thread for about 1 ms per MiB of heap, so a larger heap must first grow by half. */
const COLLECTED_HEAP_BYTES_MAX = 64 * MIB;
/** We collect only if the heap and its buffers have grown by this much. Otherwise, the excess is in other threads. */
const GARBAGE_BYTES_MIN = 4 * MIB;

export type ProcessMemory = {
  /** Returns the resident size of the process, or 0 if it is unknown. */
  residentBytes(): number;
  /** Returns the sizes of the main thread's heap and of the buffers that it refers to, including dead ones. */
  heap(): { readonly usedBytes: number; readonly bufferBytes: number };
  collectGarbage(): void;
  /** Returns malloc's free pages to the operating system. */
  trim(done: () => void): void;
};

export type SoftMemoryLimit = {
  /** Call whenever the server does work that allocates. An idle server takes no samples. */
  onActivity(): void;
};

export function createSoftMemoryLimit(memory: ProcessMemory): SoftMemoryLimit {
  /** The lowest resident size since the last trim, which is our estimate of the memory in use. */
  let residentLow = 0;
  /** The lowest size of the heap and its buffers since the last forced collection. */
  let allocatedLow = 0;
  let isSampling = false;

  function sample(): void {
    const resident = memory.residentBytes();
    const { usedBytes, bufferBytes } = memory.heap();
    const allocated = usedBytes + bufferBytes;
    if (resident > 0) residentLow = Math.min(residentLow, resident);
    allocatedLow = Math.min(allocatedLow, allocated);
    const garbageMin = usedBytes > COLLECTED_HEAP_BYTES_MAX ? allocatedLow / 2 : GARBAGE_BYTES_MIN;
    if (resident <= limitFor(residentLow)) isSampling = false;
    else if (allocated - allocatedLow < garbageMin) trim();
    else {
      memory.collectGarbage();
      allocatedLow = allocated;
      setTimeout(trim, SWEEP_DELAY_MS).unref();
    }
  }

  function trim(): void {
    memory.trim(() => {
      residentLow = memory.residentBytes();
      isSampling = false;
    });
  }

  return {
    onActivity() {
      if (isSampling) return;
      isSampling = true;
      setTimeout(sample, SAMPLE_DELAY_MS).unref();
    },
  };
}

function limitFor(usedBytes: number): number {
  return Math.max(SOFT_LIMIT_BYTES, usedBytes + Math.max(HEADROOM_BYTES_MIN, usedBytes * HEADROOM_FRACTION));
}
