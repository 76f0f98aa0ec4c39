/** Formats the results of runs for the terminal, including the commands that reproduce a failure. */
import { quoteShellArgument } from "../../../kernel/core/base/shell-quote.ts";
import type { RunReport, CustomProtocolChecks } from "../../runner/checking/check-script.ts";
import { countOccurrences, formatCounts, sumCounts, sumBy } from "../../runner/checking/counters.ts";
import type { CoverageCounts } from "../../runner/faults/fault-coverage.ts";
import { describeBuild, formatProvenance } from "../../scenarios/script/provenance.ts";
import { currentBuild } from "../current-build.ts";
import type { PlugIns } from "../options.ts";
import type { SearchResult } from "../workers/task-runner.ts";
import type { SimWorkload } from "../workers/workload.ts";
import { countScriptLines } from "./failure-code.ts";
import { createHistogram } from "../../experiments/performance/histogram.ts";
import { INVARIANTS } from "../../invariants/violation.ts";
import { ALWAYS_DUE } from "../../runner/protocols/custom-invariants.ts";
import { printTime } from "../../scenarios/script/print-time.ts";
import { SECOND } from "../../world/hosts/timeline.ts";

/** The arguments that reproduce a run: its seed or script (`what`), and any mutant or plug-in. */
export type ReproductionArgs = PlugIns & {
  readonly what: string;
  readonly mutant: string | null;
};

/** Omits the statistics unless `isVerbose` is set, but never a warning or an exempt path. */
export function describePassedRuns(
  name: string,
  reports: readonly RunReport[],
  seconds: number,
  isVerbose = true,
): string {
  const sum = (of: (report: RunReport) => number): number => sumBy(reports, of);
  const counts = (of: (report: RunReport) => CoverageCounts): string =>
    formatCounts(sumCounts(reports.map(of))) || "nothing";
  const simulatedSeconds = sum(({ time }) => time) / SECOND;
  const slowest = Math.max(...reports.map(({ convergedAfter }) => convergedAfter ?? 0)) / SECOND;
  const exempt = sum(({ excused }) => excused);
  const own = reports[0]?.own;
  const hasUploads = own?.hasUploads !== false;
  const statistics = [
    `speed: ${Math.round(sum(({ steps }) => steps) / seconds)} events and ${Math.round(simulatedSeconds / seconds)} simulated seconds per second`,
    ...(hasUploads
      ? [describeTraffic(reports), `longest convergence after the last fault: ${slowest.toFixed(2)} s`]
      : [`sent: ${megabytes(sum(({ traffic }) => traffic.total))}`]),
    `trace marks: ${counts(({ marks }) => marks)}`,
    `script lines: ${counts(({ script }) => countVerbs(script))}`,
  ];
  return [
    `${name}: passed in ${seconds.toFixed(1)} s`,
    `simulated time: ${formatDuration(simulatedSeconds)}, ${sum(({ steps }) => steps)} events${isVerbose ? "" : " (--verbose adds statistics)"}`,
    ...(own === undefined ? [] : [describeCustomChecks(own)]),
    ...(isVerbose ? statistics : []),
    ...(hasUploads && exempt > 0
      ? [
          `paths exempt from the convergence check: ${exempt} (the faults made the newest version unavailable)`,
        ]
      : []),
    ...(reports.some(({ marks }) => ALWAYS_DUE in marks)
      ? [
          `${ALWAYS_DUE}: a server wakes up in a busy loop. Make \`wakeAt\` return a time later than now.mono, or Infinity`,
        ]
      : []),
  ].join("\n");
}

/** Lists the script lines that had no effect in any of the runs. */
export function describeIneffectiveLines(reports: readonly RunReport[]): readonly string[] {
  return (reports[0]?.idle ?? [])
    .filter((line) => reports.every(({ idle }) => idle.includes(line)))
    .map((line) => `had no effect: ${line}`);
}

export function describeCustomChecks({ promises, hasUploads }: CustomProtocolChecks): string {
  return `checked: ${[...promises, ...(hasUploads ? ["the upload invariants"] : [])].join(", ")}`;
}

