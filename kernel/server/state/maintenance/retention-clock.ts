/**
 * Decides whether the wall clock can be trusted to compute the ages of images. A clock that jumps ahead would make all
 * images look old, and `auto-clean` would remove all but the `keepMin` newest.
 *
 *   the clock jumps by more than a minute          removals pause for ten minutes
 *   at startup it is behind the previous run       removals pause until it has caught up
 *   at startup it is a month or more ahead         removals pause for ten minutes, since a wrong clock looks the same
 *   at startup the saved time is unreadable        removals pause for ten minutes
 *
 * While the clock is trusted, its reading is saved periodically, so that the next startup knows when the server last
 * ran.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { MonoMs, Now, UnixMs } from "../../../core/model/ids.ts";
import type { PreviousRunState } from "../../../storage/disk-results.ts";

export type RetentionClock = {
  /** The wall and monotonic clocks at the last check. They must advance at the same rate. */
  last: Now;
  pausedUntil: MonoMs;
  /**
   * The time at which the previous server process ended, if the wall clock is still earlier than that. Otherwise null.
   */
  behind: UnixMs | null;
  saveAt: MonoMs;
};

/** A wall-clock jump larger than this makes the ages of images untrustworthy. */
const CLOCK_JUMP_MAX_MS = 60_000;
/** How long removals pause after a clock jump, which gives the operator time to correct the clock. */
const PAUSE_MS = 600_000;
/**
 * If the server appears to have been down for longer than this, we cannot tell whether it really was or its clock is
 * wrong.
 */
const DOWNTIME_MAX_MS = 30 * 86_400_000;
const SAVE_INTERVAL_MS = 60_000;

export function createRetentionClock(now: Now): RetentionClock {
  return { last: now, pausedUntil: now.mono, behind: null, saveAt: now.mono };
}

/**
 * Compares the clock with the time that the previous run saved, and pauses removals if it looks wrong.
 *
 * @returns The problem to report, or null if the clock is plausible.
 */
export function checkClockAtStartup(
  state: RetentionClock,
  ranUntil: PreviousRunState["ranUntil"],
  now: Now,
): Problem | null {
  state.last = now;
  if (ranUntil === null) return null;
  if (ranUntil === "unknown") {
    state.pausedUntil = (now.mono + PAUSE_MS) as MonoMs;
    return problemOf("last_run_unknown", { pause_s: PAUSE_MS / 1000 });
  }
  if (now.wall < ranUntil - CLOCK_JUMP_MAX_MS) {
    state.behind = ranUntil;
    return clockBehindProblem(ranUntil, now);
  }
  if (now.wall <= ranUntil + DOWNTIME_MAX_MS) return null;
  state.pausedUntil = (now.mono + PAUSE_MS) as MonoMs;
  const seconds = Math.floor((now.wall - ranUntil) / 1000);
  return problemOf("last_run_long_ago", { seconds, pause_s: PAUSE_MS / 1000 });
}

export type ClockStatus =
  | { readonly kind: "steady" }
  /** Removals are still paused. `problem` is null to keep the previous one. */
  | { readonly kind: "paused"; readonly problem: Problem | null }
  /** The clock has just jumped, so earlier retention decisions are invalid. */
  | { readonly kind: "set"; readonly problem: Problem };

/** Checks the wall clock for jumps. Called before each retention pass. */
export function checkClock(state: RetentionClock, now: Now): ClockStatus {
  const jumpMs = clockJumpOf(state, now);
  state.last = now;
  if (state.behind !== null && now.wall >= state.behind) state.behind = null;
  if (Math.abs(jumpMs) > CLOCK_JUMP_MAX_MS) {
    state.pausedUntil = (now.mono + PAUSE_MS) as MonoMs;
    const seconds = Math.round(jumpMs / 1000);
    return { kind: "set", problem: problemOf("clock_jumped", { seconds, pause_s: PAUSE_MS / 1000 }) };
  }
  if (now.mono < state.pausedUntil) return { kind: "paused", problem: null };
  return state.behind === null
    ? { kind: "steady" }
    : { kind: "paused", problem: clockBehindProblem(state.behind, now) };
}

/**
 * Returns true if the time should be saved now, and schedules the next save. An untrusted clock reading is never saved.
 */
export function isTimeToSave(state: RetentionClock, now: Now): boolean {
  if (now.mono < state.saveAt || !isClockTrusted(state, now)) return false;
  state.saveAt = (now.mono + SAVE_INTERVAL_MS) as MonoMs;
  return true;
}

/**
 * Returns true if the wall clock is trusted. A time before 1970 is always wrong, and the file format cannot store it.
 */
export function isClockTrusted(state: RetentionClock, now: Now): boolean {
  return (
    now.wall >= 0 &&
    state.behind === null &&
    now.mono >= state.pausedUntil &&
    Math.abs(clockJumpOf(state, now)) <= CLOCK_JUMP_MAX_MS
  );
}

function clockJumpOf({ last }: RetentionClock, now: Now): number {
  return now.wall - last.wall - (now.mono - last.mono);
}

function clockBehindProblem(ranUntil: UnixMs, now: Now): Problem {
  const seconds = Math.ceil((ranUntil - now.wall) / 1000);
  return problemOf("clock_before_last_run", { seconds });
}
