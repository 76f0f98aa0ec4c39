/** Tests the shrinker, which reduces a failing script to a minimal one. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { arbitraryScript } from "../../../../sim/scenarios/fast-check/script-arbitrary.ts";
import {
  actionOfVerb,
  printScript,
  printVerb,
  type Script,
} from "../../../../sim/scenarios/script/script.ts";
import { shrinkScript } from "../../../../sim/runner/checking/shrink.ts";
import { checkScript } from "../../../../sim/runner/checking/check-script.ts";
import { isSameViolation } from "../../../../sim/runner/checking/same-violation.ts";
import { namedServers } from "../../../../sim/runner/checking/server-references.ts";
import { InvariantViolationError } from "../../../../sim/scenarios/fast-check/invariant-property.ts";
import { preservingProperty } from "../../../../sim/scenarios/fast-check/preserving-property.ts";
import { parseScript } from "../../../../sim/scenarios/script/parse-script.ts";
import { castOf } from "../../../../sim/runner/protocols/active-protocol.ts";
import { playedOf } from "../../../../sim/runner/protocols/custom-protocol.ts";
import type { RunFailure } from "../../../../sim/runner/run.ts";
import { createCrypto } from "../../../../sim/world/determinism/cached-crypto.ts";
import { checkProperty } from "../../../../sim/scenarios/fast-check/run-arbitraries.ts";

function scriptOf(text: string): Script {
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(parsed.what);
  return parsed.script;
}

function failureAt(host: string, detail: string): RunFailure {
  return { code: "taken_early", host, detail, step: 1, time: 0 };
}

const crashes = ({ lines }: Script): number => lines.filter(({ verb }) => verb.kind === "crash").length;

test("the shrunk script still fails and contains only the lines needed to fail", async () => {
  let shrunk = 0;
  await fc.assert(
    fc.property(
      arbitraryScript({ nodesMax: 4, linesMax: 12, lengthMs: 12_000, including: ["crash", "crash"] }),
      (script) => {
        // Models a bug that needs two crashes and two servers.
        const fails = (each: Script): boolean => crashes(each) >= 2 && each.cluster.nodes >= 2;
        if (!fails(script)) return;
        shrunk += 1;
        const smaller = shrinkScript(script, fails, 1_000);
        const [first, second] = smaller.lines.filter(({ verb }) => verb.kind === "crash");
        const others = smaller.lines.filter((line) => line !== first && line !== second);
        // A server that a crash names must still be created.
        expect(others.filter(({ verb }) => actionOfVerb(verb).kind !== "join")).toEqual([]);
        expect(fails(smaller)).toBe(true);
        expect(smaller.cluster.nodes).toBeLessThanOrEqual(Math.max(2, namedServers(smaller).size));
        // The shrinker may rename servers.
        const verbsOf = ({ lines }: Script): string[] =>
          lines
            .filter(({ verb }) => verb.kind === "crash")
            .map(({ verb }) => printVerb(verb).replace(/\bn\d+/g, "n"));
        expect(verbsOf(script)).toEqual(expect.arrayContaining(verbsOf(smaller)));
      },
    ),
    { numRuns: 100 },
  );
  expect(shrunk).toBeGreaterThan(10);
});

test("the shrinker removes script lines that become unnecessary once it has reduced the number of servers", () => {
  const lines = Array.from({ length: 5 }, () => ({ at: 0, verb: { kind: "pause" as const, host: "n1" } }));
  const script: Script = { seed: 1, cluster: { nodes: 4, levels: 1, append: false, disk: "weak" }, lines };
  const fails = (each: Script): boolean => each.lines.length >= Math.min(each.cluster.nodes, 3);
  const smaller = shrinkScript(script, fails, 1_000);
  expect(smaller.cluster.nodes).toBe(1);
  expect(smaller.lines).toHaveLength(1);
});

test("the shrinker removes servers although the failure needs the last one", () => {
  const lines = [{ at: 0, verb: { kind: "pause" as const, host: "n5" } }];
  const script: Script = { seed: 1, cluster: { nodes: 5, levels: 1, append: false, disk: "weak" }, lines };
  const fails = ({ cluster, lines: [line] }: Script): boolean =>
    line !== undefined && Number(printVerb(line.verb).at(-1)) <= cluster.nodes;
  const smaller = shrinkScript(script, fails, 1_000);
  expect([smaller.cluster.nodes, smaller.lines[0]?.verb]).toEqual([1, { kind: "pause", host: "n1" }]);
});

test("the shrinker keeps only those non-default kernel limits that are needed to reproduce the failure", () => {
  const limits = { gossipFanout: 2, blocksTogether: 1, scrubBlocks: 1 };
  const cluster = { nodes: 1, levels: 1, append: false, disk: "weak" as const, limits };
  const fails = (each: Script): boolean => each.cluster.limits?.blocksTogether === 1;
  expect(shrinkScript({ seed: 1, cluster, lines: [] }, fails, 1_000).cluster.limits).toEqual({
    blocksTogether: 1,
  });
});

test("stops shrinking after the maximum number of runs", () => {
  let runs = 0;
  const lines = Array.from({ length: 50 }, (_, at) => ({ at, verb: { kind: "pause" as const, host: "n1" } }));
  const script: Script = { seed: 1, cluster: { nodes: 3, levels: 1, append: false, disk: "weak" }, lines };
  const fails = (): boolean => {
    runs += 1;
    return false;
  };
  expect(shrinkScript(script, fails, 7)).toBe(script);
  expect(runs).toBe(7);
});

test.each([
  [true, "n2", "n2 serves fedcbaab at /site/p1 300ms before n1"],
  [false, "n1", "n1 serves 0a1b2c3d at /site/p1 1.5s before n3, n4"],
  [false, "n2", "n2 serves 0a1b2c3d at /site/p2 1.5s before n3, n4"],
  [false, "n2", "n2 serves 0a1b2c3d at /site/p1 1.5s after n3, n4"],
])("only numbers and IDs may differ in the same violation: %s at %s for %s", (isSame, host, detail) => {
  const original = failureAt("n2", "n2 serves 0a1b2c3d at /site/p1 1.5s before n3, n4");
  expect(isSameViolation(original, failureAt(host, detail))).toBe(isSame);
});

test("the shrinker keeps a line without which another failure has the same code", () => {
  const node = () => ({
    machine: {
      wakeAt: () => 5_000,
      step(_: unknown, now: { mono: number; wall: number }) {
        if (now.mono < 5_000) return [];
        throw new Error(now.wall > 1_700_000_050_000 ? "the clock is ahead" : "the timer has fired");
      },
    },
  });
  const script = scriptOf(
    "cluster 1\nslow n1 factor=2\nat 1s clock n1 step=+100s\nat 9s expect n1 process running",
  );
  const options = { crypto: createCrypto(), twice: false, shrinkRunsMax: 50 };
  expect(
    checkScript(script, playedOf({ cast: { node }, check: () => null }).cast, options).defect,
  ).toMatchObject({
    failure: { detail: expect.stringContaining("the clock is ahead") as string },
    shrunk: expect.stringMatching(/weak\nat 1s clock n1 .*\n(run until 9s\n)?$/) as string,
  });
});

test("the shrinker follows the failed host through its renumbering, and names only servers that exist", () => {
  const script = scriptOf(`cluster 4
join n5 peers=n1
pause n4
upload c1 /site/n4 #1 canary=n5/n2,n3,n9 to n1`);
  // The failure needs the pause of the failed host, and any canary.
  const fails = (each: Script, host: string | null): boolean =>
    new RegExp(`pause ${host}\n.*canary=`).test(printScript(each));
  expect(printScript(shrinkScript(script, fails, 1_000, "n4"))).toMatch(
    /\ncluster 2 .*\npause (n[12])\nupload c1 \/site\/n4 .*canary=(?!\1)n[12] to \1\n$/,
  );
});

test("fast-check shrinks to the smallest script with the same violation, and a later search finds another", async () => {
  let threshold = 10;
  const scripts = fc.noBias(fc.nat(1_000_000)).map((seed) => scriptOf(`seed ${seed}`));
  const property = preservingProperty(
    scripts,
    (script) =>
      new InvariantViolationError(script, failureAt(script.seed < threshold ? "n1" : "n2", "too early")),
  );
  const shrunkSeed = async () => (await checkProperty(property, { seed: 1 })).counterexample?.[0].seed;
  expect(await shrunkSeed()).toBe(10);
  threshold = Infinity;
  expect(await shrunkSeed()).toBe(0);
});

test("a failed expectation is not reduced to a script without its cause", () => {
  const script = scriptOf("cluster 1\nupload c1 /site/a #1 to n1\nat 2s expect n1 tree /site/b");
  const options = { crypto: createCrypto(), twice: false, shrinkRunsMax: 50 };
  expect(checkScript(script, castOf({}), options).defect).toMatchObject({
    failure: { code: "expectation_failed" },
    shrunk: null,
  });
});
