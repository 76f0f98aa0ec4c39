/**
 * Checks that every guarantee has a planted bug that its invariant detects. `mutant-detection.test.ts` runs the scripts
 * whose oracle codes are compared here.
 */
import { readdirSync } from "node:fs";
import { expect, test } from "vitest";
import { allMutants, readProjectSource } from "../../../sim/cli/mutation/mutant-file.ts";

const INVARIANTS_DIRECTORY = "sim/invariants/guarantees/";

// A bug with several codes does not show which invariant detects it.
const oracles = allMutants().flatMap(({ script }) => (script?.oracles.length === 1 ? script.oracles : []));
const invariants = readdirSync(new URL(`../../../${INVARIANTS_DIRECTORY}`, import.meta.url))
  .map((file) => ({ file, source: readProjectSource(INVARIANTS_DIRECTORY + file) }))
  .filter(({ source }) => source.includes("): Invariant {"));

test.each(invariants)("the invariant in $file detects a planted bug", ({ source }) => {
  expect(oracles.filter((oracle) => source.includes(`"${oracle}"`))).not.toEqual([]);
});
