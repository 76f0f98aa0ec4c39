/**
 * Classifies script lines by kind, such as `fail sync io` or `pause`, so that a hunt can report the kinds that never
 * had an effect.
 */
import type { Finding } from "../check/check.ts";
import { countOf } from "../check/counts.ts";
import type { Counts } from "../run/tally.ts";

/** For each kind of script line, how often it occurred (`done`) and how often it had no effect (`idle`). */
export type LineCounts = { readonly done: Counts; readonly idle: Counts };

/**
 * Counts the script lines of a run by kind. A failed run counts nothing, because it ended before all its lines could
 * take effect.
 */
export function lineCountsOf({ script, idle, trouble }: Finding): LineCounts {
  if (trouble !== null) return { done: {}, idle: {} };
  return { done: countOf(script.split("\n").flatMap(kindsOf)), idle: countOf(idle.flatMap(kindsOf)) };
}

/** Returns the kinds of a script line. A `when` line has two: the phase that it waits for, and its action. */
export function kindsOf(line: string): readonly string[] {
  const text = line.replace(/^at \S+ /, "");
  const waiting = /^when \S+ (\S+)(?: (?:(?:nth|call)=|[+-]\d)\S+)* (.+)$/.exec(text);
  if (waiting !== null) return [`when ${waiting[1]}`, ...kindsOf(waiting[2] ?? "")];
  const [verb = "", , call = "", code = ""] = text.split(" ");
  if (verb === "" || verb === "seed" || verb === "cluster") return [];
  return [verb === "fail" ? `fail ${call} ${code.replace(/:$/, "")}` : verb];
}
