/**
 * Checks that the simulator detects mutants (injected bugs), and tests its commands on the resulting failures.
 *
 * After changing the kernel, run this quick check that every mutant still applies:
 *
 *   npx vitest run test/mutants/files.test.ts
 */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { aroundAll, describe, expect, test } from "vitest";
import { codeOf } from "../../sim/cli/code.ts";
import { findingOf, withWarmWorkers } from "../../sim/cli/findings.ts";
import { allMutants } from "../../sim/cli/mutant.ts";
import { simHere as sim, simulator } from "../sim/program.ts";

const { simWithInput: fed } = simulator();

/**
 * Mutants that are detected by a seed search, each with the oracle that it violates. Each range starts at a seed that
 * fails in a short run, and includes further seeds in case the scenario generator changes.
 */
const BY_SEEDS: Readonly<Record<string, readonly [oracle: RegExp, seeds: string]>> = {
  files_not_synced: [/mixed_tree/, "208..267"],
  moved_bytes_not_owed: [/too_fast/, "243..302"],
  reported_early: [/acked_lost|false_success/, "4..23"],
};
const BUGS = allMutants().filter(({ name, scripts }) => scripts.length > 0 || name in BY_SEEDS);
const SCRIPTS = BUGS.flatMap(({ name, scripts }) => scripts.map((script) => ({ name, ...script })));

const alone = BUGS.map((bug) => [bug]);
aroundAll((tests) => withWarmWorkers(alone, tests));

describe("mutant detection", { timeout: 240_000 }, () => {
  test.each(SCRIPTS)("detects $name with its script", async ({ name, oracles, text }) => {
    expect(codeOf(await findingOf({}, { of: { script: text }, hashed: false }))).toBeNull();
    expect(oracles).toContain(codeOf(await findingOf({ mutant: name }, { of: { script: text } })));
  });

  test.each(Object.entries(BY_SEEDS))("detects %s with a seed search", async (name, [broken, seeds]) => {
    const { code, out, err } = await sim("--seeds", seeds, "--mutant", name, "--no-shrink", "--jobs", "1");
    expect(code, err).toBe(1);
    expect(out).toMatch(broken);
    const [, command = ""] = /^to replay: npm run sim -- (.*)$/m.exec(out) ?? [];
    expect(command).toMatch(new RegExp(`^--seed \\d+ --mutant ${name}$`));
    // Without the mutant, the same seed passes and prints the run's digest.
    const seed = command.split(" ")[1] ?? "";
    const healthy = await sim("--seed", seed);
    expect(healthy.code, healthy.out).toBe(0);
    expect(healthy.out).toMatch(/\ndigest [0-9a-f]{32}\n$/);
  });
});

test("hunt --keep-going runs every seed after a failure and exits with status 1", {
  timeout: 120_000,
}, async () => {
  const planted = ["--mutant", "reported_early", "--jobs", "1"];
  const { code, out, err } = await sim("hunt", "--seeds", "3..6", "--keep-going", ...planted);
  expect(code).toBe(1);
  expect(out).toMatch(/^4 seeds in \d+ s, [2-4] failed/);
  expect(out).toMatch(/^false_success: \d runs?$/m);
  expect(out).toMatch(/npm run sim -- shrink --seed \d --mutant reported_early$/m);
  expect(err).toMatch(/^seed \d: false_success: /m);
});

test("explains a failure with `why`, and merges the results of sharded runs", {
  timeout: 120_000,
}, async () => {
  const why = await sim("why", "--seed", "4", "--mutant", "reported_early");
  expect(why.code).toBe(1);
  expect(why.out).toMatch(/n\d sends GetBlocks? to /);
  expect(why.out).toMatch(/ sends GetBlocks? response to /);
  expect(why.out).toMatch(
    /Invariant violated: false_success \(a server that confirms a version has that version\): /,
  );
  const folder = await mkdtemp(join(tmpdir(), "ciruela-shards-"));
  try {
    const files = ["1/2", "2/2"].map((shard) => join(folder, shard.replace("/", "-")));
    for (const [at, file] of files.entries()) {
      const shard = await sim("--seeds", "4..6", "--shard", `${at + 1}/2`, "--jobs", "1", "--out", file);
      expect(shard.code, shard.out).toBe(0);
    }
    const [first = "", second = ""] = files;
    const merged = await sim("merge", second, first, first);
    expect(merged.out).toMatch(/^3 seeds, 0 failed/);
    expect(merged.out).toContain("failure rate: below 1 in 1 seeds, with 95 % confidence");
  } finally {
    await rm(folder, { recursive: true });
  }
});

