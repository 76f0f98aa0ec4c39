/**
 * Classifies script lines by kind, such as `fail sync io` or `pause`, so that a hunt can report the kinds that never
 * had an effect.
 */
import type { RunReport } from "../../runner/checking/check-script.ts";
import { countOccurrences } from "../../runner/checking/counters.ts";
import type { CoverageCounts } from "../../runner/faults/fault-coverage.ts";

/** For each kind of script line, how often it occurred (`done`) and how often it had no effect (`idle`). */
export type ScriptLineCounts = { readonly done: CoverageCounts; readonly idle: CoverageCounts };

/**
 * Counts the script lines of a run by kind. A failed run counts nothing, because it ended before all its lines could
 * take effect.
 */
export function countLineKinds({ script, idle, defect }: RunReport): ScriptLineCounts {
  if (defect !== null) return { done: {}, idle: {} };
  return {
    done: countOccurrences(script.split("\n").flatMap(lineKindsOf)),
    idle: countOccurrences(idle.flatMap(lineKindsOf)),
  };
}

/**
 * Returns the coverage categories of a script line, such as `pause`. A `when` line has two: the phase that it waits
 * for, and its action.
 */
export function lineKindsOf(line: string): readonly string[] {
  const text = line.replace(/^at \S+ /, "");
  const whenMatch = /^when \S+ (\S+)(?: (?:(?:nth|call)=|[+-]\d)\S+)* (.+)$/.exec(text);
  if (whenMatch !== null) return [`when ${whenMatch[1]}`, ...lineKindsOf(whenMatch[2] ?? "")];
  const [verb = "", , call = "", code = ""] = text.split(" ");
  if (verb === "" || verb === "seed" || verb === "cluster") return [];
  return [verb === "fail" ? `fail ${call} ${code.replace(/:$/, "")}` : verb];
}
