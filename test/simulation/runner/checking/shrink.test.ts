/** Tests the shrinker, which reduces a failing script to a minimal one. */
import fc from "fast-check";
import { expect, test } from "vitest";
import { arbitraryScript } from "../../../../sim/scenarios/fast-check/script-arbitrary.ts";
import { printVerb, type Script } from "../../../../sim/scenarios/script/script.ts";
import { shrinkScript } from "../../../../sim/runner/checking/shrink.ts";

const crashes = ({ lines }: Script): number => lines.filter(({ verb }) => verb.kind === "crash").length;

test("the shrunk script still fails and contains only the lines needed to fail", () => {
  let shrunk = 0;
  fc.assert(
    fc.property(
      arbitraryScript({ nodesMax: 4, linesMax: 12, lengthMs: 12_000, including: ["crash", "crash"] }),
      (script) => {
        // Models a bug that needs two crashes and two servers.
        const fails = (each: Script): boolean => crashes(each) >= 2 && each.cluster.nodes >= 2;
        if (!fails(script)) return;
        shrunk += 1;
        const smaller = shrinkScript(script, fails, 1_000);
        expect(smaller.lines.map(({ verb }) => verb.kind)).toEqual(["crash", "crash"]);
        expect(smaller.cluster.nodes).toBe(2);
        // The shrinker may rename servers.
        const verbsOf = ({ lines }: Script): string[] =>
          lines.map(({ verb }) => printVerb(verb).replace(/\bn\d+/g, "n"));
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
