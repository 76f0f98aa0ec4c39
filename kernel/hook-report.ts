/** What the hooks of a server have said of a version: a part of its receipt. A server without hooks has none. */
import { byEvent, type EventWords, HOOK_EVENTS, type HookEvent, wordsOfEvent } from "./hook-events.ts";

/** An event has null where the server has no such hook. */
export type HookReport = {
  readonly [Event in HookEvent]: EventWords<Event>["succeeded" | "failed"] | null;
} & {
  /** How the one ended that did not succeed, such as `exit code 1`; empty when all did. */
  readonly how: string;
  /** The last lines that it printed. */
  readonly output: string;
};

export const NO_REPORT: HookReport = { ...byEvent(() => null), how: "", output: "" };

/** The event whose command did not succeed; null when all did. */
export function failedEvent(report: HookReport): HookEvent | null {
  return HOOK_EVENTS.find((event) => report[event] === wordsOfEvent(event).failed) ?? null;
}

/** How a command ended. */
export type HookEnd = {
  /** `refused`: it ended with another exit code than 0. `failed`: it did not end by itself, or could not begin. */
  readonly kind: "ok" | "refused" | "failed";
  readonly how: string;
  readonly output: string;
};

/** Another version has taken the place of one whose command `after` had failed. */
export const AFTER_FAILED = "after_failed";
/** What a server gives up a version with that its check has refused. */
export const CHECK_REFUSED = "check_refused";
/** The same where the check has written into the version. */
export const CHECK_CHANGED = "check_changed";
/** The same where the check has not come to its end: that may pass. */
export const CHECK_FAILED = "check_failed";
