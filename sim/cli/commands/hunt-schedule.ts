/**
 * Schedules the runs of a hunt. New bugs often appear near old ones, where random seeds rarely reach. A hunt therefore
 * also runs each regression script, first unchanged and later with other seeds. Scripts and new seeds alternate so that
 * they share the CPU time.
 */
import { quoteShellArgument } from "../../../kernel/core/base/shell-quote.ts";
import { readdir, readFile } from "node:fs/promises";
import { relative } from "node:path";
import { fileURLToPath } from "node:url";
import { assert } from "../../../kernel/core/base/assert.ts";
import { parseScript } from "../../scenarios/script/parse-script.ts";
import { printScript, type Script } from "../../scenarios/script/script.ts";
import { type SeedRange, type Shard, SINGLE_SHARD } from "../options.ts";
import { type SimWorkload, createWorkload } from "../workers/workload.ts";

export type HuntSchedule = SimWorkload & {
  /** Returns true if the run at this index is a regression script rather than a generated scenario. */
  readonly isKept: (at: number) => boolean;
  /** Records the CPU seconds that a finished run used. */
  readonly spent: (seconds: number, at: number) => void;
  readonly shares: () => HuntCpuTime;
};
/** CPU seconds spent on new seeds and on regression scripts (`kept`). */
export type HuntCpuTime = { readonly seeds: number; readonly kept: number };
type RegressionScript = { readonly file: string; readonly script: Script };
type RunSource = Pick<SimWorkload, "of" | "nameOf" | "argumentsOf">;

/** The directory of regression scripts, each of which reproduces a fixed bug. */
export const REGRESSION_SCRIPTS_DIR = new URL("../../../test/simulation/regressions/", import.meta.url);
const INITIAL_ESTIMATE_SECONDS = 1; // Estimated CPU time of a regression script, used until the first one finishes.

export async function scheduleSeeds(seeds: SeedRange, shard: Shard | null): Promise<HuntSchedule> {
  return interleaveByCpuTime(await createWorkload(seeds, shard), null);
}

/** Returns the path and the text of each regression script. */
export async function regressionScriptTexts(): Promise<readonly (readonly [file: string, text: string])[]> {
  return (await readRegressionScripts()).map(({ file, script }) => [file, printScript(script)]);
}

export async function scheduleSeedsAndScripts(seeds: SeedRange, part: Shard | null): Promise<HuntSchedule> {
  const shard = part ?? SINGLE_SHARD;
  const [seedRuns, all] = [await createWorkload(seeds, shard), await readRegressionScripts()];
  const runAt = (at: number): RegressionScript => {
    const position = shard.at + at * shard.of;
    // Offset the script index by the hunt's first seed, so that short hunts with different seeds start at different
    // regression scripts.
    const found = all[(seeds.from + position) % all.length];
    assert(found !== undefined, "regression scripts are scheduled only if at least one exists");
    const { file, script } = found;
    const seedOffset = position - all.length;
    return { file, script: seedOffset < 0 ? script : { ...script, seed: seeds.from + seedOffset } };
  };
  const regressionRuns: RunSource = {
    of: (at) => ({ script: printScript(runAt(at).script) }),
    nameOf: (at) => `${runAt(at).file}, seed ${runAt(at).script.seed}`,
    argumentsOf: (at) => `--script ${quoteShellArgument(runAt(at).file)} --seed ${runAt(at).script.seed}`,
  };
  return interleaveByCpuTime(seedRuns, all.length === 0 ? null : regressionRuns);
}

/**
 * Interleaves seeds and regression scripts lazily. A script runs next only if seeds would still have had more CPU time
 * afterwards.
 */
function interleaveByCpuTime(seedRuns: SimWorkload, regressionRuns: RunSource | null): HuntSchedule {
  const schedule: { readonly runs: RunSource; readonly at: number }[] = [];
  const shares = { seeds: 0, kept: 0 };
  const count = { begun: 0, ended: 0 }; // counts regression scripts only

  function scheduledAt(at: number): (typeof schedule)[number] {
    for (;;) {
      const scheduled = schedule[at];
      if (scheduled !== undefined) return scheduled;
      const meanSeconds = count.ended === 0 ? INITIAL_ESTIMATE_SECONDS : shares.kept / count.ended;
      const isDue = shares.kept + meanSeconds * (1 + count.begun - count.ended) <= shares.seeds;
      if (regressionRuns !== null && isDue) schedule.push({ runs: regressionRuns, at: count.begun++ });
      else schedule.push({ runs: seedRuns, at: schedule.length - count.begun });
    }
  }

  const isKept = (at: number): boolean => scheduledAt(at).runs === regressionRuns;
  return {
    name: seedRuns.name,
    count: seedRuns.count,
    of: (at) => scheduledAt(at).runs.of(scheduledAt(at).at),
    nameOf: (at) => scheduledAt(at).runs.nameOf(scheduledAt(at).at),
    argumentsOf: (at) => scheduledAt(at).runs.argumentsOf(scheduledAt(at).at),
    isKept,
    spent(seconds, at) {
      shares[isKept(at) ? "kept" : "seeds"] += seconds;
      if (isKept(at)) count.ended += 1;
    },
    shares: () => ({ ...shares }),
  };
}

async function readRegressionScripts(): Promise<readonly RegressionScript[]> {
  const names = (await readdir(REGRESSION_SCRIPTS_DIR)).filter((name) => name.endsWith(".sim")).toSorted();
  return await Promise.all(
    names.map(async (name) => {
      const url = new URL(name, REGRESSION_SCRIPTS_DIR);
      const parsed = parseScript(await readFile(url, "utf8"));
      if (!parsed.ok) throw new Error(`${name}:${parsed.line}: ${parsed.what}`);
      return { file: relative(process.cwd(), fileURLToPath(url)), script: parsed.script };
    }),
  );
}
