/**
 * Schedules the runs of a hunt. New bugs often appear near old ones, where random seeds rarely reach. A hunt therefore
 * also runs each regression script, first unchanged and later with other seeds, and scripts that fast-check draws. The
 * kinds of run alternate so that they share the CPU time. With `--since`, variations of the scripts that reach the change
 * (`aimed-search.ts`) are a fourth kind.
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
  /** Returns the kind of a generated run that the summary does not count among the seeds. */
  readonly extraKindOf: (at: number) => ExtraKind | null;
  /** Records the CPU seconds that a finished run used. */
  readonly spent: (seconds: number, at: number) => void;
  readonly shares: () => HuntCpuTime;
};
/** CPU seconds spent on new seeds, on regression scripts (`kept`), on the scripts of fast-check and on variations. */
export type HuntCpuTime = Readonly<Record<RunKind, number>>;
export type ExtraKind = "fastCheck" | "variations";
type RunKind = "seeds" | "kept" | ExtraKind;
type RegressionScript = { readonly file: string; readonly script: Script };
export type RunSource = Pick<SimWorkload, "of" | "nameOf" | "argumentsOf"> & {
  /** Returns false if the run with this index cannot start now. By default, every run can. */
  readonly isReady?: (at: number) => boolean;
};
/** `share` is the most CPU time that these runs get, as a multiple of the time that new seeds have had. */
type SharedSource = RunSource & { readonly share: number };
type ScheduledRun = { readonly kind: RunKind; readonly runs: RunSource; readonly at: number };

/** The directory of regression scripts, each of which reproduces a fixed bug. */
export const REGRESSION_SCRIPTS_DIR = new URL("../../../test/simulation/regressions/", import.meta.url);
const BEHAVIOUR_SCRIPTS_DIR = new URL("../behaviour/", REGRESSION_SCRIPTS_DIR);
const INITIAL_ESTIMATE_SECONDS = 1; // Estimated CPU time of a run, used until the first one of its kind finishes.
const SHARES = { kept: 0.5, fastCheck: 0.5 };
/** The fixed scripts reach rare code sooner than seeds do, so an aimed hunt gives them more until each has run once. */
const AIMED_SHARES = { kept: 1.5, fastCheck: 0.25, variations: 1.5 };
/** In a range of seeds, each multiple of this number also runs as a script of fast-check. */
const FAST_CHECK_INTERVAL = 10;

/** Schedules every seed of a range. Which runs there are does not depend on their speed, or on the shards. */
export async function scheduleSeeds(
  range: SeedRange,
  part: Shard | null,
  hasFastCheck = true,
): Promise<HuntSchedule> {
  const shard = part ?? SINGLE_SHARD;
  const seedRuns = await createWorkload(range, shard);
  const seedAt = (at: number): number => range.from + shard.at + at * shard.of;
  const fastCheck = seedSource((at) => toFastCheckSeed(seedAt(at)));
  const isDrawn = (seed: number): boolean =>
    hasFastCheck && seed % FAST_CHECK_INTERVAL === 0 && toFastCheckSeed(seed) !== seed;
  let count = seedRuns.count;
  for (let at = 0; at < seedRuns.count; at++) count += Number(isDrawn(seedAt(at)));
  const next = (last: ScheduledRun | undefined): ScheduledRun =>
    last?.kind === "seeds" && isDrawn(seedAt(last.at))
      ? { kind: "fastCheck", runs: fastCheck, at: last.at }
      : { kind: "seeds", runs: seedRuns, at: (last?.at ?? -1) + 1 };
  return createSchedule({ name: seedRuns.name, count }, next, ["fastCheck"]);
}

/** Returns the path and the text of each regression script. */
export async function regressionScriptTexts(): Promise<readonly (readonly [file: string, text: string])[]> {
  return (await readScripts(REGRESSION_SCRIPTS_DIR)).map(({ file, script }) => [file, printScript(script)]);
}

