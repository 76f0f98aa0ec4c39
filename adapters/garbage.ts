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
import { free } from "./net/own-frame.ts";

const LOOK_BYTES = 24 * 1024 * 1024;
/** Buffers below this size are left to V8's normal garbage collection. */
const LARGE_BYTES = 1024 * 1024;
/**
 * Delay before an idle thread collects less than `LOOK_BYTES` of garbage. It lets consecutive updates share one
 * collection.
 */
const KEPT_MS = 8_000;

/** A tracked buffer. `collections` is the number of collections that the thread had run when the buffer was allocated. */
export type Tracked = {
  readonly buffer: WeakRef<ArrayBuffer>;
  readonly bytes: number;
  readonly collections: number;
};

export type Garbage = {
  /** Starts tracking a buffer that a storage routine has allocated. Returns an empty list for a small buffer. */
  readonly track: (buffer: ArrayBuffer) => readonly Tracked[];
  /** Frees the buffers of a finished routine, except those that were transferred to another thread. */
  readonly free: (spent: readonly Tracked[]) => void;
  /** Accounts for shared memory that this thread references. Each name is counted once per collection. */
  readonly trackShared: (name: string, bytes: number) => void;
  /**
   * Call when a routine yields. Collects if enough has accumulated, since the routine may have dropped its input while
   * it still holds the parsed result.
   */
  readonly onYield: () => void;
  /** Call when no storage routine is running. Runs or schedules a collection if one is needed. */
  readonly onIdle: () => void;
};

export function createGarbage(keptMs = KEPT_MS): Garbage {
  const names = new Set<string>();
  let unseen = 0;
  let looks = 0;
  let isLookOwed = false;
  let timer: NodeJS.Timeout | null = null;
  let collect: (() => void) | null = null;

  function look(): void {
    if (timer !== null) clearTimeout(timer);
    timer = null;
    unseen = 0;
    looks += 1;
    names.clear();
    collect ??= collector();
    collect();
  }

  return {
    track(buffer) {
      const bytes = buffer.byteLength;
      if (bytes < LARGE_BYTES) return [];
      unseen += bytes;
      return [{ buffer: new WeakRef(buffer), bytes, collections: looks }];
    },
    free(spent) {
      for (const each of spent) {
        const buffer = each.buffer.deref();
        if (buffer !== undefined && buffer.byteLength > 0) free(buffer);
        if (each.collections === looks) unseen -= each.bytes;
      }
    },
    trackShared(name, bytes) {
      if (bytes < LARGE_BYTES || names.has(name)) return;
      names.add(name);
      unseen += bytes;
    },
    onYield() {
      if (unseen < LOOK_BYTES) return;
      look();
      isLookOwed = true;
    },
    onIdle() {
      if (unseen >= LOOK_BYTES || isLookOwed) look();
      else if (unseen > 0) timer ??= setTimeout(look, keptMs).unref();
      isLookOwed = false;
    },
  };
}

/**
 * Returns V8's `gc` function, which exists only in contexts created under `--expose-gc`. The flag is process-wide, so
 * no thread may clear it.
 */
function collector(): () => void {
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc") as () => void;
}
