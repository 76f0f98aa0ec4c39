/**
 * Lets fast-check explore network partitions combined with servers that join, on the real kernel.
 *
 * @module-tag quick
 * @module-tag slow
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createFastCrypto } from "../../sim/cli/workers/fast-crypto.ts";
import { kernelCast } from "../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../sim/runner/run.ts";
import { arbitraryScript } from "../../sim/scenarios/fast-check/script-arbitrary.ts";
import { createCrypto } from "../../sim/world/determinism/cached-crypto.ts";

const RUNS = 20;

test("no invariant is violated when servers join a partitioned cluster during uploads", async () => {
  const crypto = createCrypto(await createFastCrypto());
  const scripts = arbitraryScript({
    nodesMin: 2,
    nodesMax: 3,
    linesMax: 5,
    lengthMs: 3_000,
    verbs: ["upload", "cut", "split", "flap", "heal", "join", "leave", "crash", "when"],
    including: ["split", "join", "upload"],
  });
  let meaningful = 0;
  await fc.assert(
    fc.property(scripts, (script) => {
      const downloaders = new Set<string>();
      const marked = (host: string, mark: string): unknown =>
        mark === "download_done" && downloaders.add(host);
      const { failure, faults } = runScript(script, kernelCast, { crypto, marked, counted: true });
      expect(failure?.detail).toBeUndefined();
      const isPartitioned = "split" in faults || "partial" in faults;
      if (isPartitioned && downloaders.has(`n${script.cluster.nodes + 1}`)) meaningful += 1;
    }),
    { seed: 70, numRuns: RUNS, plugins: [fc.unbiased()] },
  );
  // In most runs, a partition must take effect and the new server must receive an image.
  expect(meaningful).toBeGreaterThan(RUNS / 2);
});
