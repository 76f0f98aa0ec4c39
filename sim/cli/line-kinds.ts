/** Kinds of script lines, so that a campaign can tell which of them never changed anything: `fail sync io`, `pause`. */
import type { Finding } from "../check/check.ts";
import { countOf } from "../check/counts.ts";
import type { Counts } from "../run/tally.ts";

/** How often each kind of line was in a script, and how often it met nothing it could change. */
export type LineCounts = { readonly done: Counts; readonly idle: Counts };

/** Nothing of a run that failed: it ended before its lines had their time. */
export function lineCountsOf({ script, idle, trouble }: Finding): LineCounts {
  if (trouble !== null) return { done: {}, idle: {} };
  return { done: countOf(script.split("\n").flatMap(kindsOf)), idle: countOf(idle.flatMap(kindsOf)) };
}

/** Of a line that waits for a phase two: the phase, and what is to be done there. */
export function kindsOf(line: string): readonly string[] {
  const text = line.replace(/^at \S+ /, "");
  const waiting = /^when \S+ (\S+)(?: (?:(?:nth|call)=|[+-]\d)\S+)* (.+)$/.exec(text);
  if (waiting !== null) return [`when ${waiting[1]}`, ...kindsOf(waiting[2] ?? "")];
  const [verb = "", , call = "", code = ""] = text.split(" ");
  if (verb === "" || verb === "seed" || verb === "cluster") return [];
  return [verb === "fail" ? `fail ${call} ${code.replace(/:$/, "")}` : verb];
}
