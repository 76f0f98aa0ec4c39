/** Tests that `why` shows discarded calls, clones, and the origin of a wrong block. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createCausalTracer } from "../../sim/reports/trace/causal-trace.ts";
import { castOf } from "../../sim/runner/protocols/active-protocol.ts";
import { runScript } from "../../sim/runner/run.ts";
import { parseScript } from "../../sim/scenarios/script/parse-script.ts";
import { runSimulatorInProcess } from "./cli/run-simulator.ts";

const CLONING = `cluster 1 clones=yes verifiedCacheBytesMin=1
at 1s upload c1 /site/a #370 files=1 bytes=1100000 to n1
at 3s upload c2 /site/a #371 files=1 bytes=1100000 to n1`;

/** Explains a failure at the end of a script that passes, and checks that the recording has not changed the run. */
function explain(script: string, detail = ""): string {
  const parsed = parseScript(script);
  if (!parsed.ok) throw new Error(parsed.what);
  const tracer = createCausalTracer();
  const { time, steps, digest } = runScript(parsed.script, castOf({}), tracer);
  expect(digest).toBe(runScript(parsed.script, castOf({})).digest);
  const { sentences } = tracer.explain({ code: "mixed_tree", detail, host: "n1", step: steps, time });
  return sentences.map(({ text }) => text).join("\n");
}

async function why(script: string, mutant: string): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-why-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "found.sim"), script);
  return (await runSimulatorInProcess("why", join(directory, "found.sim"), "--mutant", mutant)).out;
}

test("a missing flush shows as a discarded write to a live file, with its request", async () => {
  const out = await why(
    "seed 1\ncluster 1\nat 1s upload c1 /site/a #2 files=3 bytes=200 to n1\nat 2s crash n1 disk=weak",
    "files_not_synced",
  );
  expect(out).toMatch(
    /! n1 disk: the power cut discards the write of .+ \(in write_blocks, at \d+ms\); the file is now \/srv\/site\/a\//,
  );
  expect(out).toMatch(/! n1 block 0: the power cut at 2s changed it after the write of /);
});

test("a wrong clone shows as the first wrong block, its real content and the call", async () => {
  const out = await why(CLONING, "clone_from_wrong_offset");
  // The second version changes block 6, so the second run of clones starts at block 7.
  expect(out).toMatch(
    /block 7 of \/site\/a\/pages0 differs from the upload of c2 .*holds block 0 of pages0 in the upload of c1/,
  );
  expect(out).toMatch(
    /block 7: it comes from the clone of blocks 0\.\.20 of \S+ to blocks 7\.\.27 of \S+ \(in prepare_stage/,
  );
});

test("lists the directory operations that a power cut discards, and none that were synced", () => {
  const upload = "cluster 1\nat 1s upload c1 /site/a #1 files=12 to n1\n";
  expect(explain(`${upload}at 1s when n1 committing call=sync:1 crash n1 disk=weak`)).toMatch(
    /^! n1 disk: the power cut discards the (create_file|rename) of \/\S+ .*\(in \w+, at \d+ms\)$/m,
  );
  expect(explain(`${upload}at 3s crash n1 disk=weak`)).not.toMatch(/discards .*\/srv\/site\/a\b/);
});

test("shows correct clones, and blames a fault and not a call for an edited block", () => {
  const text = explain(`${CLONING}\nat 60s edit n1 images nth=0`);
  expect(text).toMatch(
    /^\+ n1 disk: clone of blocks 7\.\.27 of \/srv\/site\/a\/pages0 to blocks 7\.\.27 of /m,
  );
  expect(text.match(/^! n1 block \d+: .*/gm)).toEqual([
    expect.stringContaining("the fault at 60s changed it after the "),
  ]);
});

test("finds a wrong file outside the live tree if the failure names it", () => {
  const script = `${CLONING.replace("clones=yes", "versions=2")}\nat 5s edit n1 images nth=0`;
  expect(explain(script)).not.toContain("differs from");
  expect(explain(script, '"pages0" has the wrong content')).toMatch(
    /^! n1 block \d+ of \/srv\/site\/\.tmp\S+\/pages0 differs from the upload of c1 /m,
  );
});
