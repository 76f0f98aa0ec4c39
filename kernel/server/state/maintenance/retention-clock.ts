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
 * @returns A message for the operator, or null if the clock is plausible.
 */
export function checkClockAtStartup(
  state: RetentionClock,
  ranUntil: PreviousRunState["ranUntil"],
  now: Now,
): string | null {
  state.last = now;
  if (ranUntil === null) return null;
  if (ranUntil === "unknown") {
    state.pausedUntil = (now.mono + PAUSE_MS) as MonoMs;
    return `cannot read the time of the last run: auto-clean is paused for ${PAUSE_MS / 60_000} minutes; check the clock`;
  }
  if (now.wall < ranUntil - CLOCK_JUMP_MAX_MS) {
    state.behind = ranUntil;
    return clockBehindMessage(ranUntil, now);
  }
  if (now.wall <= ranUntil + DOWNTIME_MAX_MS) return null;
  state.pausedUntil = (now.mono + PAUSE_MS) as MonoMs;
  const days = Math.floor((now.wall - ranUntil) / 86_400_000);
  return `this server last ran ${days} days ago: auto-clean is paused for ${PAUSE_MS / 60_000} minutes; check the clock`;
}

export type ClockStatus =
  | { readonly kind: "steady" }
  /** Removals are still paused. `what` is the problem message, or null to keep the previous message. */
  | { readonly kind: "paused"; readonly what: string | null }
  /** The clock has just jumped, so earlier retention decisions are invalid. */
  | { readonly kind: "set"; readonly what: string };

/** Checks the wall clock for jumps. Called before each retention pass. */
export function checkClock(state: RetentionClock, now: Now): ClockStatus {
  const jumpMs = clockJumpOf(state, now);
  state.last = now;
  if (state.behind !== null && now.wall >= state.behind) state.behind = null;
  if (Math.abs(jumpMs) > CLOCK_JUMP_MAX_MS) {
    state.pausedUntil = (now.mono + PAUSE_MS) as MonoMs;
    const seconds = Math.round(jumpMs / 1000);
    const what = `the clock jumped by ${seconds} s: auto-clean is paused for ${PAUSE_MS / 60_000} minutes; check the clock`;
    return { kind: "set", what };
  }
  if (now.mono < state.pausedUntil) return { kind: "paused", what: null };
  return state.behind === null
    ? { kind: "steady" }
    : { kind: "paused", what: clockBehindMessage(state.behind, now) };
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

function clockBehindMessage(ranUntil: UnixMs, now: Now): string {
  const seconds = Math.ceil((ranUntil - now.wall) / 1000);
  return `the clock is ${seconds} s behind this server's last run: auto-clean is paused until the clock catches up; correct the clock or, if it is right, stop the server, delete the file "time" from its database directory and start it again`;
}
