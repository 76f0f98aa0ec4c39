/**
 * Formats the summary of a hunt: the number of seeds, the simulated time, the faults injected, the kernel coverage, and
 * a list of everything that never occurred. The brief form has only the verdict and the number of gaps.
 */
import { FAULT_PHASE_CELLS, FAULT_NAMES } from "../../scenarios/script/fault-kinds.ts";
import { EXEMPTIONS } from "../../invariants/exemptions.ts";
import { countOccurrences, formatCounts, sumCounts, sumBy } from "../../runner/checking/counters.ts";
import { type CoverageCounts, RARE_EVENTS } from "../../runner/faults/fault-coverage.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { groupFailures } from "./failure-groups.ts";
import type { ExtraKind, HuntCpuTime } from "../commands/hunt-schedule.ts";
import type { KernelCoverage } from "../coverage/kernel-coverage.ts";
import {
  describeKernelCoverage,
  kernelCoverageJson,
  type CoverageGap,
} from "../coverage/coverage-summary.ts";
import type { SeedResult } from "./seed-result.ts";
import { describeCustomChecks } from "./run-summary.ts";

/**
 * Trace events that a hunt must see for complete coverage. Most mark a branch of the protocol that only faults reach.
 */
const REQUIRED_TRACE_EVENTS = [
  "block_refused",
  "block_retried",
  "difference_refused",
  "disk_failed",
  "download_aborted",
  "download_done",
  "download_resting",
  "download_stalled",
  "download_started",
  "download_superseded",
  "frame_refused",
  "image_missing",
  "index_refused",
  "last_run_cut",
  "listing_asked",
  "looks_again",
  "own_machine_id_heard",
  "peer_id_changed",
  "recovered",
  "start_failed",
  "upload_accepted",
  "upload_refused",
  ...RARE_EVENTS,
];

const EXTRA_RUNS: Readonly<Record<ExtraKind, string>> = {
  fastCheck: "scripts of fast-check",
  variations: "variations",
};
const LISTED_RUNS_MAX = 10;
const LISTED_GAPS_MAX = 20;
const FULL_LISTS_HINT = "for the full lists, use --json, or use --out FILE and then `merge FILE`";
const RAREST_SHOWN = 8;

/** The rule of three: if n seeds all pass, the failure rate is below 3/n with 95 % confidence. */
const RULE_OF_THREE = 3;

/**
 * What a hunt must encounter for its coverage to be complete: trace events, faults, and pairs of a fault and the server
 * phase that it hits (`cells`).
 */
const REQUIRED_COVERAGE = {
  marks: REQUIRED_TRACE_EVENTS,
  faults: FAULT_NAMES,
  cells: FAULT_PHASE_CELLS,
} as const;
type CoverageKind = keyof typeof REQUIRED_COVERAGE;
const COVERAGE_KINDS = Object.keys(REQUIRED_COVERAGE) as readonly CoverageKind[];

function isSeed({ isKept, extra }: SeedResult): boolean {
  return isKept !== true && extra === undefined;
}

function countExtra(results: readonly SeedResult[], kind: ExtraKind): number {
  return results.filter(({ extra }) => extra === kind).length;
}

function totalCounts(results: readonly SeedResult[], kind: CoverageKind | "excuses"): CoverageCounts {
  return sumCounts(results.map((each) => each[kind]));
}

function listGap(what: string, names: readonly string[], total = ""): CoverageGap {
  return { title: `${what}, ${names.length}${total}`, count: names.length, list: ` ${names.join(", ")}` };
}

function neverSeen(results: readonly SeedResult[], kind: CoverageKind): readonly string[] {
  const seen = totalCounts(results, kind);
  return REQUIRED_COVERAGE[kind].filter((name) => seen[name] === undefined);
}

