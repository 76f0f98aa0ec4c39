/**
 * The events at which a server runs a command of its operator, in the order in which a version meets them. An event's name is its
 * option in `server.yaml`, its member in reports, and `CIRUELA_EVENT`; all of these follow from this table.
 * `docs/dev/architecture.md` says what else a new event needs.
 */
const EVENTS = {
  /** The command sees the complete tree of a version before that takes its name, and can refuse it. */
  check: { succeeded: "passed", failed: "refused", when: "before a version goes live" },
  /** The command runs once for each version that has taken its name. */
  after: { succeeded: "done", failed: "failed", when: "after a version goes live" },
} as const;

export type HookEvent = keyof typeof EVENTS;
export const HOOK_EVENTS = Object.keys(EVENTS) as readonly HookEvent[];

/** `succeeded`, `failed`: how a report calls the ends of the command. `when`: for `--check-config`. */
export type EventWords<Event extends HookEvent> = (typeof EVENTS)[Event];

export function wordsOfEvent<Event extends HookEvent>(event: Event): EventWords<Event> {
  return EVENTS[event];
}

export type ByEvent<T> = { readonly [Event in HookEvent]: T };

export function byEvent<T>(valueOf: (event: HookEvent) => T): ByEvent<T> {
  return Object.fromEntries(HOOK_EVENTS.map((event) => [event, valueOf(event)])) as ByEvent<T>;
}
