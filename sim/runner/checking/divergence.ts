/**
 * Locates nondeterminism: finds the first event, and the field within it, at which two runs of the same script diverge.
 */
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import { runScript } from "../run.ts";
import { printTime } from "../../scenarios/script/print-time.ts";
import type { Script } from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest } from "../protocols/protocol-interface.ts";
import { type InspectableState, copyState } from "../../world/determinism/state-digest.ts";
import { type TraceStep, formatTraceStep, type TraceListener } from "../../world/determinism/trace.ts";
import type { RunOptions } from "../run-options.ts";

/** Shuffle seed for the second run of a determinism check. Any positive number works. */
export const SHUFFLE_SEED = 1;

type RecordedStep = { readonly moment: TraceStep; readonly hash: number; readonly state: number };

/**
 * Runs the script twice, and compares each event, its effects and the resulting state. The second run creates and lists
 * the servers in a different order, which must not change the behaviour.
 *
 * @returns a description of the first divergence, or null if the runs are identical
 */
export function describeFirstDivergence(
  script: Script,
  cast: ProtocolUnderTest,
  crypto: Crypto,
): string | null {
  /** Runs the script, and records its steps. With `copyAt`, it copies the state at that step, and hashes none. */
  function record(order: Pick<RunOptions, "shuffle">, copyAt = -1): { steps: RecordedStep[]; copy: unknown } {
    const run = { steps: [] as RecordedStep[], copy: null as unknown };
    let [state, current] = [0, null as InspectableState | null];
    const reader: TraceListener = {
      state: (digest, now) => void ([state, current] = [copyAt < 0 ? digest() : 0, now]),
      moment(moment, hash) {
        if (run.steps.length === copyAt && current !== null) run.copy = copyState(current);
        run.steps.push({ moment, hash, state });
      },
    };
    runScript(script, cast, { crypto, reader, ...order });
    return run;
  }
  const shuffled = { shuffle: SHUFFLE_SEED };
  const [first, second] = [record({}).steps, record(shuffled).steps];
  const differs = second.findIndex(
    ({ hash, state }, at) => first[at]?.hash !== hash || first[at].state !== state,
  );
  const at = differs < 0 ? second.length : differs;
  const [before, moment] = [first[at]?.moment, second[at]?.moment];
  if (before === undefined || moment === undefined) {
    const last = before ?? moment;
    return last === undefined ? null : `one run ends after ${at} events:\n${formatIndentedEvent(last)}`;
  }
  const field =
    findDifference(before, moment)?.path.join(".") ??
    describeStateDifference(record({}, at).copy, record(shuffled, at).copy);
  const where = `event ${moment.step} at ${printTime(moment.time)}`;
  return `the runs diverge at ${where}, in ${field}:\n${formatIndentedEvent(before)}\nand\n${formatIndentedEvent(moment)}`;
}

function describeStateDifference(first: unknown, second: unknown): string {
  const found = findDifference(first, second);
  if (found === null) return "earlier state that no event shows";
  return `${["state", ...found.path].join(".")} (${formatValue(found.left)} and ${formatValue(found.right)})`;
}

function formatValue(value: unknown): string {
  return JSON.stringify(value) ?? "nothing";
}

function formatIndentedEvent(moment: TraceStep): string {
  return formatTraceStep(moment).replace(/^/gm, "  ");
}

export type ValueDifference = {
  readonly path: readonly string[];
  /** The two differing values found at `path`. */
  readonly left: unknown;
  readonly right: unknown;
};

/** Returns the first difference between two values, or null if they are deeply equal. */
export function findDifference(left: unknown, right: unknown): ValueDifference | null {
  if (Object.is(left, right)) return null;
  if (typeof left !== "object" || typeof right !== "object" || left === null || right === null) {
    return { path: [], left, right };
  }
  const [mine, theirs] = [entriesOf(left), entriesOf(right)];
  for (let at = 0; at < Math.max(mine.length, theirs.length); at++) {
    const [a, b] = [mine[at], theirs[at]];
    const name = a?.[0] ?? b?.[0] ?? "";
    if (a === undefined || b === undefined || a[0] !== b[0]) {
      return {
        path: [name],
        left: a?.[0] === name ? a[1] : undefined,
        right: b?.[0] === name ? b[1] : undefined,
      };
    }
    if (IGNORED_FIELDS.includes(name)) continue;
    const inner = findDifference(a[1], b[1]);
    if (inner !== null) return { ...inner, path: [name, ...inner.path] };
  }
  return null;
}

const IGNORED_FIELDS = ["cause", "id"]; // event IDs are bookkeeping, not behaviour

function entriesOf(value: object): readonly (readonly [name: string, value: unknown])[] {
  if (value instanceof Map) return Array.from(value.entries(), ([key, each]) => [String(key), each]);
  if (value instanceof Set) return Array.from(value, (each, at) => [String(at), each]);
  return Object.entries(value);
}
