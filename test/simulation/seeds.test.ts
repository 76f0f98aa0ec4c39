/**
 * Runs a few fixed seeds, each a cluster with its own faults. `npm run sim -- --seed N` replays one.
 *
 * @module-tag quick
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { createFastCrypto } from "../../sim/cli/workers/fast-crypto.ts";
import { kernelCast } from "../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../sim/runner/run.ts";
import { generateScript } from "../../sim/scenarios/generators/generate-scenario.ts";
import { createCrypto } from "../../sim/world/determinism/cached-crypto.ts";

const crypto = createCrypto(await createFastCrypto());

test.each([1, 2, 3, 4])("seed %i violates no invariant", (seed) => {
  expect(runScript(generateScript(seed), kernelCast, { crypto, counted: true }).failure).toBeNull();
});
