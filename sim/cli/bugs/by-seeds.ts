/** The search for planted bugs by seeds, and then by kept scripts. */
import { basename } from "node:path";
import { assert } from "../../../kernel/assert.ts";
import { planScript } from "../../plan/plan.ts";
import { printScript } from "../../script/script.ts";
import { codeOf } from "../code.ts";
import { keptScripts } from "../hunted.ts";
import { type Mutant, sourceOf } from "../mutant.ts";
import { sideBySide } from "../side-by-side.ts";
import { findingOf, findingsOf, type Of } from "../work.ts";
import type { Result } from "./report.ts";
import { findTogether, groupsOf, type Search } from "./together.ts";

export type Campaign = {
  readonly first: number;
  /** Null: 2,000 for a bug alone, 1,000 for many together. */
  readonly seeds: number | null;
  /** Of processor time, for each pass over the seeds. */
  readonly minutes: number;
  readonly jobs: number | null;
  readonly ended: (bug: Mutant, result: Result) => void;
  readonly failsAnyway: (what: string, oracle: string) => void;
};

const SEEDS_ALONE = 2_000;
const SEEDS_TOGETHER = 1_000;
const SHRINK_RUNS_MAX = 150;
/** Of the first seeds one in so many is run twice: any difference may be the bug, and shows early. */
const TWICE_EACH = 5;
const TWICE_BELOW = 50;

/** Most bugs that were written with the simulator fail in the first seeds, so each is planted alone. The others share a pass. */
export async function findBySeeds(bugs: readonly Mutant[], campaign: Campaign): Promise<void> {
  const own = bugs.filter(({ origin }) => origin === "simulator");
  const jobs = own.length === 1 ? campaign.jobs : 1;
  await sideBySide(own, campaign.jobs, (bug) => findAlone(bug, { ...campaign, jobs }));
  const others = bugs.filter((bug) => !own.includes(bug));
  for (const group of groupsOf(others, sourceOf)) await findGroup(group, campaign);
}

async function findAlone(bug: Mutant, campaign: Campaign): Promise<void> {
  const { left, tried } = await passSeeds([bug], campaign.seeds ?? SEEDS_ALONE, campaign, async (seed) => {
    const task = { of: { seed }, twice: false, shrinkRunsMax: SHRINK_RUNS_MAX };
    const { trouble, script } = await findingOf({ mutant: bug.name, jobs: 1 }, task);
    const smallest = (trouble?.kind === "violation" ? trouble.shrunk : null) ?? script;
    return smallest.trimEnd().split("\n").length - 2; // its seed and its cluster are no lines that could go
  });
  if (left.length > 0) campaign.ended(bug, { seed: null, tried, kept: null, oracle: null, lines: null });
}

/** A bug that no seed finds may be one that was there before: then the script of that failure finds it. */
async function findGroup(group: readonly Mutant[], campaign: Campaign): Promise<void> {
  const { left, tried } = await passSeeds(group, campaign.seeds ?? SEEDS_TOGETHER, campaign);
  const scripts = await keptScripts();
  const nameOf = (at: number): string => basename(scripts[at]?.[0] ?? "", ".sim");
  const search = searchOf(campaign, (at) => ({ of: { script: scripts[at]?.[1] ?? "" }, twice: false }));
  const unfound = { seed: null, tried, kept: null, oracle: null, lines: null };
  const last = await findTogether(left, { from: 0, to: scripts.length - 1 }, search, {
    found: (bug, at, oracle) => campaign.ended(bug, { ...unfound, kept: nameOf(at), oracle }),
    failsAnyway: (at, oracle) => campaign.failsAnyway(nameOf(at), oracle),
  });
  for (const bug of last.left) campaign.ended(bug, unfound);
}

/** @returns the bugs that no seed has found, and how many seeds they have survived */
async function passSeeds(
  bugs: readonly Mutant[],
  seeds: number,
  campaign: Campaign,
  linesOf?: (seed: number) => Promise<number>,
): Promise<{ readonly left: readonly Mutant[]; readonly tried: number }> {
  const { first } = campaign;
  const search = searchOf(campaign, (seed, planted) => {
    const twice = seed - first < TWICE_BELOW && (seed - first) % TWICE_EACH === 0;
    return canReach(seed, planted) ? { of: { seed }, twice } : null;
  });
  const { left, last } = await findTogether(bugs, { from: first, to: first + seeds - 1 }, search, {
    async found(bug, seed, oracle) {
      const lines = (await linesOf?.(seed)) ?? null;
      campaign.ended(bug, { seed, tried: seed - first + 1, kept: null, oracle, lines });
    },
    failsAnyway: (seed, oracle) => campaign.failsAnyway(`seed ${seed}`, oracle),
  });
  return { left, tried: last - first + 1 };
}

function canReach(seed: number, bugs: readonly Mutant[]): boolean {
  if (bugs.length === 0 || bugs.some(({ needs }) => needs === null)) return true;
  const script = printScript(planScript(seed));
  return bugs.some(({ needs }) => needs?.test(script));
}

/** @param runAt  null for a place that counts as passed without a run */
function searchOf(
  { minutes, jobs }: Campaign,
  runAt: (at: number, bugs: readonly Mutant[]) => { readonly of: Of; readonly twice: boolean } | null,
): Search<Mutant> {
  let seconds = 0;
  return async (bugs, from, to) => {
    const all = Array.from({ length: to - from + 1 }, (_, at) => from + at);
    const runs = all.flatMap((at) => {
      const run = runAt(at, bugs);
      return run === null ? [] : [{ at, run }];
    });
    const findings = await findingsOf(
      { mutant: bugs.map(({ name }) => name).join(",") || null, jobs },
      {
        count: runs.length,
        task(nth) {
          const run = runs[nth]?.run;
          assert(run !== undefined, "a task is one of the runs");
          return { ...run, hashed: false, shrinkRunsMax: 0 };
        },
        more: () => from === to || seconds < minutes * 60,
        spent: (each) => (seconds += each),
        quiet: from === to,
      },
    );
    const trouble = findings.at(-1)?.trouble ?? null;
    if (trouble === null) return { tried: (runs[findings.length]?.at ?? to + 1) - 1, oracle: null };
    const oracle = trouble.kind === "nondeterminism" ? "two_runs_differ" : codeOf({ trouble });
    return { tried: runs[findings.length - 1]?.at ?? to, oracle };
  };
}
