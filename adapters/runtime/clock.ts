/** The clock port: the operating system's monotonic and wall clocks, and a single alarm. */
import type { MonoMs, Now, UnixMs } from "../../kernel/core/model/ids.ts";
import type { Clock } from "./ports.ts";

/** The longest delay that Node's timers support; a longer one fires immediately. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/** After `close`, the clock sets no alarm, so that a late event cannot keep the process running. */
export type SystemClock = Clock & { close(): void };

/**
 * @param wall  returns milliseconds since the Unix epoch
 * @param alarm  whether a pending alarm keeps the process alive
 */
export function createClock(
  wall: () => number = Date.now,
  alarm: "referenced" | "unreferenced" = "referenced",
): SystemClock {
  let timer: NodeJS.Timeout | null = null;
  let timerAt = -1;
  let isClosed = false;
  let onAlarm: (() => void) | null = null;

  function cancel(): void {
    if (timer !== null) clearTimeout(timer);
    timer = null;
  }

  function arm(): void {
    const delayMs = Math.min(Math.max(timerAt - performance.now(), 0), TIMER_MS_MAX);
    timer = setTimeout(() => {
      // Node's timers use a coarser clock, by which they may be due up to a millisecond early.
      if (performance.now() < timerAt) return arm();
      timer = null;
      onAlarm?.();
    }, Math.ceil(delayMs));
    if (alarm === "unreferenced") timer.unref();
  }

  return {
    now: () => now(wall),
    setAlarm(at, callback) {
      if (isClosed) return;
      onAlarm = callback;
      if (timer !== null && timerAt === at) return; // Most events do not change the alarm time.
      cancel();
      timerAt = at;
      arm();
    },
    close() {
      isClosed = true;
      cancel();
    },
  };
}

export function now(wall: () => number = Date.now): Now {
  return { mono: Math.floor(performance.now()) as MonoMs, wall: wall() as UnixMs };
}
