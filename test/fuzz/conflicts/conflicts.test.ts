/** Runs a sample of the schedules of `npm run conflicts`, and checks that they detect mutants of the winner rule. */
import { spawn, spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { checkSchedule } from "./winner-checker.ts";
import { generateSchedule } from "./schedule.ts";
import { mutantOf, parseOptions, search } from "./search.ts";

const MAIN = ["--import", "tsx", "test/fuzz/conflicts/main.ts"];
const defaults = { seed: 1, jobs: 1, mutant: null };

test("all servers converge on the expected winning version in every random schedule of conflicting uploads", async () => {
  const { found, ...tally } = await search({ ...defaults, schedules: 60 });
  expect(found).toBe(null);
  expect(tally.schedules).toBe(60);
  // The schedules must actually produce conflicts, ties and re-signed images.
  expect(tally.conflicts).toBeGreaterThan(20);
  expect(tally.equalTimes).toBeGreaterThan(15);
  expect(tally.resigned).toBeGreaterThan(40);
});

test.each(["winner_reversed", "tie_to_the_first", "older_accepted"])(
  "the conflict fuzzer finds a failing schedule when the bug %s is injected",
  async (name) => {
    const mutant = mutantOf(name);
    const { found } = await search({ ...defaults, schedules: 150, mutant });
    expect(found?.wrong).toMatch(/is the winner|shows image|has the signatures|still promises/);
    // The failing seed must fail again with the mutant, and pass without it.
    const seed = found?.seed ?? 0;
    expect((await search({ ...defaults, seed, schedules: 1, mutant })).found).toEqual(found);
    expect(checkSchedule(generateSchedule(seed)).wrong).toBe(null);
  },
);

test("the conflict fuzzer reports which seeds a worker was running when the worker times out", async () => {
  const { found, ...tally } = await search({ ...defaults, seed: 7, schedules: 60, timeoutMs: 1 });
  expect(found).toEqual({
    seed: 7,
    schedules: 50,
    schedule: "",
    wrong: "no response within 1 ms for seeds 7 to 56",
  });
  expect(tally.schedules).toBe(0);
});

/**
 * A preloaded module that speeds up interval timers, so that the progress line appears after one second instead of ten.
 */
const FAST_TIMERS = `data:text/javascript,import timers from "node:timers"; import module from "node:module";
  const every = timers.setInterval; timers.setInterval = (act, ms) => every(act, ms / 10); module.syncBuiltinESMExports();`;

test("`npm run conflicts` prints progress lines during a long search when stderr is a pipe", async () => {
  const args = ["--import", FAST_TIMERS, ...MAIN, "--schedules", "100000", "--jobs", "1"];
  const long = spawn(process.execPath, args, { stdio: ["ignore", "ignore", "pipe"] });
  const output = await new Promise((done) =>
    long.stderr.once("data", (bytes: Buffer) => done(String(bytes))),
  );
  expect(output).toMatch(/^[0-9]+ of 100000 seeds, [0-9]+ s\n$/);
  long.kill("SIGINT");
  const status = await new Promise((done) => long.once("close", done));
  expect(status).toBe(130);
});

test("`npm run conflicts` exits with status 64 and an explanation when an option is invalid", () => {
  expect(() => parseOptions(["--mutant", "none"])).toThrow(/^--mutant must be one of .*winner_reversed/);
  expect(() => parseOptions(["--what"])).toThrow(/^Unknown option '--what'/);
  const { status, stderr } = spawnSync(process.execPath, [...MAIN, "--jobs", "0"], { encoding: "utf8" });
  expect(stderr).toMatch(/^conflicts: --jobs 0: expected a positive integer\n/);
  expect(status).toBe(64);
});
