/**
 * Checks that the simulator detects mutants (injected bugs), and tests its commands on the resulting failures.
 *
 * After changing the kernel, run this quick check that every mutant still applies:
 *
 *   npx vitest run test/simulation/mutants/mutant-files.test.ts
 *
 * @module-tag slow
 */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { aroundAll, expect, test } from "vitest";
import { detectByScript, hasScript } from "../../../sim/cli/mutation/script-detection.ts";
import { withWarmWorkers } from "../../../sim/cli/workers/task-runner.ts";
import { allMutants, readMutant } from "../../../sim/cli/mutation/mutant-file.ts";
import { currentBuild } from "../../../sim/cli/current-build.ts";
import { formatProvenance } from "../../../sim/scenarios/script/provenance.ts";
import { runSimulatorInProcess, setUpSimulator } from "../cli/run-simulator.ts";

const { simWithInput } = setUpSimulator();

const PROVENANCE = formatProvenance(currentBuild());
const BUGS = allMutants().filter(hasScript);

aroundAll((tests) => withWarmWorkers(BUGS, tests));

/** Returns the first seed that fails with `reported_early`, which depends on the generators. */
async function findFailingSeed(): Promise<string> {
  const args = "--seeds 1..20 --mutant reported_early --no-shrink --jobs 1".split(" ");
  const { out } = await runSimulatorInProcess(...args);
  const [, seed = ""] = /^to replay: npm run sim -- --seed (\d+) --mutant reported_early$/m.exec(out) ?? [];
  expect(seed, out).not.toBe("");
  return seed;
}

test.each(BUGS)("the recorded script detects the mutant $name", async (bug) => {
  const { file, text, oracles } = bug.script;
  // `testFixedScripts` runs these files without a mutant, but does not compare two runs.
  const isKnownToPass =
    /^test\/simulation\/(regressions|behaviour)\/.*\.sim$/.test(file ?? "") &&
    text === "" &&
    !oracles.includes("nondeterminism");
  const { isDetected, description } = await detectByScript(bug, isKnownToPass);
  expect(isDetected, description).toBe(true);
});

test.each([
  ["SURVIVED", "seed 1\ncluster 1\n"],
  ["INSTEAD OF too_fast", "seed 1\ncluster 1\nat 1s upload c1 /site/a #1 files=1 to n1\n"],
])("a script that does not fail as recorded is reported with %s", async (words, text) => {
  const bug = { ...readMutant("reported_early"), script: { oracles: ["too_fast"], file: null, text } };
  expect(await detectByScript(bug)).toEqual({
    isDetected: false,
    description: expect.stringContaining(words),
  });
});

test("`mutants` runs the recorded script or test of each bug", async () => {
  const { code, out } = await runSimulatorInProcess("mutants", "reported_early", "B16-mask-before-write");
  expect(out).toMatch(/^reported_early: script, false_success\n[^]*\nB16 .* killed\n/);
  expect(out).toMatch(/\nAll 2 planted bugs were detected.\n$/);
  expect(code).toBe(0);
});

test("`mutants --seeds` reports the first seed that finds a bug, and exits with status 1 if there is none", async () => {
  const args = ["reported_early", "far_time_believed", "--seeds", "3", "--jobs", "1"];
  const { code, out } = await runSimulatorInProcess("mutants", ...args);
  expect(out).toMatch(/^reported_early: seed \d, \w+, \d lines\nfar_time_believed: not found in 3 seeds\n/);
  expect(code).toBe(1);
});

test("hunt --keep-going runs every seed after a failure and exits with status 1", async () => {
  const mutantArgs = ["--mutant", "reported_early", "--jobs", "1"];
  const { code, out, err } = await runSimulatorInProcess(
    "hunt",
    "--seeds",
    "3..6",
    "--keep-going",
    ...mutantArgs,
  );
  expect(code).toBe(1);
  expect(out).toMatch(/^4 seeds in \d+ s, [2-4] failed/);
  expect(out).toMatch(/^false_success: \d runs?$/m);
  expect(out).toMatch(/npm run sim -- shrink --seed \d --mutant reported_early$/m);
  expect(err).toMatch(/^seed \d: false_success: /m);
});

test("the simulator's `why` command explains a failing seed, and the results of sharded runs can be merged", async () => {
  const why = await runSimulatorInProcess(
    "why",
    "--seed",
    await findFailingSeed(),
    "--mutant",
    "reported_early",
  );
  expect(why.code).toBe(1);
  expect(why.out).toMatch(/n\d sends GetBlocks? to /);
  expect(why.out).toMatch(/ sends GetBlocks? response to /);
  expect(why.out).toMatch(
    /Invariant violated: false_success \(a server that confirms a version has that version\): /,
  );
  const directory = await mkdtemp(join(tmpdir(), "ciruela-shards-"));
  try {
    const files = ["1/2", "2/2"].map((shard) => join(directory, shard.replace("/", "-")));
    for (const [at, file] of files.entries()) {
      const shard = await runSimulatorInProcess(
        "--seeds",
        "1..3",
        "--shard",
        `${at + 1}/2`,
        "--jobs",
        "1",
        "--out",
        file,
      );
      expect(shard.code, shard.out).toBe(0);
    }
    const [first = "", second = ""] = files;
    const merged = await runSimulatorInProcess("merge", second, first, first);
    expect(merged.out).toMatch(/^3 seeds, 0 failed/);
    expect(merged.out).toContain("failure rate: below 1 in 1 seeds, with 95 % confidence");
  } finally {
    await rm(directory, { recursive: true });
  }
});