export async function scheduleSeedsAndScripts(
  seeds: SeedRange,
  part: Shard | null,
  variations: RunSource | null = null,
): Promise<HuntSchedule> {
  const shard = part ?? SINGLE_SHARD;
  const seedRuns = await createWorkload(seeds, shard);
  const directories = [REGRESSION_SCRIPTS_DIR, ...(variations === null ? [] : [BEHAVIOUR_SCRIPTS_DIR])];
  const all = (await Promise.all(directories.map(readScripts))).flat();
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
    // In an aimed hunt, the variations take over those scripts that reach the change.
    isReady: (at) => (variations === null ? all.length > 0 : shard.at + at * shard.of < all.length),
  };
  const fastCheck = seedSource((at) => toFastCheckSeed(seeds.from + shard.at + at * shard.of));
  const shares = variations === null ? SHARES : AIMED_SHARES;
  return interleaveByCpuTime(seedRuns, {
    kept: { ...regressionRuns, share: shares.kept },
    fastCheck: { ...fastCheck, share: shares.fastCheck },
    ...(variations && { variations: { ...variations, share: AIMED_SHARES.variations } }),
  });
}

function seedSource(seedAt: (at: number) => number): RunSource {
  return {
    of: (at) => ({ seed: seedAt(at) }),
    nameOf: (at) => `seed ${seedAt(at)}`,
    argumentsOf: (at) => `--seed ${seedAt(at)}`,
  };
}

/** A run of another kind than a seed is next only if it would not exceed that kind's share. */
function interleaveByCpuTime(
  seedRuns: SimWorkload,
  others: Partial<Record<RunKind, SharedSource>>,
): HuntSchedule {
  const begun = zeroForEachKind();

  function next(_: unknown, seconds: HuntCpuTime, ended: HuntCpuTime): ScheduledRun {
    const isDue = (kind: RunKind): boolean => {
      const { share = 0, isReady } = others[kind] ?? {};
      const meanSeconds = ended[kind] === 0 ? INITIAL_ESTIMATE_SECONDS : seconds[kind] / ended[kind];
      const expected = seconds[kind] + meanSeconds * (1 + begun[kind] - ended[kind]);
      return expected <= share * seconds.seeds && isReady?.(begun[kind]) !== false;
    };
    const kind = (Object.keys(others) as RunKind[]).find(isDue) ?? "seeds";
    return { kind, runs: others[kind] ?? seedRuns, at: begun[kind]++ };
  }

  return createSchedule(seedRuns, next, ["variations"]);
}

function zeroForEachKind(): Record<RunKind, number> {
  return { seeds: 0, kept: 0, fastCheck: 0, variations: 0 };
}

/** Extends the schedule lazily. `next` gets the last run, and the CPU time and number of each kind's finished runs. */
function createSchedule(
  { name, count }: Pick<SimWorkload, "name" | "count">,
  next: (last: ScheduledRun | undefined, seconds: HuntCpuTime, ended: HuntCpuTime) => ScheduledRun,
  extraKinds: readonly ExtraKind[],
): HuntSchedule {
  const schedule: ScheduledRun[] = [];
  const shares = zeroForEachKind();
  const ended = zeroForEachKind();

  function scheduledAt(at: number): ScheduledRun {
    for (;;) {
      const scheduled = schedule[at];
      if (scheduled !== undefined) return scheduled;
      schedule.push(next(schedule.at(-1), shares, ended));
    }
  }

  return {
    name,
    count,
    of: (at) => scheduledAt(at).runs.of(scheduledAt(at).at),
    nameOf: (at) => scheduledAt(at).runs.nameOf(scheduledAt(at).at),
    argumentsOf: (at) => scheduledAt(at).runs.argumentsOf(scheduledAt(at).at),
    isKept: (at) => scheduledAt(at).kind === "kept",
    extraKindOf: (at) => extraKinds.find((kind) => kind === scheduledAt(at).kind) ?? null,
    spent(seconds, at) {
      const { kind } = scheduledAt(at);
      shares[kind] += seconds;
      ended[kind] += 1;
    },
    shares: () => ({ ...shares }),
  };
}

async function readScripts(directory: URL): Promise<readonly RegressionScript[]> {
  const names = (await readdir(directory, { recursive: true }))
    .filter((name) => name.endsWith(".sim"))
    .toSorted();
  return await Promise.all(
    names.map(async (name) => {
      const url = new URL(name, directory);
      const parsed = parseScript(await readFile(url, "utf8"));
      if (!parsed.ok) throw new Error(`${name}:${parsed.line}: ${parsed.what}`);
      return { file: relative(process.cwd(), fileURLToPath(url)), script: parsed.script };
    }),
  );
}
