/**
 * A timeout that does not count the time for which this process was paused.
 *
 * Node runs due timers before it polls sockets, so after a pause (SIGSTOP, swapping, a long computation) a plain timer wins over a
 * response that has already arrived. This timeout advances in short steps, and repeats a step that fires late.
 */

const STEP_MS = 250;
/**
 * The timeout runs as a series of short timers. If one fires more than this late, we assume that the process was paused
 * and repeat it.
 */
const LATE_MS = 100;
/**
 * Maximum number of late timers to repeat, so that the timeout still expires in a process whose timers are always late.
 */
const REPEATS_MAX = 8;

/** Calls `expired` after `ms` of running time. Returns a function that cancels the timeout. */
export function startTimeout(ms: number, expired: () => void): () => void {
  let remainingMs = ms;
  let repeats = 0;
  let timer: NodeJS.Timeout;

  function step(): void {
    const stepMs = Math.min(STEP_MS, remainingMs);
    const dueAt = performance.now() + stepMs;
    timer = setTimeout(() => {
      if (performance.now() - dueAt > LATE_MS && repeats < REPEATS_MAX) repeats += 1;
      else remainingMs -= stepMs;
      if (remainingMs > 0) step();
      else expired();
    }, stepMs);
  }

  step();
  return () => clearTimeout(timer);
}
