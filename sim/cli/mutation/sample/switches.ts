/** The run-time switches of sampled mutants. Instrumented code calls `choose` and `isActive` by name. */

/**
 * For each mutant that a run reached, how often it changed a value or the control flow, or would have if it had been
 * active. A run with a count of zero is the same with and without the mutant.
 */
export type Hits = Readonly<Record<number, number>>;

/** The environment variable that lists the mutants that are active from the start of a process. */
export const ACTIVE_VARIABLE = "CIRUELA_ACTIVE_MUTANTS";

type SwitchState = { active: ReadonlySet<number>; hits: Record<number, number> };

// The state is global, because Vitest may load this module several times in one process.
const state = ((globalThis as { mutantSwitches?: SwitchState }).mutantSwitches ??= {
  active: new Set(JSON.parse(process.env[ACTIVE_VARIABLE] ?? "[]") as number[]),
  hits: {},
});

type Expression = (a: unknown, b: unknown) => unknown;

/** Evaluates the original and the mutated form of an expression, and returns the value of the active one. */
export function choose(
  id: number,
  original: Expression,
  mutated: Expression,
  a: unknown,
  b: unknown,
): unknown {
  const [value, mutatedValue] = [original(a, b), mutated(a, b)];
  state.hits[id] = (state.hits[id] ?? 0) + (value === mutatedValue ? 0 : 1);
  return state.active.has(id) ? mutatedValue : value;
}

/** The switch of a mutated statement. */
export function isActive(id: number): boolean {
  state.hits[id] = (state.hits[id] ?? 0) + 1;
  return state.active.has(id);
}

export function activate(ids: readonly number[]): void {
  state.active = new Set(ids);
}

/** Returns the hits since the previous call. */
export function takeHits(): Hits {
  const { hits } = state;
  state.hits = {};
  return hits;
}
