/**
 * Locates nondeterminism: finds the first event, and the field within it, at which two runs of the same script diverge.
 */
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import { runScript } from "../run.ts";
import { printTime } from "../../scenarios/script/print-time.ts";
import type { Script } from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest } from "../protocols/protocol-interface.ts";
import { type InspectableState, copyState } from "../../world/determinism/state-digest.ts";
import { type TraceStep, formatTraceStep } from "../../world/determinism/trace.ts";

/** Shuffle seed for the second run of a determinism check. Any positive number works. */
export const SHUFFLE_SEED = 1;

type RecordedStep = { readonly moment: TraceStep; readonly hash: number; readonly state: number };
type Divergence = { readonly at: number; readonly moment: TraceStep; readonly machineState: unknown };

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
  const first = recordSteps(script, cast, crypto);
  const { parting: divergence, steps } = findDivergence(first, script, cast, crypto);
  if (divergence === null) {
    const last = first[steps];
    return last === undefined
      ? null
      : `one run ends after ${steps} events:\n${formatIndentedEvent(last.moment)}`;
  }
  const { at, moment } = divergence;
  const before = first[at]?.moment;
  if (before === undefined) return `one run ends after ${at} events:\n${formatIndentedEvent(moment)}`;
  const eventDifference = findDifference(before, moment);
  const field =
    eventDifference === null
      ? findDifferingStateField(divergence, script, cast, crypto)
      : eventDifference.path.join(".");
  const where = `event ${moment.step} at ${printTime(moment.time)}`;
  return `the runs diverge at ${where}, in ${field}:\n${formatIndentedEvent(before)}\nand\n${formatIndentedEvent(moment)}`;
}

function recordSteps(script: Script, cast: ProtocolUnderTest, crypto: Crypto): readonly RecordedStep[] {
  const steps: RecordedStep[] = [];
  let state = 0;
  runScript(script, cast, {
    crypto,
    reader: {
      state: (digest) => void (state = digest()),
      moment: (moment, hash) => void steps.push({ moment, hash, state }),
    },
  });
  return steps;
}

/** Runs the script a second time, and records the first event that differs from the first run. */
function findDivergence(
  first: readonly RecordedStep[],
  script: Script,
  cast: ProtocolUnderTest,
  crypto: Crypto,
) {
  let divergence: Divergence | null = null;
  let steps = 0;
  let state = 0;
  let currentState: InspectableState | null = null;
  runScript(script, cast, {
    crypto,
    shuffle: SHUFFLE_SEED,
    reader: {
      state(digest, now) {
        [state, currentState] = [digest(), now];
      },
      moment(moment, hash) {
        const at = steps++;
        const other = first[at];
        if (divergence !== null || (other !== undefined && other.hash === hash && other.state === state))
          return;
        divergence = { at, moment, machineState: currentState === null ? null : copyState(currentState) };
      },
    },
  });
  return { parting: divergence as Divergence | null, steps };
}

/** Repeats the first run to capture its state at the divergence, and returns the name of the field that differs. */
function findDifferingStateField(
  { at, machineState }: Divergence,
  script: Script,
  cast: ProtocolUnderTest,
  crypto: Crypto,
): string {
  let steps = 0;
  let field = "earlier state that no event shows";
  let currentState: InspectableState | null = null;
  runScript(script, cast, {
    crypto,
    reader: {
      state: (_, now) => void (currentState = now),
      moment() {
        if (steps++ !== at || currentState === null) return;
        const found = findDifference(copyState(currentState), machineState);
        if (found === null) return;
        field = `${["state", ...found.path].join(".")} (${formatValue(found.left)} and ${formatValue(found.right)})`;
      },
    },
  });
  return field;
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
