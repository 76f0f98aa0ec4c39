/**
 * Virtual time and its event loop. Time is in whole microseconds since the start of the run, and jumps from one
 * scheduled callback to the next.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import type { Brand } from "../../../kernel/core/base/brand.ts";
import { createEventHeap } from "./event-heap.ts";
import { withDeterminismGuard } from "./determinism-guard.ts";

export type Micros = Brand<number, "Micros">;

export const MILLISECOND = 1_000;
export const SECOND = 1_000_000;

export type Timeline = {
  now(): Micros;
  at(time: number, run: () => void): void;
  /** Schedules a callback after `delay`, which must be a whole number of microseconds. */
  after(delay: number, run: () => void): void;
  /** Runs all callbacks that are due up to and including `until`, then advances the clock to that time. */
  runUntil(until: number): void;
  /** Runs the next callback if it is due by `until`. Returns false if there is none. */
  step(until: number): boolean;
  /**
   * Advances the clock to `time` within the current callback, and returns true, if nothing else is due by then. This
   * avoids scheduling each of many small steps, and does not change their order.
   *
   * With a positive `ahead`, the callback may overtake other entries until that many microseconds after its start,
   * unless it has just scheduled something itself.
   */
  proceed(time: number, ahead: number): boolean;
  /** Returns the number of callbacks that have run so far. */
  count(): number;
  /**
   * Returns the trace ID of the event or fault that is being handled. Newly scheduled callbacks inherit it as their
   * cause.
   */
  cause(): number;
  setCause(cause: number): void;
};

export function createTimeline(): Timeline {
  const heap = createEventHeap();
  let now = 0;
  let limit = 0;
  let count = 0;
  let cause = 0;
  let scheduledCount = 0;
  let scheduledCountSeen = 0;

  function step(until: number): boolean {
    if (heap.nextTime() > until || !heap.pop()) return false;
    limit = until;
    now = heap.time();
    count += 1;
    cause = heap.cause();
    heap.run();
    cause = 0;
    return true;
  }

  function at(time: number, run: () => void): void {
    assert(Number.isInteger(time), "virtual time is a whole number of microseconds");
    assert(time >= now, "a callback is never scheduled in the past");
    heap.push(time, run, cause);
    scheduledCount += 1;
  }

  return {
    now: () => now as Micros,
    at,
    after: (delay, run) => at(now + delay, run),
    step: (until) => withDeterminismGuard(() => step(until)),
    runUntil(until) {
      withDeterminismGuard(() => {
        while (step(until));
      });
      if (now < until) now = until;
    },
    proceed(time, ahead) {
      const hasScheduled = scheduledCount !== scheduledCountSeen;
      scheduledCountSeen = scheduledCount;
      if (time > limit) return false;
      if (time >= heap.nextTime() && (hasScheduled || time > heap.time() + ahead)) return false;
      now = time;
      return true;
    },
    count: () => count,
    cause: () => cause,
    setCause(next) {
      cause = next;
    },
  };
}
