/** Accumulates which changed lines of the kernel have run, and formats the result for `hunt --since`. */
import { sumBy } from "../../runner/checking/counters.ts";
import type { Probe } from "./line-probes.ts";
import type { ProbeHits } from "./worker-protocol.ts";

/** The changed lines of one file that contain code. `partlyRan` have run, apart from a branch within the line. */
export type FileCoverage = {
  readonly file: string;
  readonly lines: number;
  readonly neverRan: readonly number[];
  readonly partlyRan: readonly number[];
};

export type ChangeCoverage = { add(hits: ProbeHits): void; result(): readonly FileCoverage[] };

export function createChangeCoverage(probes: readonly Probe[]): ChangeCoverage {
  const hasRun = new Uint8Array(probes.length);
  let loaded = "";
  return {
    add({ atLoad, inRun }) {
      loaded = atLoad;
      for (let at = 0; at < probes.length; at++) if (inRun.charCodeAt(at) > 0) hasRun[at] = 1;
    },
    result() {
      const files = new Map<string, Map<number, boolean[]>>();
      for (const [at, { file, line, isChanged }] of probes.entries()) {
        // Code that runs only while the modules load, such as a table, shows nothing about the search.
        if (!isChanged || (hasRun[at] === 0 && loaded.charCodeAt(at) > 0)) continue;
        const lines = files.get(file) ?? new Map<number, boolean[]>();
        files.set(file, lines.set(line, [...(lines.get(line) ?? []), hasRun[at] === 1]));
      }
      return [...files]
        .toSorted(([a], [b]) => (a < b ? -1 : 1))
        .map(([file, lines]) => {
          const where = (matches: (ran: readonly boolean[]) => boolean): readonly number[] =>
            [...lines].flatMap(([line, ran]) => (matches(ran) ? [line] : [])).toSorted((a, b) => a - b);
          return {
            file,
            lines: lines.size,
            neverRan: where((ran) => !ran.includes(true)),
            partlyRan: where((ran) => ran.includes(true) && ran.includes(false)),
          };
        });
    },
  };
}

export function describeChangeCoverage(commit: string, files: readonly FileCoverage[]): string {
  const total = sumBy(files, ({ lines }) => lines);
  if (total === 0) return `no line of kernel code that a run could reach has changed since ${commit}`;
  const ran = total - sumBy(files, ({ neverRan }) => neverRan.length);
  const partly = sumBy(files, ({ partlyRan }) => partlyRan.length);
  const percent = (Math.floor((1_000 * ran) / total) / 10).toFixed(1);
  const rows = files
    .filter(({ neverRan, partlyRan }) => neverRan.length + partlyRan.length > 0)
    .map(({ file, lines, neverRan, partlyRan }) => {
      const parts = [
        `${lines - neverRan.length} of ${lines}`,
        ...(neverRan.length === 0 || neverRan.length === lines ? [] : [`never: ${formatRanges(neverRan)}`]),
        ...(partlyRan.length === 0 ? [] : [`in part: ${formatRanges(partlyRan)}`]),
      ];
      return `  ${file}  ${parts.join("; ")}`;
    });
  return [
    ...(rows.length === 0 ? [] : ["changed lines that never ran, or ran only in part:", ...rows]),
    `${ran} of the ${total} lines that changed since ${commit} have run (${percent} %), ${partly} of them only in part`,
  ].join("\n");
}

function formatRanges(lines: readonly number[]): string {
  const starts = lines.filter((line, at) => lines[at - 1] !== line - 1);
  const ends = lines.filter((line, at) => lines[at + 1] !== line + 1);
  return starts.map((start, at) => (start === ends[at] ? `${start}` : `${start}-${ends[at]}`)).join(", ");
}
