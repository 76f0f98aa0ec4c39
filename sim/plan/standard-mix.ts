/**
 * The scenario for measuring the simulator's speed: a generated script for a given cluster size, stretched to a given
 * duration such as ten minutes.
 *
 * All times are scaled, so that outages cover the same fraction of the run as in a normal search.
 */
import { planScript } from "./plan.ts";
import type { Script } from "../script/script.ts";
import { SECOND } from "../world/timeline.ts";

/** Approximate duration of a generated scenario, in virtual microseconds. */
const PLANNED = 25 * SECOND;

/** Returns the benchmark script, stretched to `length` virtual seconds. A length of 25 leaves the script unchanged. */
export function standardMix(seed: number, nodes: number, length: number): Script {
  const script = planScript(seed, nodes);
  const factor = (length * SECOND) / PLANNED;
  return {
    ...script,
    lines: script.lines.map(({ at, ...line }) => ({ at: Math.round(at * factor), ...line })),
  };
}
