/**
 * Runs one script and reports the result. On request, it runs the script twice to check determinism, and shrinks it if
 * it violates an invariant.
 *
 * The report is plain data, because it is sent between processes. Many of its field names also appear in result files.
 */
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import { countOccurrences } from "./counters.ts";
import { describeFirstDivergence, SHUFFLE_SEED } from "./divergence.ts";
import { type RunFailure, type RunOutcome, runScript } from "../run.ts";
import type { ProtocolUnderTest } from "../protocols/protocol-interface.ts";
import type { CoverageCounts } from "../faults/fault-coverage.ts";
import { printScript, type Script } from "../../scenarios/script/script.ts";
import type { RunOptions } from "../run-options.ts";
import { isSameViolation } from "./same-violation.ts";
import { shrinkScript } from "./shrink.ts";
import { formatTraceStep, type TraceListener, type TraceStep } from "../../world/determinism/trace.ts";
import type { RunRecording } from "../../reports/recording/run-recording.ts";

export type RunReport = Omit<RunOutcome, "excused" | "failure" | "servers" | "sights" | "world"> & {
  /** Number of paths exempt from the convergence check because faults made their newest version unavailable. */
  readonly excused: number;
  /** Number of paths that were exempt from the convergence check, by reason. */
  readonly excuses: CoverageCounts;
  /** Number of occurrences of each trace event, and of each rare situation that the simulator observed. */
  readonly marks: Readonly<Record<string, number>>;
  /** Simulated microseconds, summed over all servers. */
  readonly serverTime: number;
  readonly script: string;
  /** Present only if a custom protocol (`--cast`) was tested. */
  readonly own?: CustomProtocolChecks;
  /** Datagram and byte counts, present only if `CheckOptions.sent` was set. */
  readonly sent?: SentTotals;
  /** Hash of the events before the simulated time given in `CheckOptions.past`. */
  readonly past?: string;
  readonly story?: readonly string[];
  readonly recording?: RunRecording;
  /** The invariant violation or nondeterminism that was found, or null if the run passed. */
  readonly defect: CheckFailure | null;
};

/**
 * Describes how a custom protocol (`--cast`) was checked. `promises` lists the names of the invariants that it exports.
 */
export type CustomProtocolChecks = { readonly promises: readonly string[]; readonly hasUploads: boolean };

/** Number of datagrams sent, and total bytes of datagrams and frames, including those that were lost. */
export type SentTotals = { readonly datagrams: number; readonly bytes: number };

export type CheckFailure =
  | {
      readonly kind: "violation";
      readonly failure: RunFailure;
      /** The last events before the violation, formatted for display. */
      readonly events: readonly string[];
      /** A smaller script with the same violation, or null if none was found. */
      readonly shrunk: string | null;
    }
  /**
   * `again` is the digest of the second run. `where` describes the first differing event, if the difference is
   * reproducible.
   */
  | { readonly kind: "nondeterminism"; readonly again: string; readonly where: string | null };

/** The number of runs spent on shrinking so far, and the lines of the original and of the smallest failing script. */
export type ShrinkProgress = { readonly runs: number; readonly from: number; readonly to: number };

export type CheckOptions = {
  readonly crypto: Crypto;
  /** Runs the script twice, and compares the effects and the states of the two runs. */
  readonly twice: boolean;
  /** Set to false to skip hashing the trace, which saves a sixth of the time. Ignored if `twice` is set. */
  readonly hashed?: boolean;
  /** Set to false to report the failure of an unhashed run without its digest and its last events, which saves a run. */
  readonly detailed?: boolean;
  /** Maximum number of runs to spend on shrinking a failing script. */
  readonly shrinkRunsMax: number;
  /** Called when the script has run once. Any later run repeats or reduces it. */
  readonly onFirstRunEnd?: () => void;
  /** Called after each run that is spent on shrinking. */
  readonly onShrinkRun?: (progress: ShrinkProgress) => void;
  /** Receives the events and faults of the first run. It needs `hashed`, and excludes `sent`. */
  readonly observer?: Pick<RunOptions, "reader" | "onNetworkFault">;
  readonly sent?: boolean;
  /** If set, the report includes a hash of all events before this simulated time, in microseconds. */
  readonly past?: number;
};

function customProtocolChecksOf({ own, speaks }: ProtocolUnderTest): Pick<RunReport, "own"> {
  if (own === undefined || speaks) return {};
  const promises = (["check", "atEnd"] as const).filter((name) => own[name] !== undefined);
  return { own: { promises, hasUploads: own.hasUploads } };
}

