/**
 * Delivers a host's input either immediately or in batches at a fixed tick, like a busy server that polls once a
 * millisecond.
 *
 * Batching speeds up large simulations, because a host's state stays in the real CPU's cache from one event to the
 * next. If a thousand servers take turns to handle one event each, every event misses the cache.
 */
import type { Timeline } from "./timeline.ts";

export type InputBatcher = {
  /** Returns the time at which input that arrives at `time` is handled. */
  handledAt(time: number): number;
  /** Schedules the handling of input that arrives at `time`. */
  at(time: number, run: () => void): void;
  /**
   * Calls `Timeline.proceed` for a simulated thread of this host. The thread may run ahead of the other hosts by up to
   * one polling interval.
   */
  proceed(time: number): boolean;
};

type QueuedInput = { readonly run: () => void; readonly cause: number };

/**
 * Creates the input scheduler of one host.
 *
 * @param tickMicros the tick in microseconds, or 0 to handle input as soon as it arrives
 */
export function createInputBatcher(timeline: Timeline, tickMicros: number): InputBatcher {
  const proceed = (time: number): boolean => timeline.proceed(time, tickMicros);
  if (tickMicros === 0)
    return { handledAt: (time) => time, at: (time, run) => timeline.at(time, run), proceed };
  const batches = new Map<number, QueuedInput[]>();

  const handledAt = (time: number): number => Math.ceil(time / tickMicros) * tickMicros;

  function runBatch(time: number): void {
    const all = batches.get(time) ?? [];
    batches.delete(time);
    for (const { run, cause } of all) {
      timeline.setCause(cause);
      run();
    }
  }

  return {
    handledAt,
    at(time, run) {
      const due = handledAt(time);
      const batch = batches.get(due) ?? [];
      if (batch.push({ run, cause: timeline.cause() }) > 1) return;
      batches.set(due, batch);
      timeline.at(due, () => runBatch(due));
    },
    proceed,
  };
}