test("reports when a saved script no longer fails or contains an unknown verb", async () => {
  const folder = await mkdtemp(join(tmpdir(), "ciruela-script-"));
  const file = join(folder, "old.sim");
  try {
    await writeFile(file, "// fails: acked_lost\nseed 1\ncluster 2\nat 1s start n1\n");
    const replayed = await sim("replay", file);
    expect(replayed.code, replayed.err).toBe(0);
    expect(replayed.out).toContain("had no effect: at 1s start n1");
    expect(replayed.out).toContain("this script failed with acked_lost when it was saved, and now passes");
    await writeFile(file, "seed 1\nat 1s crush n1\n");
    const strange = await sim("replay", file);
    expect(strange.code).toBe(64);
    expect(strange.err).toContain("old.sim:2: invalid script: crush is not a verb");
  } finally {
    await rm(folder, { recursive: true });
  }
});

test("prints a reduced script and the command that reproduces a failing run", async () => {
  const { code, out } = await sim("--seed", "4", "--mutant", "reported_early");
  expect(code).toBe(1);
  expect(out).toMatch(/^seed 4: false_success: the upload of c[\dx]+ was confirmed for n\d/);
  expect(out).toMatch(/^at step \d+, \d+(us|ms|s) of simulated time$/m);
  expect(out).toContain("npm run sim -- --script - --mutant reported_early <<'END'\nseed 4\ncluster");
  expect(out).toMatch(/\ndigest [0-9a-f]{32}\n$/);
});

test("exits with status 64 when the mutant or the script does not exist", async () => {
  const unknown = await sim("--seed", "1", "--mutant", "no_such");
  expect(unknown.code).toBe(64);
  expect(unknown.err).toContain("winner_reversed");
  const missing = await sim("--script", "/no/such.sim");
  expect([missing.code, missing.out]).toEqual([64, ""]);
});

test("prints help to standard output", async () => {
  const { code, out } = await sim("--help");
  expect(code).toBe(0);
  expect(out).toContain("Debug a failure:");
  expect((await sim("run", "--help")).out).toContain("--seeds A..B");
  expect((await sim("why", "--help")).out).toMatch(/^Usage: npm run sim -- why /);
});

test("the demo finds, reduces and explains a mutant's failure, then suggests the next command", async () => {
  const { code, out, err } = await sim("demo", "--jobs", "1");
  expect(err).toBe("");
  expect(code).toBe(0);
  const places = [
    "The bug, in kernel/",
    "Running seeds until one violates an invariant ...",
    "Reducing the script ...",
    "enough to reproduce the failure:\n\n  seed ",
    "What happened",
    "Invariant violated: false_success",
    "Without the bug, the same script passes.",
    "npm run sim -- hunt --minutes 5",
  ].map((words) => out.indexOf(words));
  expect(places).toEqual(places.toSorted((a, b) => a - b));
  expect(places[0]).toBeGreaterThanOrEqual(0);
  expect(out).toMatch(/the upload of c\d+ was confirmed for n\d/);
  expect(out).not.toMatch(/#\d+ was confirmed/);
});

test("replays a mutant's counterexample from a file and from standard input", {
  timeout: 120_000,
}, async () => {
  const planted = ["--mutant", "reported_early"];
  const found = await sim("property", ...planted);
  expect(found.code).toBe(1);
  expect(found.out).toMatch(/^\/\/ (\w+): [^]*\n\/\/ fails: \1\nseed \d+\ncluster /);
  const folder = await mkdtemp(join(tmpdir(), "ciruela-found-"));
  try {
    const file = join(folder, "found.sim");
    await writeFile(file, found.out);
    for (const again of [
      await sim("replay", file, ...planted),
      await fed(found.out, "replay", "-", ...planted),
    ]) {
      expect(again.code).toBe(1);
      const [, code] = /^\/\/ fails: (\w+)$/m.exec(found.out) ?? [];
      expect(again.out).toContain(`this script failed with ${code} when it was saved, and still does`);
    }
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
});
