/**
 * Searches for mutants by running seeds. Mutants that share a pass and survive it are then tried against the regression
 * scripts.
 */
import { basename } from "node:path";
import { planScript } from "../../plan/plan.ts";
import { printScript } from "../../script/script.ts";
import { codeOf, linesIn, smallestIn } from "../code.ts";
import { findingOf, findingsOf, withWarmWorkers } from "../findings.ts";
import { keptScripts } from "../hunted.ts";
import { type Mutant, sourceOf } from "../mutant.ts";
import { startProgress } from "../progress.ts";
import { sideBySide } from "../side-by-side.ts";
import type { Task } from "../worker.ts";
import type { Result } from "./report.ts";
import { findTogether, groupsOf, type Search } from "./together.ts";

export type Campaign = {
  readonly first: number;
  /** Maximum number of seeds. If null, 2,000 for a single mutant and 1,000 for a group. */
  readonly seeds: number | null;
  /** CPU time limit for each pass over the seeds. */
  readonly minutes: number;
  readonly jobs: number | null;
  /** Called once for each mutant with the result of its search. */
  readonly ended: (bug: Mutant, result: Result) => void;
  /** Called when a seed or a regression script fails even with no mutant active. */
  readonly failsAnyway: (what: string, oracle: string) => void;
};

const SEEDS_ALONE = 2_000;
const SEEDS_TOGETHER = 1_000;
const SHRINK_RUNS_MAX = 150;
/**
 * One in this many of the early seeds runs twice, to detect mutants that cause nondeterminism. Those show up quickly.
 */
const TWICE_EACH = 5;
const TWICE_BELOW = 50;

/**
 * Searches for each mutant of origin "simulator" separately, since most fail within a few seeds. The others are tested
 * in groups.
 */
export async function findBySeeds(bugs: readonly Mutant[], campaign: Campaign): Promise<void> {
  const own = bugs.filter(({ origin }) => origin === "simulator");
  const groups = groupsOf(
    bugs.filter((bug) => !own.includes(bug)),
    sourceOf,
  );
  await withWarmWorkers([...own.map((bug) => [bug]), ...groups], async () => {
    const jobs = own.length === 1 ? campaign.jobs : 1;
    await sideBySide(own, campaign.jobs, (bug) => findAlone(bug, { ...campaign, jobs }));
    for (const group of groups) await findGroup(group, campaign);
  });
}

async function findAlone(bug: Mutant, campaign: Campaign): Promise<void> {
  const linesOf = async (seed: number): Promise<number> => {
    const finding = await findingOf({ mutant: [bug] }, { of: { seed }, shrinkRunsMax: SHRINK_RUNS_MAX });
    return linesIn(smallestIn(finding));
  };
  const { left, tried } = await passSeeds([bug], campaign.seeds ?? SEEDS_ALONE, campaign, { linesOf });
  if (left.length > 0) campaign.ended(bug, { seed: null, tried, kept: null, oracle: null, lines: null });
}

/**
 * Searches for a group of mutants with seeds, then with the regression scripts, which catch mutants that reintroduce a
 * fixed bug.
 */
async function findGroup(group: readonly Mutant[], campaign: Campaign): Promise<void> {
  const seeds = campaign.seeds ?? SEEDS_TOGETHER;
  const progress = startProgress(seeds, process.stderr);
  const reached = (seed: number): void => progress.count(seed - campaign.first);
  const { left, tried } = await passSeeds(group, seeds, campaign, { reached }).finally(() => progress.end());
  if (left.length > 0)
    process.stderr.write(`${left.length} bugs not found by seeds; trying the regression scripts\n`);
  const scripts = await keptScripts();
  const nameOf = (at: number): string => basename(scripts[at]?.[0] ?? "", ".sim");
  const search = searchOf(campaign, (at) => ({ of: { script: scripts[at]?.[1] ?? "" } }));
  const unfound = { seed: null, tried, kept: null, oracle: null, lines: null };
  const last = await findTogether(left, { from: 0, to: scripts.length - 1 }, search, {
    found: (bug, at, oracle) => campaign.ended(bug, { ...unfound, kept: nameOf(at), oracle }),
    failsAnyway: (at, oracle) => campaign.failsAnyway(nameOf(at), oracle),
  });
  for (const bug of last.left) campaign.ended(bug, unfound);
}

/** Runs one pass over the seeds. Returns the surviving mutants and the number of seeds tried. */
async function passSeeds(
  bugs: readonly Mutant[],
  seeds: number,
  campaign: Campaign,
  {
    linesOf,
    reached,
  }: { readonly linesOf?: (seed: number) => Promise<number>; readonly reached?: (seed: number) => void },
): Promise<{ readonly left: readonly Mutant[]; readonly tried: number }> {
  const { first } = campaign;
  const search = searchOf(
    campaign,
    (seed, planted) => {
      const twice = seed - first < TWICE_BELOW && (seed - first) % TWICE_EACH === 0;
      return canReach(seed, planted) ? { of: { seed }, twice } : null;
    },
    reached,
  );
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

/** @param taskAt returns the task for a seed or script index, or null to count it as passed without running it */
function searchOf(
  { minutes, jobs }: Campaign,
  taskAt: (at: number, bugs: readonly Mutant[]) => Task | null,
  reached?: (at: number) => void,
): Search<Mutant> {
  let seconds = 0;
  return async (bugs, from, to) => {
    const places: number[] = [];
    let tried = from - 1;
    const hasTime = (): boolean => from === to || seconds < minutes * 60;
    function* tasks(): Iterable<Task> {
      while (tried < to && hasTime()) {
        const task = taskAt((tried += 1), bugs);
        reached?.(tried);
        if (task === null) continue;
        places.push(tried);
        // An unhashed run is repeated if it fails. A single run is likely to fail, so hash it from the start.
        yield { ...task, hashed: from === to };
      }
    }
    const findings = await findingsOf({ mutant: bugs, jobs }, tasks(), {
      spent: (each) => (seconds += each),
    });
    const trouble = findings.at(-1)?.trouble ?? null;
    if (trouble === null) return { tried, oracle: null };
    const oracle = trouble.kind === "nondeterminism" ? "two_runs_differ" : codeOf({ trouble });
    return { tried: places[findings.length - 1] ?? tried, oracle };
  };
}
