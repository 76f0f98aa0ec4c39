/**
 * The wall clock and the monotonic clock of one simulated host.
 *
 * Both clocks share one oscillator, which may drift. The wall clock can also be stepped, and the monotonic clock
 * restarts at zero with each process.
 */
import type { MonoMs, Now, UnixMs } from "../../../kernel/core/model/ids.ts";
import { MILLISECOND, type Timeline } from "./timeline.ts";

/** The true wall-clock time at the start of every simulation. */
export const WALL_ZERO_MS = 1_700_000_000_000;
const TIMER_MS_MIN = 1; // A Node.js timer never fires sooner than this.

export type HostClock = {
  now(): Now;
  /** Resets the monotonic clock to zero and cancels the alarm, for a new process. */
  boot(): void;
  /** Steps the wall clock forwards or backwards. */
  stepWall(ms: number): void;
  /** Sets the drift of both clocks in parts per million. Positive is fast, and the value must be above -1,000,000. */
  setDrift(ppm: number): void;
  /** Returns how far the wall clock is ahead of the true time. */
  errorMs(): number;
  setAlarm(at: MonoMs, ring: () => void): void;
};

export function createHostClock(timeline: Timeline): HostClock {
  let since = 0;
  let base = 0; // local time in microseconds at the virtual time `since`
  let drift = 0;
  let bootAt = 0;
  let wallOffset = 0;
  let alarm: { at: number; ring: () => void } | null = null;
  let armedFor: number | null = null;

  function localMicros(time: number): number {
    const elapsed = time - since;
    return base + elapsed + Math.floor((elapsed * drift) / 1_000_000);
  }

  function monoAt(time: number): number {
    return Math.floor((localMicros(time) - bootAt) / MILLISECOND);
  }

  /** Returns the earliest virtual time at which the monotonic clock reads `mono`. */
  function dueAt(mono: number): number {
    const ahead = mono * MILLISECOND + bootAt - base;
    let time = since + Math.ceil((ahead * 1_000_000) / (1_000_000 + drift));
    while (monoAt(time) < mono) time += 1;
    return time;
  }

  function arm(): void {
    if (alarm === null || !Number.isFinite(alarm.at)) return;
    const soonest = timeline.now() + TIMER_MS_MIN * MILLISECOND;
    const due = Math.max(dueAt(alarm.at), soonest);
    // If the timer is already set for an earlier time, keep it: it re-arms itself if it fires before the alarm is due.
    if (armedFor !== null && armedFor <= due) return;
    armedFor = due;
    timeline.at(due, () => {
      if (armedFor !== due) return;
      armedFor = null;
      if (alarm === null) return;
      if (monoAt(due) < alarm.at) return arm();
      const { ring } = alarm;
      alarm = null;
      ring();
    });
  }

  return {
    now() {
      const time = timeline.now();
      const wall = WALL_ZERO_MS + wallOffset + Math.floor(localMicros(time) / MILLISECOND);
      return { mono: monoAt(time) as MonoMs, wall: wall as UnixMs };
    },
    boot() {
      bootAt = localMicros(timeline.now());
      alarm = null;
      armedFor = null;
    },
    stepWall(ms) {
      wallOffset += ms;
    },
    setDrift(ppm) {
      const time = timeline.now();
      base = localMicros(time);
      since = time;
      drift = ppm;
      armedFor = null;
      arm();
    },
    errorMs: () => wallOffset + Math.floor((localMicros(timeline.now()) - timeline.now()) / MILLISECOND),
    setAlarm(at, ring) {
      const isSame = alarm !== null && alarm.at === at && armedFor !== null;
      alarm = { at, ring };
      if (!isSame) arm();
    },
  };
}
