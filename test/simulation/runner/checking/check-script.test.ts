/** Tests `check`, which runs one script and reports invariant violations and nondeterminism. */
import { expect, test } from "vitest";
import { kernelCast } from "../../../../sim/runner/protocols/kernel-protocol.ts";
import { checkScript, type CheckOptions } from "../../../../sim/runner/checking/check-script.ts";
import { describeRunFailure } from "../../../../sim/cli/output/run-summary.ts";
import { createFastCrypto } from "../../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../../sim/world/determinism/cached-crypto.ts";
import type { ProtocolUnderTest } from "../../../../sim/runner/protocols/protocol-interface.ts";
import { parseScript } from "../../../../sim/scenarios/script/parse-script.ts";
import type { Script } from "../../../../sim/scenarios/script/script.ts";
import { toyCast } from "../../../../sim/examples/toy-cluster.ts";

const OPTIONS: CheckOptions = {
  crypto: createCrypto(await createFastCrypto()),
  twice: true,
  shrinkRunsMax: 50,
};

function scriptOf(text: string): Script {
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(parsed.what);
  return parsed.script;
}

const SCRIPT = scriptOf(`
seed 1
cluster 3
at 500ms upload c1 /site/current #7 files=5 to n1
at 2s pause n3
at 3s resume n3
at 4s upload c2 /site/current #8 files=5 to n2
`);

test("a passing run reports its trace event counts and a digest that depends on the seed", () => {
  const finding = checkScript(SCRIPT, kernelCast, OPTIONS);
  expect(finding.defect).toBeNull();
  expect(finding.marks).toMatchObject({ recovered: 3, signing: 2, download_done: 6 });
  expect(finding.digest).toMatch(/^[0-9a-f]{32}$/);
  expect(finding.digest).not.toBe(checkScript({ ...SCRIPT, seed: 2 }, kernelCast, OPTIONS).digest);
});

test("reports nondeterminism when two runs of the same script differ", () => {
  let starts = 0; // State that leaks between runs, which a real state machine must never have.
  const nondeterministic: ProtocolUnderTest = {
    ...kernelCast,
    node(spec, start) {
      starts += 1;
      return kernelCast.node(spec, { ...start, seed: `${start.seed} ${starts}` });
    },
  };
  const finding = checkScript(SCRIPT, nondeterministic, OPTIONS);
  expect(finding.defect?.kind).toBe("nondeterminism");
  const text = describeRunFailure("seed 1", finding, { what: "--seed 1", mutant: null });
  expect(text).toContain(finding.digest);
  expect(text).toContain("to replay: npm run sim -- --seed 1");
  expect(checkScript(SCRIPT, nondeterministic, { ...OPTIONS, twice: false }).defect).toBeNull();
});

test("a run without trace hashing reports the same failure as a hashed run", () => {
  const buggy = toyCast("no_gossip");
  const once = { ...OPTIONS, twice: false, shrinkRunsMax: 0 };
  expect(checkScript(SCRIPT, buggy, { ...once, hashed: false })).toEqual(checkScript(SCRIPT, buggy, once));
  expect(checkScript(SCRIPT, buggy, { ...once, hashed: false, detailed: false })).toMatchObject({
    digest: "",
    defect: { failure: { code: "not_converged" } },
  });
  const { digest, ...passing } = checkScript(SCRIPT, kernelCast, once);
  expect(digest).not.toBe("");
  expect(checkScript(SCRIPT, kernelCast, { ...once, hashed: false })).toEqual({ ...passing, digest: "" });
});

test("reports an invariant violation with its step, a shrunk script and a replay command", () => {
  const finding = checkScript(SCRIPT, toyCast("no_gossip"), OPTIONS);
  const { defect } = finding;
  if (defect?.kind !== "violation") throw new Error("the bug was not found");
  expect(defect.failure.code).toBe("not_converged");
  // Both uploads stay, because a server with an outdated version is another violation than one with none.
  expect(defect.shrunk?.split("\n").filter((line) => line.startsWith("at "))).toHaveLength(2);
  const text = describeRunFailure("seed 1", finding, { what: "--seed 1", mutant: "x" });
  expect(text).toMatch(/^seed 1: not_converged: n\d has /);
  expect(text).toMatch(/at step \d+, /);
  expect(text).toContain("to replay: npm run sim -- --seed 1 --mutant x");
  expect(text).toContain("npm run sim -- --script - --mutant x <<'END'");
  expect(text.indexOf("<<'END'")).toBeLessThan(text.indexOf("last events:"));
  expect(text).toMatch(/reduced to 2 lines; to run the reduced script/);
});