/** Formats the default summary. The caller describes the failures, and the coverage of a change if the hunt `isAimed`. */
export function describeHuntBriefly(
  results: readonly SeedResult[],
  seconds: number,
  coverage: KernelCoverage | null,
  isAimed = false,
): string {
  const own = results[0]?.own;
  const exempt = results.filter(({ excused }) => excused > 0).length;
  const gaps = findGaps(results, coverage);
  const verdict =
    gaps.length === 0
      ? "coverage is complete (--verbose has the details)"
      : `COVERAGE IS INCOMPLETE: ${sumBy(gaps, ({ count }) => count)} items never occurred (--verbose has the details)`;
  return [
    describeTotals(results, seconds),
    ...(results.some(({ trouble }) => trouble !== null) ? [] : [describeFailureRate(results)]),
    ...(exempt === 0 ? [] : [`runs with paths exempt from the convergence check: ${exempt}`]),
    ...(own === undefined
      ? [...describeImpossibleCells(results), ...(isAimed ? [] : [verdict])]
      : [describeCustomChecks(own)]),
  ].join("\n");
}

function findGaps(results: readonly SeedResult[], coverage: KernelCoverage | null): readonly CoverageGap[] {
  return [
    ...COVERAGE_KINDS.map((kind) =>
      listGap(`${kind} never seen`, neverSeen(results, kind), ` of ${REQUIRED_COVERAGE[kind].length}`),
    ),
    listGap("script lines that never had an effect", ineffectiveLineKinds(results)),
    ...(coverage === null ? [] : [describeKernelCoverage(coverage).gap]),
  ].filter(({ count }) => count > 0);
}

function describeImpossibleCells(results: readonly SeedResult[]): readonly string[] {
  const cells = Object.keys(totalCounts(results, "cells")).filter(
    (cell) => !FAULT_PHASE_CELLS.includes(cell),
  );
  return cells.length === 0
    ? []
    : [
        `cells seen although sim/scenarios/script/fault-kinds.ts lists them as impossible: ${cells.join(", ")}`,
      ];
}

/**
 * Formats the full summary of a hunt. `coverage` is the kernel's code coverage, or null if it was not collected. `seconds` is
 * null for merged results, whose summary lists everything that never occurred, however long the lists are.
 */
export function describeHunt(
  results: readonly SeedResult[],
  seconds: number | null,
  coverage: KernelCoverage | null = null,
  cpuTime: HuntCpuTime | null = null,
): string {
  const listedMax = seconds === null ? Infinity : LISTED_GAPS_MAX;
  const kernel = coverage === null ? null : describeKernelCoverage(coverage);
  const [marks = {}, faults = {}, cells = {}] = COVERAGE_KINDS.map((kind) => totalCounts(results, kind));
  const faultsLine = `faults injected: ${sumBy(Object.values(faults), Number)}: ${formatCounts(faults)}`;
  const own = results[0]?.own;
  // The required trace events, phases and faults are specific to Ciruela, so skip the coverage check for a custom
  // protocol.
  if (own !== undefined)
    return [
      ...describeRuns(results, seconds),
      describeCustomChecks(own),
      faultsLine,
      `marks: ${formatCounts(marks) || "none"}`,
    ].join("\n");
  const gaps = findGaps(results, coverage);
  const missingLines = [
    ...gaps.map(({ title, count, list }) => `  ${title}${count > listedMax ? "" : `:${list}`}`),
    ...(gaps.some(({ count }) => count > listedMax) ? [`  ${FULL_LISTS_HINT}`] : []),
  ];
  return [
    ...describeRuns(results, seconds),
    ...describeCpuTime(cpuTime),
    faultsLine,
    `marks: ${formatCounts(Object.fromEntries(Object.entries(marks).filter(([name]) => REQUIRED_TRACE_EVENTS.includes(name))))}`,
    `fault x phase: ${FAULT_PHASE_CELLS.length - neverSeen(results, "cells").length} of ${FAULT_PHASE_CELLS.length} cells seen, ${describeRarest(cells)}`,
    ...describeImpossibleCells(results),
    ...describeExemptions(results),
    ...(kernel?.counts ?? []),
    ...(missingLines.length === 0
      ? ["coverage is complete"]
      : ["COVERAGE IS INCOMPLETE: hunt for longer, or find out why these never occur", ...missingLines]),
  ].join("\n");
}