const EVENTS_SHOWN = 12;

export function checkScript(script: Script, cast: ProtocolUnderTest, options: CheckOptions): RunReport {
  const { crypto, twice, shrinkRunsMax, hashed = true, detailed = true } = options;
  const counted = !hashed && !twice;
  const marks: Record<string, number> = {};
  const states = createStateChecksum();
  const sent = { datagrams: 0, bytes: 0 };
  const countSent = ({ effects }: TraceStep): void => {
    for (const effect of effects) {
      if (effect.kind === "send_datagram") sent.datagrams += 1;
      if (effect.kind === "send_datagram" || effect.kind === "send_frame") sent.bytes += effect.bytes.length;
    }
  };
  let past: string | null = null;
  const outcome = runScript(script, cast, {
    crypto,
    counted,
    ...options.observer,
    reader: {
      ...options.observer?.reader,
      ...(twice ? states.reader : {}),
      ...(options.sent === true ? { moment: countSent } : {}),
    },
    built(world) {
      if (options.past !== undefined) world.timeline.at(options.past, () => (past = world.digest()));
    },
    marked: (_, mark) => {
      marks[mark] = (marks[mark] ?? 0) + 1;
    },
  });
  options.onFirstRunEnd?.();
  // A failure report needs the last events and the digest, so repeat the run with hashing enabled.
  if (counted && detailed && outcome.failure !== null)
    return checkScript(script, cast, { ...options, hashed: true });
  const { excused, failure, servers, sights, world, ...measured } = outcome;
  const { digest, time } = measured;
  return {
    ...measured,
    excused: excused.length,
    excuses: countOccurrences(excused.map(({ why }) => why)),
    serverTime: time * servers,
    marks: cast.speaks ? { ...marks, ...sights } : marks,
    ...customProtocolChecksOf(cast),
    script: printScript(script),
    ...(options.sent === true ? { sent } : {}),
    ...(past === null ? {} : { past }),
    defect:
      (twice ? checkDeterminism(script, cast, crypto, digest, states.sum()) : null) ?? reportViolation(),
  };

  function reportViolation(): CheckFailure | null {
    if (failure === null) return null;
    const events = world.trace.recent().slice(-EVENTS_SHOWN).map(formatTraceStep);
    // Most expectations also fail once the lines that should satisfy them are removed.
    if (failure.code === "expectation_failed") return { kind: "violation", failure, events, shrunk: null };
    const progress = { runs: 0, from: script.lines.length, to: script.lines.length };
    const fails = (smaller: Script, host: string | null): boolean => {
      const found = runScript(smaller, cast, { crypto, counted: true }).failure;
      const isSame = found !== null && isSameViolation({ ...failure, host }, found);
      if (isSame) progress.to = smaller.lines.length;
      options.onShrinkRun?.({ ...progress, runs: (progress.runs += 1) });
      return isSame;
    };
    const smaller = shrinkScript(script, fails, shrinkRunsMax, failure.host);
    const shrunk = smaller === script ? null : printScript(smaller);
    return { kind: "violation", failure, events, shrunk };
  }
}

/**
 * Runs the script again and returns a failure if the two runs differ. The second run shares no caches with the first,
 * which exposes state that leaks between runs. It also creates the servers in a different order.
 */
function checkDeterminism(
  script: Script,
  cast: ProtocolUnderTest,
  first: Crypto,
  digest: string,
  sum: number,
): CheckFailure | null {
  const crypto = first.afresh();
  const states = createStateChecksum();
  const again = runScript(script, cast, { crypto, shuffle: SHUFFLE_SEED, reader: states.reader }).digest;
  if (again === digest && states.sum() === sum) return null;
  return { kind: "nondeterminism", again, where: describeFirstDivergence(script, cast, crypto) };
}

/**
 * Number of events between state samples. Sampling suffices, because a divergence persists in the state or appears in
 * an effect.
 */
const STATE_SAMPLE_INTERVAL = 4;

/** Returns a trace reader that folds periodic samples of the state machines' state into one checksum. */
function createStateChecksum(): { readonly reader: TraceListener; sum(): number } {
  let sum = 0;
  let events = 0;
  return {
    reader: {
      state(digest) {
        events += 1;
        if (events % STATE_SAMPLE_INTERVAL === 0) sum = (Math.imul(sum, 31) + digest()) >>> 0;
      },
    },
    sum: () => sum,
  };
}
