import { expect, test } from "vitest";
import { type Hunted, keptAndSeeds, keptScripts, seedsAlone } from "../../sim/cli/hunted.ts";

const SEEDS = { kind: "seeds", from: 5, to: 9_000 } as const;
const WHOLE = { at: 0, of: 1 };

/** Runs `count` places, `jobs` at once: a seed takes 2 s, a kept script 0.5 s, and every tenth one 7 s. */
function hunted(work: Hunted, count: number, jobs = 1): readonly number[] {
  const places = Array.from({ length: count }, (_, at) => at);
  for (const at of places) {
    work.of(at);
    const ended = at + 1 - jobs;
    if (ended >= 0) work.spent(work.isKept(ended) ? (ended % 10 === 0 ? 7 : 0.5) : 2, ended);
  }
  return places;
}

test.each([1, 8])("new seeds begin a hunt of %i jobs, and get half of its processor time", async (jobs) => {
  const work = await keptAndSeeds(SEEDS, WHOLE);
  const places = hunted(work, 200, jobs);
  expect(work.isKept(0)).toBe(false);
  expect(places.findIndex((at) => work.isKept(at))).toBe(jobs);
  const planned = places.filter((at) => !work.isKept(at)).map((at) => work.wordsOf(at));
  expect(planned).toEqual(planned.map((_, at) => `--seed ${5 + at}`));
  const { seeds, kept } = work.shares();
  expect(seeds / (seeds + kept)).toBeGreaterThan(0.48);
  expect(seeds / (seeds + kept)).toBeLessThan(0.56);
});

test("each kept script runs as it is, and then with other seeds", async () => {
  const [work, texts] = [await keptAndSeeds(SEEDS, WHOLE), (await keptScripts()).map(([, text]) => text)];
  const kept = hunted(work, 3 * texts.length).filter((at) => work.isKept(at));
  const scripts = kept.map((at) => (work.of(at) as { script: string }).script);
  expect(scripts.slice(0, texts.length).toSorted()).toEqual(texts.toSorted());
  expect(scripts[texts.length]).toBe(scripts[0]?.replace(/^seed \d+/, "seed 5"));
  expect(work.wordsOf(kept[texts.length] ?? 0)).toMatch(
    /^--script test\/sim\/scripts\/[a-z0-9-]+\.sim --seed 5$/,
  );
});

test("shards run other seeds and other scripts than each other", async () => {
  const parts = await Promise.all([0, 1, 2].map((at) => keptAndSeeds(SEEDS, { at, of: 3 })));
  const names = parts.flatMap((work) => hunted(work, 50).map((at) => work.nameOf(at)));
  expect(new Set(names).size).toBe(150);
  expect(names).toEqual(expect.arrayContaining(["seed 5", "seed 6", "seed 7", "seed 8"]));
});

test("seeds that are named run alone", async () => {
  const work = await seedsAlone({ kind: "seeds", from: 5, to: 6 }, WHOLE);
  expect([0, 1].map((at) => [work.isKept(at), work.of(at)])).toEqual([
    [false, { seed: 5 }],
    [false, { seed: 6 }],
  ]);
});
