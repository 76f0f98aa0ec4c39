/**
 * Runs a storage thread's flushes on libuv's thread pool, so that they overlap and the thread can run other routines.
 *
 * Name resolution, compression and signature checks use the same pool, and must continue when a disk hangs. All storage
 * threads therefore share a number of slots. A thread that can get none flushes by itself. So does one whose recent flushes
 * were mostly faster than the hand-over to another thread.
 */
import {
  type Flush,
  type FlushQueue,
  finishFlush,
  queueBarrier,
  takeFlush,
} from "../../kernel/storage/io/flush-queue.ts";
import { flushNow } from "../../kernel/storage/io/interpreter.ts";
import type { FsFailure, Handle } from "../../kernel/storage/io/syscall-types.ts";
import type { RealFileSystem } from "./port/file-system.ts";

const FAST_FLUSH_MS = 0.4;
/** The weight of the latest flush in the moving share of fast ones. Six slow flushes outweigh any history. */
const LATEST_WEIGHT = 1 / 8;

export type FlushRunner = {
  /** Queues a barrier. Its flushes wait for `start`, so that the barriers of one round can share them. */
  add(handles: readonly Handle[], done: (failure: FsFailure | null) => void): void;
  start(): void;
};

/** @param freeSlots  one counter in memory that all storage threads share */
export function createFlushRunner(
  fs: Pick<RealFileSystem, "perform" | "flush">,
  freeSlots: Int32Array,
  nowMs: () => number = () => performance.now(),
): FlushRunner {
  const queue: FlushQueue = new Map();
  let running = 0;
  // Start by assuming a fast disk. On a busy machine, the hand-over itself would make every disk look slow.
  let fastShare = 1;

  function finish(flush: Flush, startedAt: number, failure: FsFailure | null): void {
    fastShare += (Number(nowMs() - startedAt < FAST_FLUSH_MS) - fastShare) * LATEST_WEIGHT;
    finishFlush(flush, failure);
  }

  function takeSlot(): boolean {
    if (Atomics.sub(freeSlots, 0, 1) > 0) return true;
    Atomics.add(freeSlots, 0, 1);
    return false;
  }

  function start(): void {
    while (queue.size > 0) {
      const isFast = fastShare > 1 / 2;
      const flushAsync = !isFast && fs.flush !== undefined && takeSlot() ? fs.flush : null;
      const flush = flushAsync !== null || isFast || running === 0 ? takeFlush(queue) : null;
      if (flush === null) return;
      const startedAt = nowMs();
      if (flushAsync === null) {
        finish(flush, startedAt, flushNow(fs, flush.handle));
        continue;
      }
      running += 1;
      flushAsync(flush.handle, (failure) => {
        running -= 1;
        Atomics.add(freeSlots, 0, 1);
        finish(flush, startedAt, failure);
        start();
      });
    }
  }

  return { add: (handles, done) => queueBarrier(queue, handles, done), start };
}
