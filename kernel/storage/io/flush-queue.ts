/**
 * Schedules the flushes of barriers, which run concurrently and outside of the storage threads.
 *
 *   waiting --takeFlush--> running --finishFlush--> the barrier completes with its last flush
 *
 * Barriers share the flush of a handle only while it is waiting, so that it starts after the writes of all of them. A
 * flush that is already running may have missed a write. A barrier outlasts a failed flush until its other flushes have
 * ended, because its routine then closes their handles.
 */
import type { FsFailure, Handle } from "./syscall-types.ts";

/** Maximum number of concurrent flushes of a server. A conditional change needs up to five at once. */
export const CONCURRENT_FLUSHES_MAX = 12;

type PendingBarrier = {
  remaining: number;
  failure: FsFailure | null;
  readonly done: (failure: FsFailure | null) => void;
};
export type Flush = { readonly handle: Handle; readonly barriers: PendingBarrier[] };
/** The flushes that have not started, oldest first. */
export type FlushQueue = Map<Handle, Flush>;

/** Queues a flush of each handle, of which there is at least one. `done` receives the first failure, or null. */
export function queueBarrier(
  queue: FlushQueue,
  handles: readonly Handle[],
  done: PendingBarrier["done"],
): void {
  const barrier: PendingBarrier = { remaining: handles.length, failure: null, done };
  for (const handle of handles) {
    const shared = queue.get(handle);
    if (shared === undefined) queue.set(handle, { handle, barriers: [barrier] });
    else shared.barriers.push(barrier);
  }
}

/** Returns the oldest waiting flush, which the caller must start, or null if there is none. */
export function takeFlush(queue: FlushQueue): Flush | null {
  const [flush = null] = queue.values();
  if (flush !== null) queue.delete(flush.handle);
  return flush;
}

/** Reports the result of a flush to every barrier that shares it. */
export function finishFlush({ barriers }: Flush, failure: FsFailure | null): void {
  for (const barrier of barriers) {
    barrier.failure ??= failure;
    if (--barrier.remaining === 0) barrier.done(barrier.failure);
  }
}
