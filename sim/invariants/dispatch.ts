/**
 * Event dispatch for the black-box and the white-box checkers. A checker is an object with optional handlers, and an
 * event goes to the handlers of one name. The first `Violation` ends the run, so the order of the checkers determines
 * which violation a seed reports.
 */
import type { TraceFields } from "../../kernel/boundary/log-events.ts";

/** Returns a function that calls the named handler of every checker that has one, in order and without `this`. */
export function combineHandlers<Handlers, Name extends keyof Handlers>(
  checkers: readonly Handlers[],
  name: Name,
): NonNullable<Handlers[Name]> {
  const handlers = checkers.flatMap((checker) => checker[name] ?? []) as ((...args: unknown[]) => void)[];
  return ((...args: unknown[]) => {
    for (const handler of handlers) handler(...args);
  }) as NonNullable<Handlers[Name]>;
}

/** A trace event. `path`, `image` and `reason` are copied from `fields`, and are empty if it does not have them. */
export type LoggedTraceEvent = {
  readonly mark: string;
  readonly fields: TraceFields;
  readonly path: string;
  readonly image: string;
  readonly reason: string;
};

export function parseTraceEvent(mark: string, fields: TraceFields): LoggedTraceEvent {
  const fieldOf = (name: string): string => String(fields[name] ?? "");
  return { mark, fields, path: fieldOf("path"), image: fieldOf("image"), reason: fieldOf("reason") };
}
