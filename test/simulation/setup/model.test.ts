/**
 * Runs the planner of `ciruela setup` through random scenarios, and checks its guarantees after every run.
 *
 * The seed is fixed by default. Set SETUP_RUNS=20000 to try new scenarios, and SETUP_SEED to repeat them.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { runScenario } from "./commands.ts";
import { anyScenario } from "./generator.ts";
import { explain, shrink } from "./shrink.ts";
import { checkProperty } from "../../../sim/scenarios/fast-check/run-arbitraries.ts";
import { TEST_TIMEOUT_MS } from "../../support/time-limits.ts";

const { SETUP_RUNS, SETUP_SEED } = process.env;
const RUNS = Number(SETUP_RUNS ?? 200);
const SEED = Number(SETUP_SEED ?? (SETUP_RUNS === undefined ? 1 : Date.now()));
const TIMEOUT_PER_RUN_MS = 1_000;

const STEPS = `confirm validate check_network create_configuration check_requirements pin_keys save_revision save_target
  save_servers revoke configure write_keys await_keys upload upgrade install initialise start add_peers finish_join
  remove_peers await_removal uninstall finish_removal verify`;
const SITUATIONS = [
  ...STEPS.split(/\s+/).map((kind) => `step ${kind}`),
  ...["stale_checkout", "no_majority", "member_down"].map((reason) => `fault ${reason}`),
  ...["success", "failure", "killed"].map((outcome) => `a run is repeated after its outcome ${outcome}`),
  "a run removes a key",
  "a run removes a server",
  "a revocation is pending without consent",
  "a checkout has a revoked key",
  "a user restores a revoked key",
  "a server has joined again since its line was deleted",
  "an old job runs",
  "a job applies the newest commit",
];

test(`setup keeps its guarantees in ${RUNS} scenarios of seed ${SEED}`, {
  timeout: TEST_TIMEOUT_MS + RUNS * TIMEOUT_PER_RUN_MS,
}, async () => {
  const counts = new Map<string, number>();
  const property = fc.property(anyScenario, (scenario) => runScenario(scenario, counts));
  const { counterexample } = await checkProperty(property, {
    numRuns: RUNS,
    seed: SEED,
    plugins: [fc.unbiased()],
    endOnFailure: true,
  });
  if (counterexample !== null) expect.fail(explain(shrink(counterexample[0])));
  if (SETUP_RUNS !== undefined)
    console.table(Object.fromEntries([...counts].toSorted(([a], [b]) => a.localeCompare(b))));
  expect(SITUATIONS.filter((each) => !counts.has(each))).toEqual([]);
});
