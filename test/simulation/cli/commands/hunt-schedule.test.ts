/** Tests how the `hunt` command schedules new seeds and regression scripts. */
import { expect, test } from "vitest";
import {
  type HuntSchedule,
  scheduleSeedsAndScripts,
  regressionScriptTexts,
  scheduleSeeds,
} from "../../../../sim/cli/commands/hunt-schedule.ts";

const SEEDS = { kind: "seeds", from: 5, to: 9_000 } as const;
const SINGLE_SHARD = { at: 0, of: 1 };

/**
 * Simulates `count` tasks on `jobs` workers. A seed takes 2 s, and a regression script 0.5 s, or 7 s at every tenth
 * position.
 */
function simulateHunt(work: HuntSchedule, count: number, jobs = 1): readonly number[] {
  const positions = Array.from({ length: count }, (_, at) => at);
  for (const at of positions) {
    work.of(at);
    const ended = at + 1 - jobs;
    if (ended >= 0) work.spent(work.isKept(ended) ? (ended % 10 === 0 ? 7 : 0.5) : 2, ended);
  }
  return positions;
}

test.each([1, 8])(
  "`hunt` with %i workers runs new seeds first, and gives them half of its CPU time and fast-check a quarter",
  async (jobs) => {
    const work = await scheduleSeedsAndScripts(SEEDS, SINGLE_SHARD);
    const positions = simulateHunt(work, 200, jobs);
    expect(work.isKept(0)).toBe(false);
    expect(positions.findIndex((at) => work.isKept(at))).toBe(jobs);
    const drawn = positions.filter((at) => !work.isKept(at)).map((at) => work.argumentsOf(at));
    const isFastCheck = (each: string): boolean => /^--seed 67\d{9}$/.test(each);
    const [planned, checked] = [drawn.filter((each) => !isFastCheck(each)), drawn.filter(isFastCheck)];
    expect(planned).toEqual(planned.map((_, at) => `--seed ${5 + at}`));
    expect(checked).toEqual(checked.map((_, at) => `--seed ${67_000_000_005 + at}`));
    const { seeds, kept, fastCheck } = work.shares();
    expect(seeds / (seeds + kept + fastCheck)).toBeGreaterThan(0.48);
    expect(seeds / (seeds + kept + fastCheck)).toBeLessThan(0.56);
    expect(fastCheck / (seeds + kept + fastCheck)).toBeGreaterThan(0.22);
  },
);

test("`hunt` runs each regression script unchanged before it reruns any with other seeds", async () => {
  const [work, texts] = [
    await scheduleSeedsAndScripts(SEEDS, SINGLE_SHARD),
    (await regressionScriptTexts()).map(([, text]) => text),
  ];
  const kept = simulateHunt(work, 4 * texts.length).filter((at) => work.isKept(at));
  const scripts = kept.map((at) => (work.of(at) as { script: string }).script);
  expect(scripts.slice(0, texts.length).toSorted()).toEqual(texts.toSorted());
  // Expectations hold only under the script's own seed.
  expect(scripts[texts.length]).toBe(
    scripts[0]?.replace(/^seed \d+/, "seed 5").replaceAll(/^.* expect .*\n/gm, ""),
  );
  expect(work.argumentsOf(kept[texts.length] ?? 0)).toMatch(
    /^--script test\/simulation\/regressions\/[a-z0-9-]+\.sim --seed 5$/,
  );
});

test("different shards never run the same seed or regression script", async () => {
  const parts = await Promise.all([0, 1, 2].map((at) => scheduleSeedsAndScripts(SEEDS, { at, of: 3 })));
  const names = parts.flatMap((work) => simulateHunt(work, 50).map((at) => work.nameOf(at)));
  expect(new Set(names).size).toBe(150);
  expect(names).toEqual(expect.arrayContaining(["seed 5", "seed 6", "seed 7", "seed 8"]));
});

test("`hunt` runs no regression scripts when it is given an explicit seed range", async () => {
  const work = await scheduleSeeds({ kind: "seeds", from: 5, to: 6 }, SINGLE_SHARD);
  expect([0, 1].map((at) => [work.isKept(at), work.of(at)])).toEqual([
    [false, { seed: 5 }],
    [false, { seed: 6 }],
  ]);
});

test("`hunt` adds the same scripts of fast-check to a seed range, however it is sharded", async () => {
  const namesOf = async (shard) => {
    const work = await scheduleSeeds({ kind: "seeds", from: 5, to: 24 }, shard);
    return Array.from({ length: work.count }, (_, at) => `${work.nameOf(at)} ${work.extraKindOf(at)}`);
  };
  const whole = await namesOf(SINGLE_SHARD);
  expect(whole.filter((name) => name.endsWith("null"))).toHaveLength(20);
  expect(whole.filter((name) => !name.endsWith("null"))).toEqual([
    "seed 67000000010 fastCheck",
    "seed 67000000020 fastCheck",
  ]);
  const parts = await Promise.all([0, 1, 2].map((at) => namesOf({ at, of: 3 })));
  expect(parts.flat().toSorted()).toEqual(whole.toSorted());
});

test("an aimed hunt runs each fixed script once, and variations only when there is a script to vary", async () => {
  let isReady = false;
  const variations = {
    of: () => ({ script: "" }),
    nameOf: String,
    argumentsOf: String,
    isReady: () => isReady,
  };
  const work = await scheduleSeedsAndScripts(SEEDS, SINGLE_SHARD, variations);
  const runs = Array.from({ length: 8_000 }, (_, at) => {
    isReady = at >= 100;
    work.spent(1, at);
    return { name: work.nameOf(at), isKept: work.isKept(at), extra: work.extraKindOf(at) };
  });
  const kept = runs.filter(({ isKept }) => isKept).map(({ name }) => name.split(",")[0]);
  expect(new Set(kept).size).toBe(kept.length);
  expect(kept.length).toBeGreaterThan((await regressionScriptTexts()).length);
  expect(runs.findIndex(({ extra }) => extra === "variations")).toBeGreaterThanOrEqual(100);
  expect(work.shares().variations).toBeGreaterThan(work.shares().seeds);
});
