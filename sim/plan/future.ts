/** Forks a script: keeps its lines up to a given time, and replaces the rest with a different continuation. */
import { planScript } from "./plan.ts";
import type { Line, Script } from "../script/script.ts";

/** Verbs that are not taken from the other seed, because they define the workload and the servers' configuration. */
const OF_THE_BEGINNING: ReadonlySet<Line["verb"]["kind"]> = new Set(["upload", "config"]);

/** Returns the script's lines before `at` (in virtual microseconds), followed by `lines`. */
export function withFuture(script: Script, at: number, lines: readonly Line[]): Script {
  const past = script.lines.filter((line) => line.at < at);
  return { ...script, lines: [...past, ...lines].toSorted((a, b) => a.at - b.at) };
}

/**
 * Returns the script's lines before `at`, its later uploads, and the faults of another seed shifted by `at`.
 *
 * The run is identical up to `at`, because its random decisions still use the original seed.
 */
export function plannedFuture(script: Script, at: number, seed: number): Script {
  const uploads = script.lines.filter((line) => line.at >= at && line.verb.kind === "upload");
  const planned = planScript(seed, script.cluster.nodes).lines.filter(
    ({ verb }) => !OF_THE_BEGINNING.has(verb.kind),
  );
  const faults = planned.map((line) => ({ ...line, at: at + line.at }));
  return withFuture(script, at, [...uploads, ...faults]);
}
