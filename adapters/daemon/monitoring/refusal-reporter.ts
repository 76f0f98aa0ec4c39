/** Reports refused connections to the kernel. Reports are throttled, so that a flood costs it one event a second. */
import type { ConnectionRefusal, Event } from "../../../kernel/boundary/event.ts";

const REPORT_INTERVAL_MS = 1_000;

type RefusalEvent = Extract<Event, { kind: "conn_refused" }>;

export function createRefusalReporter(
  feed: (event: RefusalEvent) => void,
  mono: () => number,
): (limit: RefusalEvent["limit"], refusal: ConnectionRefusal) => void {
  let reportedAt = Number.NEGATIVE_INFINITY;
  return (limit, refusal) => {
    if (mono() - reportedAt < REPORT_INTERVAL_MS) return;
    reportedAt = mono();
    feed({ kind: "conn_refused", limit, ...refusal });
  };
}
