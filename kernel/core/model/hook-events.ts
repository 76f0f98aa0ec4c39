/** The events at which a server runs a hook, that is, a command configured by its operator. */

/**
 * The hook events, in the order in which they occur for a version. An event's name is also its option in `server.yaml`,
 * its field in reports and the value of `CIRUELA_EVENT`, which all derive from this table. `CONTRIBUTING.md`
 * lists what else a new event needs.
 */
const EVENTS = {
  /** The `check` hook runs on the complete tree before it is committed, and can reject the version. */
  check: { succeeded: "passed", failed: "refused", when: "before a version goes live" },
  /** The `after` hook runs once for each version, after it has been committed. */
  after: { succeeded: "done", failed: "failed", when: "after a version goes live" },
} as const;

export type HookEvent = keyof typeof EVENTS;
export const HOOK_EVENTS = Object.keys(EVENTS) as readonly HookEvent[];

/**
 * The text labels of a hook event. `succeeded` and `failed` are the names of its outcomes in reports, and `when` is the
 * description that `--check-config` prints.
 */
export type HookEventLabels<Event extends HookEvent> = (typeof EVENTS)[Event];

export function hookEventLabels<Event extends HookEvent>(event: Event): HookEventLabels<Event> {
  return EVENTS[event];
}

export type ByHookEvent<T> = { readonly [Event in HookEvent]: T };

export function byHookEvent<T>(valueOf: (event: HookEvent) => T): ByHookEvent<T> {
  return Object.fromEntries(HOOK_EVENTS.map((event) => [event, valueOf(event)])) as ByHookEvent<T>;
}
