/** Follows the versions that a cluster serves at a path: decides when to poll, and which version is new. */
import type { ImageId } from "../../core/model/ids.ts";
import { READ_RESPONSE_TIMEOUT_MS } from "../read/reader.ts";
import { currentTime, sleep, type UpdateRoutine } from "../update/routine.ts";
import { isNewerServedVersion, type ServedVersion } from "./served-version.ts";
import { type Poller, pollVersion, type VersionPollResult } from "./version-poller.ts";

/** Minimum interval between polls. The interval grows in proportion to the server's response time. */
const POLL_INTERVAL_MS = 1_000;
const POLL_BACKOFF_FACTOR = 20;

/** A failure of the first poll, which is more likely a mistake of the user than a temporary outage. */
const START_ERRORS = {
  silent: "unreachable",
  refused: "may_not_read",
  not_configured: "nothing_there",
} as const;

/** The outcome of one poll, which is also the state for the next. */
export type WatchRound = {
  readonly result: VersionPollResult;
  /** The newest version so far. */
  readonly latest: ServedVersion | null;
  /** Present if the polled version must be reported. `old` is the image that it replaces. */
  readonly change?: { readonly old: ImageId | null };
};

/** Makes the first poll, and retries it after a timeout. With `onlyNew`, its version is not reported. */
export function* startWatch(
  poller: Poller,
  onlyNew: boolean,
): UpdateRoutine<WatchRound | (typeof START_ERRORS)[keyof typeof START_ERRORS]> {
  const deadline = (yield* currentTime()) + READ_RESPONSE_TIMEOUT_MS;
  let result = yield* pollVersion(poller);
  while (result.kind === "silent" && poller.hasTimedOut && (yield* currentTime()) < deadline)
    result = yield* pollVersion(poller);
  const { kind } = result;
  if (kind === "silent" || kind === "refused" || kind === "not_configured") return START_ERRORS[kind];
  const round = roundOf(result, null);
  return onlyNew ? { result, latest: round.latest } : round;
}

export function pollDelayMs(responseMs: number): number {
  return Math.max(POLL_INTERVAL_MS, responseMs * POLL_BACKOFF_FACTOR);
}

/**
 * Waits for the poll interval, and then polls again.
 *
 * @param reportsResigning if true, a later signature of the same image is a change. Another version may have come and gone between two polls.
 */
export function* continueWatch(
  poller: Poller,
  { latest }: WatchRound,
  reportsResigning = false,
): UpdateRoutine<WatchRound> {
  yield* sleep(pollDelayMs(poller.responseMs));
  const round = roundOf(yield* pollVersion(poller), latest);
  return reportsResigning && round.latest !== latest
    ? { ...round, change: { old: latest?.image ?? null } }
    : round;
}

function roundOf(result: VersionPollResult, latest: ServedVersion | null): WatchRound {
  if (result.kind !== "version") return { result, latest };
  const { version } = result;
  if (latest === null || isNewerServedVersion(version, latest))
    return { result, latest: version, change: { old: latest?.image ?? null } };
  // Only the same image can have a later signature here. A server that is behind must not lower the time.
  return { result, latest: version.signed > latest.signed ? version : latest };
}
