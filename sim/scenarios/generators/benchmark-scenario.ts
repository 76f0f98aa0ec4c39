/**
 * The scenario for measuring the simulator's speed: a generated script for a given cluster size, stretched to a given
 * duration such as ten minutes.
 *
 * All times are scaled, so that outages cover the same fraction of the run as in a normal search.
 */
import { generateScript } from "./generate-scenario.ts";
import type { Script } from "../script/script.ts";
import { SECOND } from "../../world/hosts/timeline.ts";

/** Approximate duration of a generated scenario, in virtual microseconds. */
const SCENARIO_MICROS = 25 * SECOND;

/** Returns the benchmark script, stretched to `seconds` virtual seconds. A length of 25 leaves the script unchanged. */
export function benchmarkScript(seed: number, nodes: number, seconds: number): Script {
  const script = generateScript(seed, nodes);
  const factor = (seconds * SECOND) / SCENARIO_MICROS;
  return {
    ...script,
    lines: script.lines.map(({ at, ...line }) => ({ at: Math.round(at * factor), ...line })),
  };
}
