/**
 * Formats the summary of a hunt: the number of seeds, the simulated time, the faults injected, the kernel coverage, and
 * a list of everything that never occurred.
 */
import { CELLS, FAULT_NAMES } from "../script/kinds.ts";
import { printCounts, sumOf, totalOf } from "../check/counts.ts";
import { type Counts, SIGHTS } from "../run/tally.ts";
import { SECOND } from "../world/timeline.ts";
import { groupFailures } from "./failure-groups.ts";
import type { Shares } from "./hunted.ts";
import type { Reach } from "./reach.ts";
import { describeReach, reachObject } from "./reach-text.ts";
import type { Result } from "./result.ts";
import { describeJudged } from "./text.ts";

/**
 * Trace events that a hunt must see for complete coverage. Most mark a branch of the protocol that only faults reach.
 */
const MARKS = [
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
  ...SIGHTS,
];

const NAMED_MAX = 10;
const RAREST_SHOWN = 8;

/** The rule of three: if n seeds all pass, the failure rate is below 3/n with 95 % confidence. */
const RULE_OF_THREE = 3;

/** The trace events, faults and fault-phase combinations (`cells`) that complete coverage requires. */
const WANTED = { marks: MARKS, faults: FAULT_NAMES, cells: CELLS } as const;
type Kind = keyof typeof WANTED;
const KINDS = Object.keys(WANTED) as readonly Kind[];

function seenIn(results: readonly Result[], kind: Kind | "excuses"): Counts {
  return sumOf(results.map((each) => each[kind]));
}

function neverSeen(results: readonly Result[], kind: Kind): readonly string[] {
  const seen = seenIn(results, kind);
  return WANTED[kind].filter((name) => seen[name] === undefined);
}

/** @param reach the kernel coverage, or null if it was not collected */
export function describeHunt(
  results: readonly Result[],
  seconds: number | null,
  reach: Reach | null = null,
  shares: Shares | null = null,
): string {
  const kernel = reach === null ? { counts: [], lacking: [] } : describeReach(reach);
  const [marks, faults, cells] = [
    seenIn(results, "marks"),
    seenIn(results, "faults"),
    seenIn(results, "cells"),
  ];
  const hit = `faults injected: ${totalOf(Object.values(faults), Number)}: ${printCounts(faults)}`;
  const own = results[0]?.own;
  // The required trace events, phases and faults are specific to Ciruela, so skip the coverage check for a custom
  // protocol.
  if (own !== undefined)
    return [
      ...describeRuns(results, seconds),
      describeJudged(own),
      hit,
      `marks: ${printCounts(marks) || "none"}`,
    ].join("\n");
  const idle = idleKinds(results);
  const lacking = [
    ...KINDS.flatMap((kind) => {
      const never = neverSeen(results, kind);
      return never.length === 0
        ? []
        : `  ${kind} never seen, ${never.length} of ${WANTED[kind].length}: ${never.join(", ")}`;
    }),
    ...(idle.length === 0
      ? []
      : [`  script lines that never had an effect, ${idle.length}: ${idle.join(", ")}`]),
    ...kernel.lacking,
  ];
  const impossible = Object.keys(cells).filter((cell) => !CELLS.includes(cell));
  return [
    ...describeRuns(results, seconds),
    ...describeShares(shares),
    hit,
    `marks: ${printCounts(Object.fromEntries(Object.entries(marks).filter(([name]) => MARKS.includes(name))))}`,
    `fault x phase: ${CELLS.length - neverSeen(results, "cells").length} of ${CELLS.length} cells seen, ${describeRarest(cells)}`,
    ...(impossible.length === 0
      ? []
      : [`cells seen although sim/script/kinds.ts lists them as impossible: ${impossible.join(", ")}`]),
    ...kernel.counts,
    ...(lacking.length === 0
      ? ["coverage is complete"]
      : ["COVERAGE IS INCOMPLETE: hunt for longer, or find out why these never occur", ...lacking]),
  ].join("\n");
}

