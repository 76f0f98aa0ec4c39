/**
 * Schedules the runs of a hunt. New bugs often appear near old ones, where random seeds rarely reach. A hunt therefore
 * also runs each regression script, first unchanged and later with other seeds, and scripts that fast-check draws. The
 * three kinds of run alternate so that they share the CPU time.
 */
import { quoteShellArgument } from "../../../kernel/core/base/shell-quote.ts";
import { readdir, readFile } from "node:fs/promises";
import { relative } from "node:path";
import { fileURLToPath } from "node:url";
import { assert } from "../../../kernel/core/base/assert.ts";
import { toFastCheckSeed } from "../../scenarios/fast-check/seed-range.ts";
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
/** CPU seconds spent on new seeds, on regression scripts (`kept`) and on the scripts of fast-check. */
export type HuntCpuTime = { readonly seeds: number; readonly kept: number; readonly fastCheck: number };
type RunKind = keyof HuntCpuTime;
type RegressionScript = { readonly file: string; readonly script: Script };
type RunSource = Pick<SimWorkload, "of" | "nameOf" | "argumentsOf">;

/** The directory of regression scripts, each of which reproduces a fixed bug. */
export const REGRESSION_SCRIPTS_DIR = new URL("../../../test/simulation/regressions/", import.meta.url);
const INITIAL_ESTIMATE_SECONDS = 1; // Estimated CPU time of a run, used until the first one of its kind finishes.
/** Regression scripts and fast-check each get at most this fraction of the CPU time that new seeds have had. */
const SHARE_OF_SEED_TIME = 0.5;

export async function scheduleSeeds(seeds: SeedRange, shard: Shard | null): Promise<HuntSchedule> {
  return interleaveByCpuTime(await createWorkload(seeds, shard), {});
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
    if (seedOffset < 0) return found;
    // The results of a script are known only for its own seed, whereas the invariants hold for every seed.
    return { file, script: { ...script, seed: seeds.from + seedOffset, expectations: [] } };
  };
  const regressionRuns: RunSource = {
    of: (at) => ({ script: printScript(runAt(at).script) }),
    nameOf: (at) => `${runAt(at).file}, seed ${runAt(at).script.seed}`,
    argumentsOf: (at) => `--script ${quoteShellArgument(runAt(at).file)} --seed ${runAt(at).script.seed}`,
  };
  const from = toFastCheckSeed(seeds.from);
  const fastCheck = await createWorkload({ kind: "seeds", from, to: from + seeds.to - seeds.from }, shard);
  return interleaveByCpuTime(seedRuns, { ...(all.length === 0 ? {} : { kept: regressionRuns }), fastCheck });
}

/** Interleaves the runs lazily. A run of another kind is next only if it would not exceed that kind's share. */
function interleaveByCpuTime(
  seedRuns: SimWorkload,
  others: Partial<Record<RunKind, RunSource>>,
): HuntSchedule {
  const schedule: { readonly kind: RunKind; readonly runs: RunSource; readonly at: number }[] = [];
  const shares = { seeds: 0, kept: 0, fastCheck: 0 };
  const [begun, ended] = [{ ...shares }, { ...shares }];

  function isDue(kind: RunKind): boolean {
    const meanSeconds = ended[kind] === 0 ? INITIAL_ESTIMATE_SECONDS : shares[kind] / ended[kind];
    return shares[kind] + meanSeconds * (1 + begun[kind] - ended[kind]) <= SHARE_OF_SEED_TIME * shares.seeds;
  }

  function scheduledAt(at: number): (typeof schedule)[number] {
    for (;;) {
      const scheduled = schedule[at];
      if (scheduled !== undefined) return scheduled;
      const kind = (Object.keys(others) as RunKind[]).find(isDue) ?? "seeds";
      schedule.push({ kind, runs: others[kind] ?? seedRuns, at: begun[kind]++ });
    }
  }

  return {
    name: seedRuns.name,
    count: seedRuns.count,
    of: (at) => scheduledAt(at).runs.of(scheduledAt(at).at),
    nameOf: (at) => scheduledAt(at).runs.nameOf(scheduledAt(at).at),
    argumentsOf: (at) => scheduledAt(at).runs.argumentsOf(scheduledAt(at).at),
    isKept: (at) => scheduledAt(at).kind === "kept",
    spent(seconds, at) {
      const { kind } = scheduledAt(at);
      shares[kind] += seconds;
      ended[kind] += 1;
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