/** Returns the hunt summary for `--json`, which also lists the kernel branches that were never taken. */
export function huntSummaryJson(
  results: readonly SeedResult[],
  seconds: number,
  coverage: KernelCoverage | null,
  cpuTime: HuntCpuTime,
): object {
  const isCustomProtocol = results[0]?.own !== undefined;
  return {
    seeds: results.filter(isSeed).length,
    largeWorlds: countLargeWorlds(results),
    kept: results.filter(({ isKept }) => isKept === true).length,
    extra: { fastCheck: countExtra(results, "fastCheck"), variations: countExtra(results, "variations") },
    seconds: Math.round(seconds),
    processorSeconds: {
      seeds: Number(cpuTime.seeds.toFixed(1)),
      kept: Number(cpuTime.kept.toFixed(1)),
      fastCheck: Number(cpuTime.fastCheck.toFixed(1)),
      variations: Number(cpuTime.variations.toFixed(1)),
    },
    failed: results.flatMap(({ name, trouble }) => (trouble === null ? [] : [{ name, trouble }])),
    failureGroups: groupFailures(results).map(({ code, runs }) => ({
      code,
      runs: runs.map(({ name }) => name),
    })),
    seen: Object.fromEntries(COVERAGE_KINDS.map((kind) => [kind, totalCounts(results, kind)])),
    exemptions: Object.fromEntries(countExemptions(results)),
    neverSeen: {
      ...Object.fromEntries(
        COVERAGE_KINDS.map((kind) => [kind, isCustomProtocol ? [] : neverSeen(results, kind)]),
      ),
      lines: ineffectiveLineKinds(results),
    },
    kernel: coverage === null ? null : kernelCoverageJson(coverage),
  };
}

function describeTotals(results: readonly SeedResult[], seconds: number | null): string {
  const seeds = results.filter(isSeed).length;
  const kept = results.filter(({ isKept }) => isKept === true).length;
  const failed = results.filter(({ trouble }) => trouble !== null).length;
  const runs = `${seeds} seeds${kept === 0 ? "" : `, ${kept} runs of regression scripts`}`;
  const extras = Object.entries(EXTRA_RUNS)
    .flatMap(([kind, name]) => {
      const count = countExtra(results, kind as ExtraKind);
      return count === 0 ? [] : [`\n${name} that also ran: ${count}`];
    })
    .join("");
  if (seconds === null) return `${runs}, ${failed} failed${extras}`;
  const events = sumBy(results, ({ steps }) => steps);
  const simulated = sumBy(results, ({ time }) => time) / SECOND;
  return `${runs} in ${seconds.toFixed(0)} s, ${failed} failed, ${Math.round(events / seconds)} events and ${Math.round(simulated / seconds)} simulated seconds per second${extras}`;
}

function describeFailureRate(results: readonly SeedResult[]): string {
  const valid = results.filter((each) => isSeed(each) && each.isValid).length;
  return valid < RULE_OF_THREE
    ? "too few seeds to estimate the failure rate"
    : `failure rate: below 1 in ${Math.floor(valid / RULE_OF_THREE)} seeds, with 95 % confidence`;
}

function describeRuns(results: readonly SeedResult[], seconds: number | null): readonly string[] {
  const sum = (of: (each: SeedResult) => number): number => sumBy(results, of);
  const failures = results.filter(({ trouble }) => trouble !== null);
  const exempt = results.filter((each) => each.excused > 0);
  const seeds = results.filter(isSeed);
  const invalid = seeds.filter(({ isValid }) => !isValid);
  const days = sum(({ serverTime }) => serverTime) / SECOND / 86_400;
  const share = ((100 * exempt.length) / Math.max(1, results.length)).toFixed(1);
  return [
    describeTotals(results, seconds),
    `simulated: ${(days / 365.25).toFixed(4)} server-years (${days.toFixed(2)} server-days), ${sum(({ steps }) => steps)} events`,
    failures.length === 0
      ? describeFailureRate(results)
      : failures.map(({ name, trouble }) => `${name}: ${trouble}`).join("\n"),
    `large worlds: ${countLargeWorlds(results)} of ${seeds.length} seeds`,
    `seeds not counted (too little traffic before the first fault): ${invalid.length}${listRunNames(invalid)}`,
    ...(results[0]?.own?.hasUploads === false
      ? []
      : [
          `paths exempt from the convergence check: ${sum((each) => each.excused)}, in ${share} % of the runs${listRunNames(exempt)}`,
        ]),
    ...(exempt.length === 0 ? [] : [`  reasons: ${formatCounts(totalCounts(exempt, "excuses"))}`]),
  ];
}

