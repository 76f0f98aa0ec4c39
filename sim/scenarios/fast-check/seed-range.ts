/**
 * The seeds whose scripts fast-check draws. Every command that takes a seed can therefore replay, shrink and explain
 * a failure that fast-check found.
 */
import { generateScript } from "../generators/generate-scenario.ts";
import type { Script } from "../script/script.ts";

const FAST_CHECK_SEEDS = { from: 67_000_000_000, count: 1_000_000_000 };

/** Maps any seed into the range of fast-check. A seed of that range maps to itself. */
export function toFastCheckSeed(seed: number): number {
  return FAST_CHECK_SEEDS.from + (seed % FAST_CHECK_SEEDS.count);
}

/** Returns the script of any seed. It imports fast-check lazily, because most runs do not need it. */
export async function scriptOfSeed(seed: number, nodeCount: number | null = null): Promise<Script> {
  if (toFastCheckSeed(seed) !== seed) return generateScript(seed, nodeCount);
  return (await import("./script-arbitrary.ts")).drawScript(seed, nodeCount);
}