test("reports when a saved script no longer fails or contains an unknown verb", async () => {
  const directory = await mkdtemp(join(tmpdir(), "ciruela-script-"));
  const file = join(directory, "old.sim");
  try {
    await writeFile(file, "// fails: acked_lost\nseed 1\ncluster 2\nat 1s start n1\n");
    const replayed = await runSimulatorInProcess("replay", file);
    expect(replayed.code, replayed.err).toBe(0);
    expect(replayed.out).toContain("had no effect: at 1s start n1");
    expect(replayed.out).toContain("this script failed with acked_lost when it was saved, and now passes");
    await writeFile(file, "seed 1\nat 1s crush n1\n");
    const invalid = await runSimulatorInProcess("replay", file);
    expect(invalid.code).toBe(64);
    expect(invalid.err).toContain("old.sim:2: invalid script: crush is not a verb");
  } finally {
    await rm(directory, { recursive: true });
  }
});

test("prints a reduced script and the command that reproduces a failing run", async () => {
  const seed = await findFailingSeed();
  const { code, out, err } = await runSimulatorInProcess("--seed", seed, "--mutant", "reported_early");
  expect(code).toBe(1);
  expect(err).toMatch(/^reduced the script from \d+ to \d+ lines? in \d+ runs and [\d.]+ s$/m);
  expect(out).toMatch(/^seed \d+: false_success: n\d confirmed the upload of c[\dx]+, but has /);
  expect(out).toMatch(/^at step \d+, \d+(us|ms|s) of simulated time$/m);
  expect(out).toContain(
    `npm run sim -- --script - --mutant reported_early <<'END'\n${PROVENANCE}\nseed ${seed}\ncluster`,
  );
  expect(out).toMatch(/\ndigest [0-9a-f]{32}\n$/);
});

test("exits with status 64 when the mutant or the script does not exist", async () => {
  const unknown = await runSimulatorInProcess("--seed", "1", "--mutant", "no_such");
  expect(unknown.code).toBe(64);
  expect(unknown.err).toContain("winner_reversed");
  const missing = await runSimulatorInProcess("--script", "/no/such.sim");
  expect([missing.code, missing.out]).toEqual([64, ""]);
});

test("prints help to standard output", async () => {
  const { code, out } = await runSimulatorInProcess("--help");
  expect(code).toBe(0);
  expect(out).toContain("Debug a failure:");
  expect((await runSimulatorInProcess("run", "--help")).out).toContain("--seeds A..B");
  expect((await runSimulatorInProcess("why", "--help")).out).toMatch(/^Usage: npm run sim -- why /);
});

test("the demo finds, reduces and explains a mutant's failure, then suggests the next command", async () => {
  const { code, out, err } = await runSimulatorInProcess("demo", "--jobs", "1");
  expect(err).toBe("");
  expect(code).toBe(0);
  const positions = [
    "The bug, in kernel/",
    "Running seeds until one violates an invariant ...",
    "Reducing the script ...",
    "enough to reproduce the failure:\n\n  seed ",
    "What happened",
    "Invariant violated: false_success",
    "Without the bug, the same script passes.",
    "npm run sim -- hunt --minutes 5",
  ].map((words) => out.indexOf(words));
  expect(positions).toEqual(positions.toSorted((a, b) => a - b));
  expect(positions[0]).toBeGreaterThanOrEqual(0);
  expect(out).toMatch(/n\d confirmed the upload of c\d+, but has /);
  expect(out).not.toMatch(/confirmed #\d+/);
});

test("replays a mutant's counterexample from a file and from standard input", async () => {
  const mutantArgs = ["--mutant", "reported_early"];
  const found = await runSimulatorInProcess("property", ...mutantArgs);
  expect(found.code).toBe(1);
  expect(found.out).toMatch(/^\/\/ (\w+): [^]*\n\/\/ fails: \1\n\/\/ simulator: .+\nseed \d+\ncluster /);
  const directory = await mkdtemp(join(tmpdir(), "ciruela-found-"));
  try {
    const file = join(directory, "found.sim");
    await writeFile(file, found.out);
    for (const again of [
      await runSimulatorInProcess("replay", file, ...mutantArgs),
      await simWithInput(found.out, "replay", "-", ...mutantArgs),
    ]) {
      expect(again.code).toBe(1);
      const [, code] = /^\/\/ fails: (\w+)$/m.exec(found.out) ?? [];
      expect(again.out).toContain(`this script failed with ${code} when it was saved, and still does`);
    }
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});