/** Returns the number of seeds that used each exemption, highest first. */
function countExemptions(
  results: readonly SeedResult[],
): readonly (readonly [name: string, seeds: number])[] {
  const counts = countOccurrences(results.filter(isSeed).flatMap(({ exemptions = [] }) => exemptions));
  return Object.keys(EXEMPTIONS)
    .map((name) => [name, counts[name] ?? 0] as const)
    .toSorted(([, a], [, b]) => b - a);
}

function describeExemptions(results: readonly SeedResult[]): readonly string[] {
  const seeds = results.filter(isSeed).length;
  const counts = countExemptions(results);
  const used = counts.filter(([, count]) => count > 0);
  const unused = counts.flatMap(([name, count]) => (count === 0 ? [name] : []));
  return [
    `exemptions used: ${used.length} of ${counts.length}`,
    ...used.map(
      ([name, count]) =>
        `  ${((100 * count) / seeds).toFixed(2).padStart(6)} % of the seeds (${count}): ${name}`,
    ),
    ...(unused.length === 0 || unused.length > LISTED_GAPS_MAX ? [] : [`  never used: ${unused.join(", ")}`]),
  ];
}

function countLargeWorlds(results: readonly SeedResult[]): number {
  return results.filter((each) => isSeed(each) && each.isLarge === true).length;
}

function describeCpuTime(cpuTime: HuntCpuTime | null): readonly string[] {
  if (cpuTime === null || cpuTime.kept + cpuTime.fastCheck === 0) return [];
  const { seeds, kept, fastCheck, variations } = cpuTime;
  const part = (seconds: number): string =>
    `${seconds.toFixed(1)} s (${Math.round((100 * seconds) / (seeds + kept + fastCheck + variations))} %)`;
  return [
    `CPU time: ${part(seeds)} for new seeds, ${part(kept)} for regression scripts, ${part(fastCheck)} for fast-check${variations > 0 ? `, ${part(variations)} for variations` : ""}`,
  ];
}

function listRunNames(results: readonly SeedResult[]): string {
  if (results.length === 0) return "";
  const more = results.length > LISTED_RUNS_MAX ? ` and ${results.length - LISTED_RUNS_MAX} more` : "";
  const names = results.slice(0, LISTED_RUNS_MAX).map(({ name }) => name);
  return `: ${names.join(", ")}${more}`;
}

/**
 * Returns the kinds of script line that occurred but never had an effect, such as a `fail` for a call that was never
 * made.
 */
function ineffectiveLineKinds(results: readonly SeedResult[]): readonly string[] {
  const done = sumCounts(results.map(({ lines }) => lines?.done ?? {}));
  const idle = sumCounts(results.map(({ lines }) => lines?.idle ?? {}));
  const kinds = Object.entries(done).flatMap(([kind, times]) => ((idle[kind] ?? 0) >= times ? [kind] : []));
  return kinds.toSorted((a, b) => (a < b ? -1 : 1));
}

/**
 * Lists the least frequent pairs of a fault and the server phase that it hit. Low counts mean that the next hunt may
 * miss them.
 */
function describeRarest(cells: CoverageCounts): string {
  const seen = FAULT_PHASE_CELLS.filter((cell) => cells[cell] !== undefined);
  const rarest = seen.toSorted((a, b) => (cells[a] ?? 0) - (cells[b] ?? 0)).slice(0, RAREST_SHOWN);
  return `rarest: ${rarest.map((cell) => `${cell} ${cells[cell]}`).join(", ")}`;
}
