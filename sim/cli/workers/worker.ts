/** The worker process: runs and checks one script at a time on behalf of its parent. */
// Keep this import first, because coverage is collected only for code that loads after it.
import { takeCoverage, watchProbes } from "../coverage/v8-collector.ts";
import { checkScript, type RunReport } from "../../runner/checking/check-script.ts";
import type { Limits } from "../../../kernel/boundary/config.ts";
import { setActiveMutants } from "../mutation/active-mutants.ts";
import { COVERAGE_REQUEST, type ProbeHits } from "../coverage/worker-protocol.ts";
import { createCrypto } from "../../world/determinism/cached-crypto.ts";
import { type ConsoleTarget, printLineBlocking, redirectConsole } from "./blocking-output.ts";
import { createFastCrypto } from "./fast-crypto.ts";
import { scriptOfSeed } from "../../scenarios/fast-check/seed-range.ts";
import { traceAsJsonLines } from "../../reports/trace/ndjson.ts";
import { parseScript } from "../../scenarios/script/parse-script.ts";
import { describeApiMisuse } from "../../runner/protocols/custom-protocol.ts";
import { castOf, suited } from "../../runner/protocols/active-protocol.ts";
import type { Script } from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest } from "../../runner/protocols/protocol-interface.ts";
import { explainFailure } from "../../reports/trace/causal-trace.ts";
import { recordRun, type HostSelection } from "../../reports/recording/recorder.ts";
import { DEFAULT_CLUSTER } from "../../scenarios/script/cluster-grammar.ts";

export type SimTask = {
  /**
   * The input: a seed, a script, or a fast-check search of `runs` scripts from the seed `drawnFrom`. If that search
   * finds no failure, an empty script is run.
   */
  readonly of:
    | { readonly seed: number }
    | { readonly script: string }
    | { readonly runs: number; readonly drawnFrom: number };
  readonly twice?: boolean;
  readonly hashed?: boolean;
  readonly detailed?: boolean;
  readonly shrinkRunsMax?: number;
  /** For each mutated function, the index of the copy to run (see `mutation/active-mutants.ts`). */
  readonly versions?: readonly number[];
  /** Overrides of the servers' default limits. */
  readonly limits?: Partial<Limits>;
  readonly nodes?: number | null;
  readonly sent?: boolean;
  readonly past?: number;
  /** If true, the worker prints every event to standard output as a JSON line. */
  readonly trace?: boolean;
  /** Where `console.log` prints during the first run, by default to standard output. Repeated runs print nothing. */
  readonly console?: ConsoleTarget;
  /** If true, the report includes the causal trace of a failure. */
  readonly story?: boolean;
  /** Requests a recording for display: `all` includes the state of each host, and `events` omits it. */
  readonly record?: "all" | "events";
};
export type SimTaskResponse =
  /** The task completed, using `seconds` of CPU time. */
  | {
      readonly ok: true;
      readonly finding: RunReport;
      readonly seconds: number;
      readonly hits: ProbeHits | null;
    }
  /**
   * The task failed with an error in the simulator itself. If `isMistake` is set, the error is instead a misuse of the
   * API by the `--cast` file.
   */
  | { readonly ok: false; readonly error: string; readonly isMistake?: true };

const FULL_RECORDING_STEPS_MAX = 20_000; // about 2 MB of HTML report

let crypto = createCrypto(await createFastCrypto());

process.on("message", (task: SimTask | typeof COVERAGE_REQUEST) => {
  if (task === COVERAGE_REQUEST) process.send?.(takeCoverage());
  else void handleTask(task).then((response) => process.send?.(response));
});
process.on("disconnect", () => process.exit());

async function handleTask({
  of,
  trace,
  story,
  record,
  console: consoleTarget = "stdout",
  limits = {},
  nodes,
  versions = [],
  ...checkOptions
}: SimTask): Promise<SimTaskResponse> {
  const takeHits = watchProbes();
  const before = process.cpuUsage();
  // Discard the crypto cache, because the previous mutant may have modified its shared buffers.
  if (setActiveMutants(versions)) crypto = crypto.afresh();
  redirectConsole(consoleTarget);
  let cast: ProtocolUnderTest | null = null;
  try {
    cast = castOf(limits);
    const script =
      "drawnFrom" in of
        ? await searchWithFastCheck(of, cast)
        : "seed" in of
          ? suited(await scriptOfSeed(of.seed, nodes ?? null))
          : parseScriptOrThrow(of.script);
    const finding =
      trace === true
        ? traceAsJsonLines(script, cast, crypto, printLineBlocking)
        : checkScript(script, cast, {
            crypto,
            twice: false,
            shrinkRunsMax: 0,
            onFirstRunEnd: () => redirectConsole("nowhere"),
            onShrinkRun: (shrinking) => process.send?.({ shrinking }),
            ...checkOptions,
          });
    const extras = {
      ...(story === true ? { story: explainFailure(script, cast, crypto) } : {}),
      ...(record === undefined
        ? {}
        : { recording: recordRun(script, cast, { crypto, states: selectRecordedHosts(record, finding) }) }),
    };
    const hits = takeHits();
    const { user, system } = process.cpuUsage(before);
    return { ok: true, finding: { ...finding, ...extras }, seconds: (user + system) / 1e6, hits };
  } catch (error) {
    const apiError = describeApiMisuse(error, cast);
    if (apiError !== null) return { ok: false, error: apiError, isMistake: true };
    return { ok: false, error: error instanceof Error ? (error.stack ?? error.message) : String(error) };
  }
}

/**
 * Selects the hosts whose state is recorded. A long run records only the failed host; the HTML report recomputes the
 * others.
 */
function selectRecordedHosts(record: "all" | "events", { steps, defect }: RunReport): HostSelection {
  if (record === "events") return [];
  if (steps <= FULL_RECORDING_STEPS_MAX) return "all";
  return defect?.kind === "violation" && defect.failure.host !== null ? [defect.failure.host] : [];
}

/** Searches for a failing script with fast-check, which is imported lazily because most tasks do not need it. */
async function searchWithFastCheck(
  search: { readonly runs: number; readonly drawnFrom: number },
  cast: ProtocolUnderTest,
): Promise<Script> {
  const { findCounterexample } = await import("../../scenarios/fast-check/invariant-property.ts");
  const found = await findCounterexample(cast, {
    runs: search.runs,
    seed: search.drawnFrom,
    crypto,
    adapt: suited,
  });
  return found?.script ?? { seed: 0, cluster: DEFAULT_CLUSTER, lines: [] };
}

function parseScriptOrThrow(text: string): Script {
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
  return parsed.script;
}
