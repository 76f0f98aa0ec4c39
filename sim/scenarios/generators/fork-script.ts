/** Forks a script: keeps its lines up to a given time, and replaces the rest with a different continuation. */
import { generateScript } from "./generate-scenario.ts";
import type { Line, Script } from "../script/script.ts";

/**
 * Verbs that define the workload and the servers' configuration. A forked script never takes them from the seed that
 * supplies its new faults.
 */
const FIXED_VERBS: ReadonlySet<Line["verb"]["kind"]> = new Set(["upload", "command", "config"]);

/** Returns the script's lines before `at` (in virtual microseconds), followed by `lines`. */
export function withContinuation(script: Script, at: number, lines: readonly Line[]): Script {
  const past = script.lines.filter((line) => line.at < at);
  // Later expectations describe the original continuation.
  const expectations = script.expectations?.filter((each) => !each.isFinal && each.at < at);
  return {
    ...script,
    ...(expectations && { expectations }),
    lines: [...past, ...lines].toSorted((a, b) => a.at - b.at),
  };
}

/**
 * Returns the script's lines before `at`, its later uploads and commands, and the faults of another seed shifted by `at`.
 *
 * The run is identical up to `at`, because its random decisions still use the original seed.
 */
export function withGeneratedContinuation(script: Script, at: number, seed: number): Script {
  const uploads = script.lines.filter(
    (line) => line.at >= at && FIXED_VERBS.has(line.verb.kind) && line.verb.kind !== "config",
  );
  const generated = generateScript(seed, script.cluster.nodes).lines.filter(
    ({ verb }) => !FIXED_VERBS.has(verb.kind),
  );
  const faults = generated.map((line) => ({ ...line, at: at + line.at }));
  return withContinuation(script, at, [...uploads, ...faults]);
}