/** Returns the hunt summary for `--json`, which also lists the kernel branches that were never taken. */
export function huntObject(
  results: readonly Result[],
  seconds: number,
  reach: Reach | null,
  shares: Shares,
): object {
  const isOwn = results[0]?.own !== undefined;
  return {
    seeds: results.filter(({ isKept }) => isKept !== true).length,
    kept: results.filter(({ isKept }) => isKept === true).length,
    seconds: Math.round(seconds),
    processorSeconds: { seeds: Number(shares.seeds.toFixed(1)), kept: Number(shares.kept.toFixed(1)) },
    failed: results.flatMap(({ name, trouble }) => (trouble === null ? [] : [{ name, trouble }])),
    failureGroups: groupFailures(results).map(({ code, runs }) => ({
      code,
      runs: runs.map(({ name }) => name),
    })),
    seen: Object.fromEntries(KINDS.map((kind) => [kind, seenIn(results, kind)])),
    neverSeen: {
      ...Object.fromEntries(KINDS.map((kind) => [kind, isOwn ? [] : neverSeen(results, kind)])),
      lines: idleKinds(results),
    },
    kernel: reach === null ? null : reachObject(reach),
  };
}

function describeRuns(results: readonly Result[], seconds: number | null): readonly string[] {
  const sum = (of: (each: Result) => number): number => totalOf(results, of);
  const failures = results.filter(({ trouble }) => trouble !== null);
  const excused = results.filter((each) => each.excused > 0);
  const seeds = results.filter(({ isKept }) => isKept !== true);
  const kept = results.length - seeds.length;
  const invalid = seeds.filter(({ isValid }) => !isValid);
  const events = sum(({ steps }) => steps);
  const days = sum(({ serverTime }) => serverTime) / SECOND / 86_400;
  const simulated = sum(({ time }) => time) / SECOND;
  const speed =
    seconds === null
      ? ""
      : `, ${Math.round(events / seconds)} events and ${Math.round(simulated / seconds)} simulated seconds per second`;
  const share = ((100 * excused.length) / Math.max(1, results.length)).toFixed(1);
  const valid = seeds.length - invalid.length;
  return [
    `${seeds.length} seeds${kept === 0 ? "" : `, ${kept} runs of regression scripts`}${seconds === null ? "" : ` in ${seconds.toFixed(0)} s`}, ${failures.length} failed${speed}`,
    `simulated: ${(days / 365.25).toFixed(4)} server-years (${days.toFixed(2)} server-days), ${events} events`,
    failures.length === 0
      ? valid < RULE_OF_THREE
        ? "too few seeds to estimate the failure rate"
        : `failure rate: below 1 in ${Math.floor(valid / RULE_OF_THREE)} seeds, with 95 % confidence`
      : failures.map(({ name, trouble }) => `${name}: ${trouble}`).join("\n"),
    `seeds not counted (too little traffic before the first fault): ${invalid.length}${named(invalid)}`,
    ...(results[0]?.own?.hasUploads === false
      ? []
      : [
          `paths exempt from the convergence check: ${sum((each) => each.excused)}, in ${share} % of the runs${named(excused)}`,
        ]),
    ...(excused.length === 0 ? [] : [`  reasons: ${printCounts(seenIn(excused, "excuses"))}`]),
  ];
}

function describeShares(shares: Shares | null): readonly string[] {
  if (shares === null || shares.kept === 0) return [];
  const { seeds, kept } = shares;
  const part = (seconds: number): string =>
    `${seconds.toFixed(1)} s (${Math.round((100 * seconds) / (seeds + kept))} %)`;
  return [`CPU time: ${part(seeds)} for new seeds, ${part(kept)} for regression scripts`];
}

function named(results: readonly Result[]): string {
  if (results.length === 0) return "";
  const more = results.length > NAMED_MAX ? ` and ${results.length - NAMED_MAX} more` : "";
  const names = results.slice(0, NAMED_MAX).map(({ name }) => name);
  return `: ${names.join(", ")}${more}`;
}

/**
 * Returns the kinds of script line that occurred but never had an effect, such as a `fail` for a call that was never
 * made.
 */
function idleKinds(results: readonly Result[]): readonly string[] {
  const done = sumOf(results.map(({ lines }) => lines?.done ?? {}));
  const idle = sumOf(results.map(({ lines }) => lines?.idle ?? {}));
  const kinds = Object.entries(done).flatMap(([kind, times]) => ((idle[kind] ?? 0) >= times ? [kind] : []));
  return kinds.toSorted((a, b) => (a < b ? -1 : 1));
}

/** Lists the rarest fault-phase combinations, which indicate how likely the next hunt is to reach full coverage too. */
function describeRarest(cells: Counts): string {
  const seen = CELLS.filter((cell) => cells[cell] !== undefined);
  const rarest = seen.toSorted((a, b) => (cells[a] ?? 0) - (cells[b] ?? 0)).slice(0, RAREST_SHOWN);
  return `rarest: ${rarest.map((cell) => `${cell} ${cells[cell]}`).join(", ")}`;
}
