/** What a campaign says to people: its findings, and how to see a bad one again. */
import { shellWord } from "./shell-word.ts";
import type { Finding, Own } from "../check/check.ts";
import { countOf, printCounts, sumOf, totalOf } from "../check/counts.ts";
import type { Counts } from "../run/tally.ts";
import { linesIn } from "./code.ts";
import { histogramOf } from "../measure/histogram.ts";
import { ALWAYS_DUE } from "../run/own-promises.ts";
import { printTime } from "../script/print-time.ts";
import { SECOND } from "../world/timeline.ts";

/** The part of the command line that names what was run, and the bug and the protocol, if it names them. */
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
  const agreed = `slowest to agree after the last fault: ${slowest.toFixed(2)} s; excused paths: ${sum(({ excused }) => excused)}`;
  const own = findings[0]?.own;
  return [
    `${name}: all well in ${seconds.toFixed(1)} s`,
    `virtual time ${hours(virtual)}, ${sum(({ steps }) => steps)} events`,
    `speed: ${Math.round(sum(({ steps }) => steps) / seconds)} events and ${Math.round(virtual / seconds)} simulated seconds a second`,
    ...(own === undefined ? [] : [describeJudged(own)]),
    ...(own?.hasUploads === false
      ? [`sent: ${megabytes(sum(({ traffic }) => traffic.total))}`]
      : [describeTraffic(findings), agreed]),
    `seen: ${counts(({ marks }) => marks)}`,
    `done: ${counts(({ script }) => verbsOf(script))}`,
    ...(findings.some(({ marks }) => ALWAYS_DUE in marks)
      ? [
          `${ALWAYS_DUE}: a server wakes without a pause. Let \`wakeAt\` return a later time than now.mono, or Infinity`,
        ]
      : []),
  ].join("\n");
}

/** Lines of a script that met nothing to change in any of its runs. */
export function describeIdle(findings: readonly Finding[]): readonly string[] {
  return (findings[0]?.idle ?? [])
    .filter((line) => findings.every(({ idle }) => idle.includes(line)))
    .map((line) => `had no effect: ${line}`);
}

export function describeJudged({ promises, hasUploads }: Own): string {
  return `judged: ${[...promises, ...(hasUploads ? ["the promises of uploads"] : [])].join(", ")}`;
}

function describeTraffic(findings: readonly Finding[]): string {
  const total = totalOf(findings, ({ traffic }) => traffic.total);
  const clients = totalOf(findings, ({ traffic }) => traffic.clients);
  const up = Math.max(...findings.map(({ traffic }) => traffic.upMost));
  const down = Math.max(...findings.map(({ traffic }) => traffic.downMost));
  const reached = histogramOf(findings.flatMap(({ efficiencies }) => efficiencies));
  const [least, middle, most] = [0, 0.5, 1].map((share) => reached.quantile(share)?.toFixed(3));
  return [
    `sent: ${megabytes(total)}, of it by clients ${megabytes(clients)}; most of one server ${megabytes(up)} up, ${megabytes(down)} down`,
    reached.count === 0
      ? "efficiency of uploads: no line had a bound"
      : `efficiency of ${reached.count} uploads (least time / time): ${least} to ${most}, median ${middle}`,
  ].join("\n");
}

function megabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(2)} MB`;
}

function hours(seconds: number): string {
  return `${Math.floor(seconds / 3600)} h ${Math.floor((seconds % 3600) / 60)} min`;
}

function verbsOf(script: string): Counts {
  const verbs = script.split("\n").flatMap((line) => /^(?:at \S+ )?(\w+)/.exec(line)?.[1] ?? []);
  return countOf(verbs.filter((verb) => verb !== "seed" && verb !== "cluster"));
}

export function describeTrouble(name: string, finding: Finding, repeat: Repeat): string {
  const { trouble, script, steps, time } = finding;
  if (trouble === null) return `${name}: all well`;
  const command = `npm run sim -- ${repeat.what}${suffix(repeat)}`;
  if (trouble.kind === "nondeterminism") {
    return [
      `${name}: two runs differed after ${steps} steps, ${printTime(time)} of virtual time`,
      trouble.again === finding.digest
        ? `  both with the digest ${finding.digest}, but not in what a server or client knew meanwhile`
        : `  ${finding.digest} and ${trouble.again}`,
      ...(trouble.where === null ? [] : [trouble.where]),
      `script:\n${indented(script)}`,
      `repeat: ${command}`,
    ].join("\n");
  }
  const { failure, events, shrunk } = trouble;
  return [
    `${name}: ${failure.detail}`,
    `at step ${failure.step}, ${printTime(failure.time)} of virtual time`,
    ...(shrunk === null ? [`script:\n${indented(script)}`] : smaller(shrunk, repeat)),
    `last events:\n${indented(events.join("\n"))}`,
    `repeat: ${command}`,
    `what led to it: npm run sim -- why ${repeat.what}${suffix(repeat)}`,
  ].join("\n");
}

function smaller(shrunk: string, repeat: Repeat): readonly string[] {
  const lines = linesIn(shrunk);
  return [
    `the same happens with a script of ${lines} ${lines === 1 ? "line" : "lines"}; this runs it:`,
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
