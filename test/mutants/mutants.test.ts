/**
 * Bugs are planted and found. After a change of the kernel, this checks in a second or two that every bug still fits its place:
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

const { fed } = simulator();

/**
 * Some of the bugs, with the promise that each breaks, found by seeds: from one that finds it in a short run, on to others
 * for when the plans have changed.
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

describe("a bug in one line is found", { timeout: 240_000 }, () => {
  test.each(SCRIPTS)("$name, by its script", async ({ name, oracles, text }) => {
    expect(codeOf(await findingOf({}, { of: { script: text }, hashed: false }))).toBeNull();
    expect(oracles).toContain(codeOf(await findingOf({ mutant: name }, { of: { script: text } })));
  });

  test.each(Object.entries(BY_SEEDS))("%s, by seeds", async (name, [broken, seeds]) => {
    const { code, out, err } = await sim("--seeds", seeds, "--mutant", name, "--no-shrink", "--jobs", "1");
    expect(code, err).toBe(1);
    expect(out).toMatch(broken);
    const [, command = ""] = /^to replay: npm run sim -- (.*)$/m.exec(out) ?? [];
    expect(command).toMatch(new RegExp(`^--seed \\d+ --mutant ${name}$`));
    // The same seed without the bug is green, and says which run it was.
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

test("a failure is explained, kept small, and its shards are merged", { timeout: 120_000 }, async () => {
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

test("a script says when it does not apply any more", async () => {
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

test("a failing run is repeated by the command that it prints, and by the smaller script", async () => {
  const { code, out } = await sim("--seed", "4", "--mutant", "reported_early");
  expect(code).toBe(1);
  expect(out).toMatch(/^seed 4: false_success: the upload of c[\dx]+ was confirmed for n\d/);
  expect(out).toMatch(/^at step \d+, \d+(us|ms|s) of simulated time$/m);
  expect(out).toContain("npm run sim -- --script - --mutant reported_early <<'END'\nseed 4\ncluster");
  expect(out).toMatch(/\ndigest [0-9a-f]{32}\n$/);
});

test("what cannot be run is said on standard error, and exits 64", async () => {
  const unknown = await sim("--seed", "1", "--mutant", "no_such");
  expect(unknown.code).toBe(64);
  expect(unknown.err).toContain("winner_reversed");
  const missing = await sim("--script", "/no/such.sim");
  expect([missing.code, missing.out]).toEqual([64, ""]);
});

test("help goes to standard output", async () => {
  const { code, out } = await sim("--help");
  expect(code).toBe(0);
  expect(out).toContain("Debug a failure:");
  expect((await sim("run", "--help")).out).toContain("--seeds A..B");
  expect((await sim("why", "--help")).out).toMatch(/^Usage: npm run sim -- why /);
});

test("in the demonstration a planted bug is found, made small and explained, and the next command is named", async () => {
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

test("a counterexample of a planted bug is replayed from a file and from standard input", {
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