function describeTraffic(reports: readonly RunReport[]): string {
  const total = sumBy(reports, ({ traffic }) => traffic.total);
  const clients = sumBy(reports, ({ traffic }) => traffic.clients);
  const up = Math.max(...reports.map(({ traffic }) => traffic.upMost));
  const down = Math.max(...reports.map(({ traffic }) => traffic.downMost));
  const histogram = createHistogram(reports.flatMap(({ efficiencies }) => efficiencies));
  const [min, median, max] = [0, 0.5, 1].map((share) => histogram.quantile(share)?.toFixed(3));
  return [
    `sent: ${megabytes(total)} (${megabytes(clients)} by clients); busiest server: ${megabytes(up)} up, ${megabytes(down)} down`,
    histogram.count === 0
      ? "upload efficiency: not measured (no upload reached every server under a constant bandwidth limit)"
      : `efficiency of ${histogram.count} uploads (minimum time / actual time): ${min} to ${max}, median ${median}`,
  ].join("\n");
}

function megabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(2)} MB`;
}

export function formatDuration(seconds: number): string {
  if (seconds < 60) return `${seconds.toFixed(1)} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ${Math.floor(seconds % 60)} s`;
  return `${Math.floor(seconds / 3600)} h ${Math.floor((seconds % 3600) / 60)} min`;
}

function countVerbs(script: string): CoverageCounts {
  const verbs = script.split("\n").flatMap((line) => /^(?:at \S+ )?(\w+)/.exec(line)?.[1] ?? []);
  return countOccurrences(verbs.filter((verb) => verb !== "seed" && verb !== "cluster"));
}

export function describeRunFailure(name: string, report: RunReport, reproduction: ReproductionArgs): string {
  const { defect, script, steps, time } = report;
  if (defect === null) return `${name}: passed`;
  const command = `npm run sim -- ${reproduction.what}${protocolFlags(reproduction)}`;
  if (defect.kind === "nondeterminism") {
    return [
      `${name}: two runs differed after ${steps} steps, ${printTime(time)} of simulated time`,
      defect.again === report.digest
        ? `  both have the digest ${report.digest}, but the internal state of a server or client differed`
        : `  ${report.digest} and ${defect.again}`,
      ...(defect.where === null ? [] : [defect.where]),
      `script:\n${indent(script)}`,
      `to replay: ${command}`,
    ].join("\n");
  }
  const { failure, events, shrunk } = defect;
  return [
    `${name}: ${failure.detail}`,
    `Invariant violated: ${INVARIANTS[failure.code]}`,
    `at step ${failure.step}, ${printTime(failure.time)} of simulated time`,
    ...(shrunk === null ? [`script:\n${indent(script)}`] : describeShrunkScript(shrunk, reproduction)),
    `last events:\n${indent(events.join("\n"))}`,
    `to replay: ${command}`,
    `to explain: npm run sim -- why ${reproduction.what}${protocolFlags(reproduction)}`,
  ].join("\n");
}

function describeShrunkScript(shrunk: string, reproduction: ReproductionArgs): readonly string[] {
  const lines = countScriptLines(shrunk);
  return [
    `reduced to ${lines} ${lines === 1 ? "line" : "lines"}; to run the reduced script:`,
    `npm run sim -- --script -${protocolFlags(reproduction)} <<'END'\n${formatProvenance(currentBuild())}\n${shrunk}END`,
  ];
}

export function shrinkCommand(reproduction: ReproductionArgs): string {
  return `npm run sim -- shrink ${reproduction.what}${protocolFlags(reproduction)}`;
}

function protocolFlags({ mutant, cast = null, invariant = null }: ReproductionArgs): string {
  const flag = (name: string, value: string | null): string =>
    value === null ? "" : ` ${name} ${quoteShellArgument(value)}`;
  return flag("--mutant", mutant) + flag("--cast", cast) + flag("--invariant", invariant);
}

/** Names the code under test, because a seed gives the same run only on that code. */
export function describeSimulator(): string {
  return `simulator ${describeBuild(currentBuild())}`;
}

/** Returns the verdict of a search that a signal has ended. `total` is Infinity for a search with a time limit. */
export function describeInterruption(
  { runs, interruption }: SearchResult,
  work: SimWorkload,
  total: number,
): string {
  const failed = runs.filter(({ report }) => report.defect !== null).length;
  const reducing = interruption?.reducing ?? null;
  const unreported =
    reducing === null ? "" : `; ${work.nameOf(reducing)} has also failed, but its reduction was unfinished`;
  return `interrupted after ${runs.length}${total === Infinity ? "" : ` of ${total}`} runs: ${failed} failed${unreported}`;
}

function indent(text: string): string {
  return text.trimEnd().replace(/^/gm, "  ");
}
