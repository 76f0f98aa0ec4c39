/** Formats the results of runs for the terminal, including the commands that reproduce a failure. */
import { shellWord } from "./shell-word.ts";
import type { Finding, Own } from "../check/check.ts";
import { countOf, printCounts, sumOf, totalOf } from "../check/counts.ts";
import type { Counts } from "../run/tally.ts";
import { linesIn } from "./code.ts";
import { histogramOf } from "../measure/histogram.ts";
import { PROMISES } from "../oracle/violation.ts";
import { ALWAYS_DUE } from "../run/own-promises.ts";
import { printTime } from "../script/print-time.ts";
import { SECOND } from "../world/timeline.ts";

/** The arguments that reproduce a run: its seed or script (`what`), and any mutant or custom protocol. */
export type Repeat = {
  readonly what: string;
  readonly mutant: string | null;
  readonly cast?: string | null;
};

export function describeGreen(name: string, findings: readonly Finding[], seconds: number): string {
  const sum = (of: (finding: Finding) => number): number => totalOf(findings, of);
  const counts = (of: (finding: Finding) => Counts): string =>
    printCounts(sumOf(findings.map(of))) || "nothing";
  const virtual = sum(({ time }) => time) / SECOND;
  const slowest = Math.max(...findings.map(({ convergedAfter }) => convergedAfter ?? 0)) / SECOND;
  const exempt = sum(({ excused }) => excused);
  const agreed = [
    `longest convergence after the last fault: ${slowest.toFixed(2)} s`,
    ...(exempt === 0
      ? []
      : [
          `paths exempt from the convergence check: ${exempt} (the faults made the newest version unavailable)`,
        ]),
  ];
  const own = findings[0]?.own;
  return [
    `${name}: passed in ${seconds.toFixed(1)} s`,
    `simulated time: ${formatDuration(virtual)}, ${sum(({ steps }) => steps)} events`,
    `speed: ${Math.round(sum(({ steps }) => steps) / seconds)} events and ${Math.round(virtual / seconds)} simulated seconds per second`,
    ...(own === undefined ? [] : [describeJudged(own)]),
    ...(own?.hasUploads === false
      ? [`sent: ${megabytes(sum(({ traffic }) => traffic.total))}`]
      : [describeTraffic(findings), ...agreed]),
    `trace marks: ${counts(({ marks }) => marks)}`,
    `script lines: ${counts(({ script }) => verbsOf(script))}`,
    ...(findings.some(({ marks }) => ALWAYS_DUE in marks)
      ? [
          `${ALWAYS_DUE}: a server wakes up in a busy loop. Make \`wakeAt\` return a time later than now.mono, or Infinity`,
        ]
      : []),
  ].join("\n");
}

/** Lists the script lines that had no effect in any of the runs. */
export function describeIdle(findings: readonly Finding[]): readonly string[] {
  return (findings[0]?.idle ?? [])
    .filter((line) => findings.every(({ idle }) => idle.includes(line)))
    .map((line) => `had no effect: ${line}`);
}

export function describeJudged({ promises, hasUploads }: Own): string {
  return `checked: ${[...promises, ...(hasUploads ? ["the upload invariants"] : [])].join(", ")}`;
}

function describeTraffic(findings: readonly Finding[]): string {
  const total = totalOf(findings, ({ traffic }) => traffic.total);
  const clients = totalOf(findings, ({ traffic }) => traffic.clients);
  const up = Math.max(...findings.map(({ traffic }) => traffic.upMost));
  const down = Math.max(...findings.map(({ traffic }) => traffic.downMost));
  const reached = histogramOf(findings.flatMap(({ efficiencies }) => efficiencies));
  const [least, middle, most] = [0, 0.5, 1].map((share) => reached.quantile(share)?.toFixed(3));
  return [
    `sent: ${megabytes(total)} (${megabytes(clients)} by clients); busiest server: ${megabytes(up)} up, ${megabytes(down)} down`,
    reached.count === 0
      ? "upload efficiency: not measured (no link had a bandwidth limit)"
      : `efficiency of ${reached.count} uploads (minimum time / actual time): ${least} to ${most}, median ${middle}`,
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

function verbsOf(script: string): Counts {
  const verbs = script.split("\n").flatMap((line) => /^(?:at \S+ )?(\w+)/.exec(line)?.[1] ?? []);
  return countOf(verbs.filter((verb) => verb !== "seed" && verb !== "cluster"));
}

export function describeTrouble(name: string, finding: Finding, repeat: Repeat): string {
  const { trouble, script, steps, time } = finding;
  if (trouble === null) return `${name}: passed`;
  const command = `npm run sim -- ${repeat.what}${suffix(repeat)}`;
  if (trouble.kind === "nondeterminism") {
    return [
      `${name}: two runs differed after ${steps} steps, ${printTime(time)} of simulated time`,
      trouble.again === finding.digest
        ? `  both have the digest ${finding.digest}, but the internal state of a server or client differed`
        : `  ${finding.digest} and ${trouble.again}`,
      ...(trouble.where === null ? [] : [trouble.where]),
      `script:\n${indented(script)}`,
      `to replay: ${command}`,
    ].join("\n");
  }
  const { failure, events, shrunk } = trouble;
  return [
    `${name}: ${failure.detail}`,
    `Invariant violated: ${PROMISES[failure.code]}`,
    `at step ${failure.step}, ${printTime(failure.time)} of simulated time`,
    ...(shrunk === null ? [`script:\n${indented(script)}`] : smaller(shrunk, repeat)),
    `last events:\n${indented(events.join("\n"))}`,
    `to replay: ${command}`,
    `to explain: npm run sim -- why ${repeat.what}${suffix(repeat)}`,
  ].join("\n");
}

function smaller(shrunk: string, repeat: Repeat): readonly string[] {
  const lines = linesIn(shrunk);
  return [
    `reduced to ${lines} ${lines === 1 ? "line" : "lines"}; to run the reduced script:`,
    `npm run sim -- --script -${suffix(repeat)} <<'END'\n${shrunk}END`,
  ];
}

export function shrinkCommand(repeat: Repeat): string {
  return `npm run sim -- shrink ${repeat.what}${suffix(repeat)}`;
}

function suffix({ mutant, cast = null }: Repeat): string {
  return `${mutant === null ? "" : ` --mutant ${mutant}`}${cast === null ? "" : ` --cast ${shellWord(cast)}`}`;
}

function indented(text: string): string {
  return text.trimEnd().replace(/^/gm, "  ");
}
