/**
 * Tests running other code in the simulator: a custom protocol with `--cast`, and the kernel of another checkout with
 * `compare`.
 *
 * @module-tag slow
 */
import { cp, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import {
  formatMetricsRows,
  toMetricsRows,
  comparisonMetrics,
} from "../../../sim/cli/commands/compare-metrics.ts";
import { bundleToText } from "../../../sim/cli/workers/bundle.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { checkScript } from "../../../sim/runner/checking/check-script.ts";
import { cast } from "../../../sim/examples/toy-cluster.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { readScript } from "../../../sim/cli/workers/workload.ts";
import { runSimulatorInProcess, setUpSimulator } from "./run-simulator.ts";

const { sim } = setUpSimulator();
const TOY = ["--cast", "sim/examples/toy-cluster.ts"];
let directory = "";
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "ciruela-cast-"));
  await writeFile(join(directory, "calm.sim"), "cluster 1\n");
});
afterAll(() => rm(directory, { recursive: true }));

test("the simulator runs a generated scenario against the custom protocol in a --cast file instead of Ciruela's kernel", async () => {
  const { code, out, err } = await sim("--seed", "8", ...TOY);
  expect(code, err).toBe(0);
  expect(out).toMatch(/^seed 8: passed/);
  expect(out).toMatch(/^trace marks: accepted \d+, .*signed \d+/m);
  expect(out).not.toContain("upload_accepted"); // Only Ciruela's own kernel emits this trace event.
});

test("the replay command for a failing custom protocol includes the --cast option", async () => {
  const file = join(directory, "silent.ts");
  const example = join(process.cwd(), "sim/examples/toy-cluster.ts");
  await writeFile(
    file,
    `import { toyCast } from ${JSON.stringify(example)};\nexport const cast = toyCast("no_gossip");\n`,
  );
  const { code, out } = await runSimulatorInProcess("--seeds", "1..20", "--jobs", "1", "--cast", file);
  expect(code).toBe(1);
  expect(out).toContain(`npm run sim -- --script - --cast ${file} <<'END'`);
});

test("the simulator explains the error when a --cast file has no `cast` export, or a checkout to compare has no kernel", async () => {
  const file = join(directory, "empty.ts");
  await writeFile(file, "export const other = 1;\n");
  const without = await runSimulatorInProcess("--seed", "1", "--cast", file);
  expect(without.code).toBe(64);
  expect(without.err).toContain(`cannot load ${file} into the simulator`);
  expect(without.err).toContain('import "cast"');
  const empty = await runSimulatorInProcess("compare", "--b", `kernel=${directory}`, "--seeds", "1..1");
  expect(empty.code).toBe(64);
  expect(empty.err).toContain("has no kernel/api.ts: give the path of a Ciruela checkout");
});

test.each([
  ["export const check = () => true;", "invalid --cast file: `check` returns true"],
  ["export const check = () => null;", '{"kind":"sing"} is not an effect'],
  ['throw new Error("too early");', "could not be run"],
])("exits with a usage error that describes a mistake in the --cast file: %s", async (line, message) => {
  const file = join(directory, "mistaken.ts");
  const node = '() => ({ machine: { step: () => [{ kind: "sing" }], wakeAt: () => Infinity } })';
  await writeFile(file, `export const cast = { node: ${node} };\n${line}\n`);
  const { code, err } = await sim("--script", join(directory, "calm.sim"), "--cast", file);
  expect([code, err]).toEqual([64, expect.stringContaining(message)]);
});

test("reports the file and line of an exception thrown by a custom server", async () => {
  const file = join(directory, "my (slip).ts");
  const node = "() => ({ machine: {\nstep: (event) => event.no.such, wakeAt: () => Infinity } })";
  await writeFile(file, `export const cast = { node: ${node} };\nexport const check = () => null;\n`);
  const { code, out } = await runSimulatorInProcess("why", join(directory, "calm.sim"), "--cast", file);
  expect([code, out]).toEqual([1, expect.stringContaining("/my (slip).ts:2)")]);
});

test("the simulator rejects a --cast file that does not exist, and a script for a custom protocol when --cast is omitted", async () => {
  const file = join(directory, "found.sim");
  await expect(bundleToText(new URL(import.meta.url), null, {}, { cast: file })).rejects.toThrow(
    "no such file",
  );
  await writeFile(file, "// fails: own_end\n");
  await expect(readScript({ kind: "script", file })).rejects.toThrow("pass --cast FILE");
  await writeFile(file, "// fails: machine_failed\n// cast: mine.ts\n");
  await expect(readScript({ kind: "script", file })).rejects.toThrow("pass --cast mine.ts");
  await expect(readScript({ kind: "script", file, hasCast: true })).resolves.toContain("fails");
});

test("bundles the kernel of another checkout in place of the local one", async () => {
  await cp("kernel", join(directory, "kernel"), { recursive: true });
  const changed = join(directory, "kernel/core/base/assert.ts");
  const text = await readFile(changed, "utf8");
  await writeFile(changed, text.replace("invariant broken:", "another kernel says:"));
  const entry = new URL("../../../sim/cli/workers/worker.ts", import.meta.url);
  const options = { format: "esm", platform: "node", packages: "external" } as const;
  const own = await bundleToText(entry, null, options);
  const other = await bundleToText(entry, null, options, { kernel: directory });
  expect(own).not.toContain("another kernel says:");
  expect(other).toContain("another kernel says:");
  expect(other).toContain("kernelProtocolWith"); // The simulator itself still comes from this checkout.
});

test("the simulator's `compare` command exports every metric of both variants as CSV or NDJSON", () => {
  const parsed = parseScript("seed 1\ncluster 2\nat 500ms upload c1 /site/current #7 files=1 to n1\n");
  if (!parsed.ok) throw new Error(parsed.what);
  const found = checkScript(parsed.script, cast, {
    crypto: createCrypto(),
    twice: false,
    shrinkRunsMax: 0,
    sent: true,
  });
  const rows = toMetricsRows([[found, found], [found]], 5, comparisonMetrics(["signed"]));
  expect(rows).toHaveLength(1);
  expect(rows[0]).toMatchObject({ seed: 5, a_failed: 0, b_failed: 0, a_signed: 1, b_signed: 1 });
  const [head, first, end] = formatMetricsRows(rows, "x.csv").split("\n");
  expect(head).toBe(
    "seed,a_failed,b_failed,a_seconds_to_agree,b_seconds_to_agree,a_datagrams,b_datagrams,a_kb_sent,b_kb_sent,a_signed,b_signed",
  );
  expect(first?.split(",")).toHaveLength(11);
  expect(end).toBe("");
  expect(JSON.parse(formatMetricsRows(rows, "x.ndjson"))).toEqual(rows[0]);
});
