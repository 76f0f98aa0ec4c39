/**
 * Property tests that run the real kernel in scenarios which fast-check generates, and shrinks on failure.
 *
 * @module-tag slow
 */
import * as fc from "fast-check";
import { afterAll, describe, expect, test } from "vitest";
import { arbitraryScript } from "../../../sim/scenarios/fast-check/script-arbitrary.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { generateScript } from "../../../sim/scenarios/generators/generate-scenario.ts";
import { runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { benchmarkScript } from "../../../sim/scenarios/generators/benchmark-scenario.ts";
import { printScript, type Script } from "../../../sim/scenarios/script/script.ts";
import type { ClusterSettings } from "../../../sim/scenarios/script/cluster-grammar.ts";

const fast = await createFastCrypto();
const crypto = createCrypto(fast);
const eventCounts = new Map<string, number>();

/** Runs a script, fails if any invariant is violated, and returns the run's digest if it is `hashed`. */
function runAndCheck(script: Script, { hashed = false } = {}): string {
  const marked = (_: string, mark: string): void =>
    void eventCounts.set(mark, (eventCounts.get(mark) ?? 0) + 1);
  const { failure, digest } = runScript(script, kernelCast, { crypto, marked, counted: !hashed });
  expect(failure, printScript(script)).toBeNull();
  return digest;
}

function scriptOf(cluster: ClusterSettings, lines: readonly string[]): Script {
  const parsed = parseScript(lines.join("\n"));
  if (!parsed.ok) throw new Error(`${lines[parsed.line - 1]}: ${parsed.what}`);
  return { seed: 1, cluster, lines: parsed.script.lines.toSorted((a, b) => a.at - b.at) };
}

const disk = fc.constantFrom("weak" as const, "ordered" as const);

afterAll(() => {
  // Guard against vacuous scenarios: these trace events must have occurred at least once.
  const requiredEvents = ["download_done", "download_superseded", "listing_asked", "block_retried"];
  expect([...eventCounts.keys()]).toEqual(expect.arrayContaining(requiredEvents));
});

describe("kernel invariants", () => {
  /**
   * Clusters of 12 and 20 servers need unusually many gossip rounds until every server knows that no client is waiting.
   */
  test.each([
    [125, 12],
    [5, 20],
  ])(
    "the simulator finds no invariant violation in benchmark scenario %i on %i servers, even after the cluster goes idle",
    (seed, servers) => void runAndCheck(benchmarkScript(seed, servers, 25)),
  );

  test("the simulator finds no invariant violation in the kernel for random scripts from fast-check", async () => {
    await fc.assert(
      fc.property(arbitraryScript(), (script) => void runAndCheck(script)),
      { seed: 1, numRuns: 16, plugins: [fc.unbiased()] },
    );
  });

  test("the simulator finds no invariant violation when the power is cut during a commit", async () => {
    const scenario = fc.record({
      disk,
      cut: fc.integer({ min: 20_000, max: 250_000 }),
      slow: fc.integer({ min: 1, max: 50 }),
      how: disk,
      again: fc.boolean(),
    });
    await fc.assert(
      fc.property(scenario, ({ disk, cut, slow, how, again }) => {
        const at = 4_000_000 + cut; // In microseconds.
        const script = scriptOf({ nodes: 2, levels: 1, append: false, disk }, [
          "at 500ms upload c1 /site/current #1 files=6 to n1",
          `at 4s slow n2 factor=${slow}`,
          "at 4s upload c2 /site/current #2 files=6 to n1 n2",
          `at ${at}us crash n2 disk=${how}`,
          `at ${at + 500_000}us start n2`,
          ...(again ? [`at ${at + 520_000 + cut}us crash n2 disk=${how}`] : []),
        ]);
        runAndCheck(script);
      }),
      { numRuns: 30 },
    );
  });

  test("the scenarios of seeds 1 to 12 violate no invariant, and give the same run digest when unordered collections are shuffled", () => {
    // Twelve consecutive seeds cover every kind of generated scenario.
    for (let seed = 1; seed <= 12; seed++) {
      const script = generateScript(seed);
      const digest = runAndCheck(script, { hashed: true });
      const other = { crypto: createCrypto(fast), shuffle: 1 + (seed % 3) };
      expect(runScript(script, kernelCast, other).digest, `seed ${seed}`).toBe(digest);
    }
  });
});
