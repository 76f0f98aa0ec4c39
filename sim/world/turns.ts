/**
 * Delivers a host's input either immediately or in batches at a fixed tick, like a busy server that polls once a
 * millisecond.
 *
 * Batching speeds up large simulations, because a host's state stays in the real CPU's cache from one event to the
 * next. If a thousand servers take turns to handle one event each, every event misses the cache.
 */
import type { Timeline } from "./timeline.ts";

export type Turns = {
  /** Returns the time at which input that arrives at `time` is handled. */
  handledAt(time: number): number;
  /** Schedules the handling of input that arrives at `time`. */
  at(time: number, run: () => void): void;
  /** Calls `Timeline.proceed` for a thread of this host, which may run ahead by up to one tick. */
  proceed(time: number): boolean;
};

type Coming = { readonly run: () => void; readonly cause: number };

/**
 * Creates the input scheduler of one host.
 *
 * @param length the tick in microseconds, or 0 to handle input as soon as it arrives
 */
export function createTurns(timeline: Timeline, length: number): Turns {
  if (length === 0) return atOnce(timeline);
  const coming = new Map<number, Coming[]>();

  const takenAt = (time: number): number => Math.ceil(time / length) * length;

  function take(time: number): void {
    const all = coming.get(time) ?? [];
    coming.delete(time);
    for (const { run, cause } of all) {
      timeline.setCause(cause);
      run();
    }
  }

  return {
    handledAt: takenAt,
    at(time, run) {
      const due = takenAt(time);
      const each = { run, cause: timeline.cause() };
      const known = coming.get(due);
      if (known !== undefined) {
        known.push(each);
        return;
      }
      coming.set(due, [each]);
      timeline.at(due, () => take(due));
    },
    proceed: (time) => timeline.proceed(time, length),
  };
}

function atOnce(timeline: Timeline): Turns {
  return {
    handledAt: (time) => time,
    at: (time, run) => timeline.at(time, run),
    proceed: (time) => timeline.proceed(time, 0),
  };
}
