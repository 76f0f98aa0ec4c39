/** Records which sampled mutants each test file reaches. The simulator's `mutate` command calls it from the setup file of its copy. */
import { writeFileSync } from "node:fs";
import { afterAll, expect } from "vitest";
import { takeHits } from "../../sim/cli/mutation/sample/switches.ts";

/** Writes the hits and the duration of the current test file to `FILE.hits` when its tests have ended. */
export function recordMutantHits(): void {
  const [path, startedAt] = [expect.getState().testPath, Date.now()];
  afterAll(() =>
    writeFileSync(`${path}.hits`, JSON.stringify({ hits: takeHits(), ms: Date.now() - startedAt })),
  );
}
