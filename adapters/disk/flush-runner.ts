/**
 * Runs a storage thread's flushes on libuv's thread pool, so that they overlap and the thread can run other routines.
 *
 * Name resolution, compression and signature checks use the same pool, and must continue when a disk hangs. All storage
 * threads therefore share a number of slots. A thread that can get none flushes by itself.
 */
import {
  type FlushQueue,
  finishFlush,
  queueBarrier,
  takeFlush,
} from "../../kernel/storage/io/flush-queue.ts";
import { flushNow } from "../../kernel/storage/io/interpreter.ts";
import type { FsFailure, Handle } from "../../kernel/storage/io/syscall-types.ts";
import type { RealFileSystem } from "./port/file-system.ts";

export type FlushRunner = {
  /** Queues a barrier. Its flushes wait for `start`, so that the barriers of one round can share them. */
  add(handles: readonly Handle[], done: (failure: FsFailure | null) => void): void;
  start(): void;
};

/** @param freeSlots  one counter in memory that all storage threads share */
export function createFlushRunner(
  fs: Pick<RealFileSystem, "perform" | "flush">,
  freeSlots: Int32Array,
): FlushRunner {
  const queue: FlushQueue = new Map();
  let running = 0;

  function takeSlot(): boolean {
    if (Atomics.sub(freeSlots, 0, 1) > 0) return true;
    Atomics.add(freeSlots, 0, 1);
    return false;
  }

  function start(): void {
    while (queue.size > 0) {
      const flushAsync = fs.flush !== undefined && takeSlot() ? fs.flush : null;
      const flush = flushAsync !== null || running === 0 ? takeFlush(queue) : null;
      if (flush === null) return;
      if (flushAsync === null) {
        finishFlush(flush, flushNow(fs, flush.handle));
        continue;
      }
      running += 1;
      flushAsync(flush.handle, (failure) => {
        running -= 1;
        Atomics.add(freeSlots, 0, 1);
        finishFlush(flush, failure);
        start();
      });
    }
  }

  return { add: (handles, done) => queueBarrier(queue, handles, done), start };
}
