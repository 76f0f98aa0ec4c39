/**
 * The vocabulary of the reference model: output patterns, the period before the first fault, and deadlines.
 */
import type { ConnId } from "../../../kernel/core/model/ids.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { type ViolationCode, Violation } from "../violation.ts";
import { actionOfVerb, type Script, type UploadVerb, type Verb } from "../../scenarios/script/script.ts";

const WORKLOAD_VERBS: readonly Verb["kind"][] = ["upload", "change", "read", "look", "record", "run"];
const SETUP_VERBS: readonly Verb["kind"][] = ["disable", "secure"];

/**
 * Returns the time of the first line that is neither workload, initial setup nor `isTolerated`, or Infinity. Shrunk
 * constants count as a fault from the start, because they make the kernel waste work. So does an empty script,
 * because an experiment then sets up the links and uploads itself.
 */
export function firstFaultAt({ cluster, lines }: Script, isTolerated?: (action: Verb) => boolean): number {
  if (cluster.constants !== undefined || lines.length === 0) return 0;
  const faults = lines.filter(({ at, verb }) => {
    const action = actionOfVerb(verb);
    const isSetup = at === 0 && verb === action && SETUP_VERBS.includes(action.kind);
    return !isSetup && !WORKLOAD_VERBS.includes(action.kind) && isTolerated?.(action) !== true;
  });
  return Math.min(...faults.map(({ at }) => at));
}

/** Returns true if the configuration may delay this upload even without a fault, or close its connections. */
export function mayDelay({ cluster, lines }: Script, { canary, key }: UploadVerb): boolean {
  const isShutOut = key === "stranger" && lines.some(({ verb }) => verb.kind === "secure");
  const delay = cluster.hooks ?? cluster.clean ?? cluster.uploadRate ?? cluster.downloadRate ?? canary;
  return isShutOut || delay !== undefined;
}

export function between(min: number, max: number): (value: number) => boolean {
  return Object.assign((value: number) => value >= min && value <= max, {
    toString: () => `${min} to ${max}`,
  });
}

/**
 * Compares an output with a pattern, and describes the first difference. A function is a predicate, an object names
 * only the fields that matter, an array must have the same length, and `undefined` matches anything.
 */
export function mismatchOf(actual: unknown, pattern: unknown, field = ""): string | null {
  const isObject = (value: unknown): value is Record<string, unknown> =>
    typeof value === "object" && value !== null;
  if (
    pattern === undefined ||
    (typeof pattern === "function" ? pattern(actual) === true : pattern === actual)
  )
    return null;
  if (
    !isObject(actual) ||
    !isObject(pattern) ||
    (Array.isArray(pattern) && pattern.length !== actual["length"])
  )
    return `${field} is ${JSON.stringify(actual)}, expected ${typeof pattern === "function" ? String(pattern) : JSON.stringify(pattern)}`;
  for (const [name, inner] of Object.entries(pattern)) {
    const found = mismatchOf(actual[name], inner, field === "" ? name : `${field}.${name}`);
    if (found !== null) return found;
  }
  return null;
}

export function expectMatch(code: ViolationCode, subject: string, actual: unknown, pattern: unknown): void {
  const mismatch = mismatchOf(actual, pattern);
  if (mismatch !== null) throw new Violation(code, `${subject}: ${mismatch}`);
}

/** The model's observations of one server process. */
export type Observations = {
  /** The user keys that each open connection has proved. */
  readonly userKeys: Map<ConnId, readonly string[]>;
  /** The number of disk requests that have completed or reported progress. */
  diskProgress: number;
  /** The number of downloads started, plus the disk requests that have written their data. */
  downloadProgress: number;
  /** By path: the last download that the server started, and whether it has aborted it. */
  readonly downloads: Map<string, { readonly image: string; readonly timestamp: number; isAborted: boolean }>;
  /** For how many milliseconds each obligation has been open, by description. */
  openMs: ReadonlyMap<string, number>;
  polledAt: number;
};

export type Obligation = {
  readonly code: ViolationCode;
  /** The deadline, not counting the gossip round in which the server acts. */
  readonly withinMs: number;
  /** Describes the open obligations. A changed description restarts the deadline. */
  readonly open: (host: Host, observed: Observations) => readonly string[];
  /** Returns true if the server has met an obligation whose cause persists. Called only at the deadline. */
  readonly isMet?: (host: Host) => boolean;
};
