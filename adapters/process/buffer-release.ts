/**
 * Releases a thread's large buffers promptly.
 *
 * A large buffer occupies only about 100 bytes of V8's heap, so on a mostly idle thread the text of an index of 200,000
 * files would never be collected. We therefore free a storage routine's buffers explicitly when it ends.
 *
 * Shared memory is released only after every thread has run a garbage collection, which takes as long as hashing 20 MB.
 * A thread forces a collection when many bytes have accumulated, or a few seconds after it becomes idle.
 */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { freeBuffer } from "./frame-transfer.ts";

const COLLECT_THRESHOLD_BYTES = 24 * 1024 * 1024;
/** Buffers below this size are left to V8's normal garbage collection. */
const LARGE_BUFFER_BYTES = 1024 * 1024;
/**
 * Delay before an idle thread collects less than `COLLECT_THRESHOLD_BYTES` of garbage. It lets consecutive updates share one
 * collection.
 */
const IDLE_COLLECT_DELAY_MS = 8_000;

/**
 * A large buffer that we track. `collections` is the number of garbage collections that the thread had run when the
 * buffer was allocated.
 */
export type TrackedBuffer = {
  readonly buffer: WeakRef<ArrayBuffer>;
  readonly bytes: number;
  readonly collections: number;
};

export type BufferReleaser = {
  /** Starts tracking a buffer that a storage routine has allocated. Returns an empty list for a small buffer. */
  readonly track: (buffer: ArrayBuffer) => readonly TrackedBuffer[];
  /** Frees the buffers of a finished routine, except those that were transferred to another thread. */
  readonly free: (buffers: readonly TrackedBuffer[]) => void;
  /**
   * Counts shared memory that this thread references towards triggering a garbage collection. The same `name` is
   * counted only once between collections.
   */
  readonly trackShared: (name: string, bytes: number) => void;
  /**
   * Counts a parsed index that is too small for `trackShared`. Such indexes live for a few updates, after which only a
   * full collection frees them, so frequent updates would otherwise accumulate tens of megabytes.
   */
  readonly trackSmall: (bytes: number) => void;
  /**
   * Call when a routine yields. Collects if enough has accumulated, since the routine may have dropped its input while
   * it still holds the parsed result.
   */
  readonly onYield: () => void;
  /** Call when no storage routine is running. Runs or schedules a garbage collection if one is needed. */
  readonly onIdle: () => void;
};

export function createBufferReleaser(idleDelayMs = IDLE_COLLECT_DELAY_MS): BufferReleaser {
  const names = new Set<string>();
  let uncollectedBytes = 0;
  let smallBytes = 0;
  let collections = 0;
  let isCollectionPending = false;
  let timer: NodeJS.Timeout | null = null;

  function runCollection(): void {
    if (timer !== null) clearTimeout(timer);
    timer = null;
    uncollectedBytes = 0;
    smallBytes = 0;
    collections += 1;
    names.clear();
    collectGarbage();
  }

  return {
    track(buffer) {
      const bytes = buffer.byteLength;
      if (bytes < LARGE_BUFFER_BYTES) return [];
      uncollectedBytes += bytes;
      return [{ buffer: new WeakRef(buffer), bytes, collections }];
    },
    free(buffers) {
      for (const each of buffers) {
        const buffer = each.buffer.deref();
        if (buffer !== undefined) freeBuffer(buffer);
        if (each.collections === collections) uncollectedBytes -= each.bytes;
      }
    },
    trackShared(name, bytes) {
      if (bytes < LARGE_BUFFER_BYTES || names.has(name)) return;
      names.add(name);
      uncollectedBytes += bytes;
    },
    trackSmall(bytes) {
      if (bytes < LARGE_BUFFER_BYTES) smallBytes += bytes;
    },
    onYield() {
      if (uncollectedBytes < COLLECT_THRESHOLD_BYTES) return;
      runCollection();
      isCollectionPending = true;
    },
    onIdle() {
      if (uncollectedBytes >= COLLECT_THRESHOLD_BYTES || isCollectionPending) runCollection();
      else if (uncollectedBytes > 0 || smallBytes >= LARGE_BUFFER_BYTES)
        timer ??= setTimeout(runCollection, idleDelayMs).unref();
      isCollectionPending = false;
    },
  };
}

let gc: (() => void) | null = null;

/** Runs a full garbage collection of the calling thread's heap. */
export function collectGarbage(): void {
  gc ??= exposeGc();
  gc();
}

/**
 * Returns V8's `gc` function, which exists only in contexts created under `--expose-gc`. The flag is process-wide, so
 * no thread may clear it.
 */
function exposeGc(): () => void {
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc") as () => void;
}
