/** Tests the script runner and the invariants against a toy protocol, both correct and with deliberate bugs. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { filterForProtocol } from "../../../sim/runner/protocols/script-filter.ts";
import { arbitraryScript } from "../../../sim/scenarios/fast-check/script-arbitrary.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { generateScript } from "../../../sim/scenarios/generators/generate-scenario.ts";
import { runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { printScript, type Script } from "../../../sim/scenarios/script/script.ts";
import { formatTraceStep } from "../../../sim/world/determinism/trace.ts";
import { suited, toyCast, type ToyBug } from "../../../sim/examples/toy-cluster.ts";

const fast = await createFastCrypto();
const crypto = createCrypto(fast);
const planScript = (seed: number): Script => suited(generateScript(seed));

function scriptOf(text: string): Script {
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(`${parsed.line}: ${parsed.what}`);
  return parsed.script;
}

const FAULT_FREE_SCRIPT = scriptOf(`
seed 1
cluster 3
at 500ms upload c1 /site/current #7 files=5 to n1
at 3s upload c2 /site/current #8 files=5 to n2
at 4s join n4 peers=n1
`);

test("a run that exceeds its event limit fails, and names the host", () => {
  const { failure, steps } = runScript(FAULT_FREE_SCRIPT, toyCast("none"), {
    built: ({ trace }) => trace.limitSteps(20),
  });
  expect(steps).toBe(21);
  expect(failure?.code).toBe("machine_failed");
  expect(failure?.detail).toContain(`${failure?.host}: the run exceeds its limit of 20 events`);
});

describe("a correct toy protocol", () => {
  test("converges on the newest version on every server, including one that joined late", () => {
    const outcome = runScript(FAULT_FREE_SCRIPT, toyCast("none"));
    expect(outcome.failure).toBeNull();
    expect(outcome.convergedAfter).not.toBeNull();
    expect(outcome.excused).toEqual([]);
    const trees = outcome.world
      .hosts()
      .filter(({ name }) => name.startsWith("n"))
      .map(({ disk }) => disk.tree("/srv/site" as never).get("current/number"));
    expect(trees.map((entry) => entry?.kind === "file" && Buffer.from(entry.bytes).toString())).toEqual(
      Array.from({ length: 4 }, () => "8"),
    );
  });

  test("a correct toy protocol violates no invariant in generated scenarios, and each seed gives a reproducible run digest", () => {
    const digests = new Set<string>();
    for (let seed = 4; seed < 16; seed++) {
      const script = planScript(seed);
      const once = runScript(script, toyCast("none"), { crypto });
      expect(once.failure, printScript(script)).toBeNull();
      if (seed % 4 === 0)
        expect(runScript(script, toyCast("none"), { crypto: createCrypto(fast) }).digest).toBe(once.digest);
      const reparsed = scriptOf(printScript(script));
      if (seed % 4 === 1)
        expect(runScript(reparsed, toyCast("none"), { crypto: createCrypto(fast) }).digest).toBe(once.digest);
      digests.add(once.digest);
    }
    expect(digests.size).toBe(12);
  });

  test("a correct toy protocol violates no invariant in random scripts from fast-check", async () => {
    await fc.assert(
      fc.property(arbitraryScript(), (drawn) => {
        const script = suited(
          filterForProtocol(drawn, toyCast("none"), { uploads: true, disk: true, end: true }),
        );
        expect(runScript(script, toyCast("none"), { crypto }).failure, printScript(script)).toBeNull();
      }),
      { seed: 1, numRuns: 60 },
    );
  });
});

describe("a toy protocol with a deliberate bug", () => {
  const EXPECTED_VIOLATIONS: Record<Exclude<ToyBug, "none">, readonly string[]> = {
    no_sync: ["mixed_tree"],
    no_winner: ["went_back", "not_converged", "acked_lost"],
    in_place: ["mixed_tree", "went_back"],
    forgets: ["went_back", "not_converged", "acked_lost", "append_replaced"],
    no_gossip: ["not_converged"],
    asserts: ["machine_failed"],
  };

  test.each(Object.entries(EXPECTED_VIOLATIONS))(
    "detects the bug %s and reports the expected violation",
    (bug, codes) => {
      let seed = 0;
      let outcome = runScript(planScript(seed), toyCast(bug as ToyBug), { crypto });
      while (outcome.failure === null && seed < 200) {
        seed += 1;
        outcome = runScript(planScript(seed), toyCast(bug as ToyBug), { crypto });
      }
      expect(codes).toContain(outcome.failure?.code);
      expect(outcome.world.trace.recent().map(formatTraceStep).join("\n")).toContain(" n");
    },
  );
});

test("removing later script lines does not change the events before them", () => {
  const text = `
seed 3
cluster 3
link n1>n2 loss=30/100
at 500ms upload c1 /site/current #7 files=5 to n1
at 6s pause n3
at 7s resume n3
`;
  const firstSeconds = (script: Script) => {
    const seen: string[] = [];
    const outcome = runScript(script, toyCast("none"));
    for (const moment of outcome.world.trace.recent()) {
      if (moment.time < 6_000_000) seen.push(formatTraceStep(moment));
    }
    return seen;
  };
  const whole = firstSeconds(scriptOf(text));
  const reduced = firstSeconds(scriptOf(text.replace(/at [67]s .*\n/g, "at 7s heal\n")));
  expect(whole.length).toBeGreaterThan(20);
  expect(reduced).toEqual(whole);
});
