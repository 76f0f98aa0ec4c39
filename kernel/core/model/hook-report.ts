/**
 * The results of a server's hooks for one version, which are sent as part of its receipt. A server without hooks sends
 * none.
 */
import {
  byHookEvent,
  type HookEventLabels,
  HOOK_EVENTS,
  type HookEvent,
  hookEventLabels,
} from "./hook-events.ts";

/** The outcome of each hook event, or null if the server has no hook for that event. */
export type HookReport = {
  readonly [Event in HookEvent]: HookEventLabels<Event>["succeeded" | "failed"] | null;
} & {
  /** How the failing hook ended, such as `exit code 1`. Empty if all hooks succeeded. */
  readonly how: string;
  /** The last lines of the failing hook's output. */
  readonly output: string;
};

export const EMPTY_HOOK_REPORT: HookReport = { ...byHookEvent(() => null), how: "", output: "" };

/** Returns the event whose hook failed, or null if all hooks succeeded. */
export function failedEvent(report: HookReport): HookEvent | null {
  return HOOK_EVENTS.find((event) => report[event] === hookEventLabels(event).failed) ?? null;
}

/** The result of running one hook command. */
export type HookOutcome = {
  /**
   * `refused` means a non-zero exit status. `failed` means that the command could not start or did not exit by itself.
   */
  readonly kind: "ok" | "refused" | "failed";
  readonly how: string;
  readonly output: string;
};

export const HOOK_SUCCESS: HookOutcome = { kind: "ok", how: "", output: "" };

/** Reason code: a version whose `after` hook failed has been replaced by another version. */
export const AFTER_FAILED = "after_failed";
/** Reason code for abandoning a version that the `check` hook rejected. */
export const CHECK_REFUSED = "check_refused";
/** Reason code for abandoning a version because the `check` hook modified its files. */
export const CHECK_CHANGED = "check_changed";
/** Reason code for abandoning a version because the `check` hook did not finish. This failure may be temporary. */
export const CHECK_FAILED = "check_failed";

/** Returns a hook's output without the random tags in the names of trees, so that equal outputs of servers compare equal. */
export function comparableOutputOf(output: string): string {
  return output.replace(/(\.[0-9a-f]{12}|\.tmp\.[^/\s]+)\.[0-9a-z]+/g, "$1");
}
