/**
 * Schedules the runs of a hunt. New bugs often appear near old ones, where random seeds rarely reach. A hunt therefore
 * also runs each regression script, first unchanged and later with other seeds. Scripts and new seeds alternate so that
 * they share the CPU time.
 */
import { shellWord } from "./shell-word.ts";
import { readdir, readFile } from "node:fs/promises";
import { relative } from "node:path";
import { fileURLToPath } from "node:url";
import { assert } from "../../kernel/assert.ts";
import { parseScript } from "../script/parse.ts";
import { printScript, type Script } from "../script/script.ts";
import { type Seeds, type Shard, WHOLE } from "./options.ts";
import { type Work, workOf } from "./work.ts";

export type Hunted = Work & {
  /** Returns true if the run at this index is a regression script rather than a generated scenario. */
  readonly isKept: (at: number) => boolean;
  /** Records the CPU seconds that a finished run used. */
  readonly spent: (seconds: number, at: number) => void;
  readonly shares: () => Shares;
};
/** CPU seconds spent on new seeds and on regression scripts (`kept`). */
export type Shares = { readonly seeds: number; readonly kept: number };
type Kept = { readonly file: string; readonly script: Script };
type Runs = Pick<Work, "of" | "nameOf" | "argumentsOf">;

/** The directory of regression scripts, each of which reproduces a fixed bug. */
export const KEPT = new URL("../../test/sim/scripts/", import.meta.url);
const FIRST_SECONDS = 1; // Estimated CPU time of a regression script, used until the first one finishes.

export async function seedsAlone(seeds: Seeds, shard: Shard | null): Promise<Hunted> {
  return inTurns(await workOf(seeds, shard), null);
}

/** Returns the path and the text of each regression script. */
export async function keptScripts(): Promise<readonly (readonly [file: string, text: string])[]> {
  return (await readKept()).map(({ file, script }) => [file, printScript(script)]);
}

export async function keptAndSeeds(seeds: Seeds, part: Shard | null): Promise<Hunted> {
  const shard = part ?? WHOLE;
  const [planned, all] = [await workOf(seeds, shard), await readKept()];
  const runAt = (at: number): Kept => {
    const place = shard.at + at * shard.of;
    // Offset by the first seed, so that short hunts with different seeds start at different scripts.
    const found = all[(seeds.from + place) % all.length];
    assert(found !== undefined, "regression scripts are scheduled only if at least one exists");
    const { file, script } = found;
    const again = place - all.length;
    return { file, script: again < 0 ? script : { ...script, seed: seeds.from + again } };
  };
  const kept: Runs = {
    of: (at) => ({ script: printScript(runAt(at).script) }),
    nameOf: (at) => `${runAt(at).file}, seed ${runAt(at).script.seed}`,
    argumentsOf: (at) => `--script ${shellWord(runAt(at).file)} --seed ${runAt(at).script.seed}`,
  };
  return inTurns(planned, all.length === 0 ? null : kept);
}

/**
 * Interleaves seeds and regression scripts lazily. A script runs next only if seeds would still have had more CPU time
 * afterwards.
 */
function inTurns(planned: Work, kept: Runs | null): Hunted {
  const turns: { readonly runs: Runs; readonly at: number }[] = [];
  const shares = { seeds: 0, kept: 0 };
  const count = { begun: 0, ended: 0 }; // counts regression scripts only

  function turnAt(at: number): (typeof turns)[number] {
    for (;;) {
      const known = turns[at];
      if (known !== undefined) return known;
      const usual = count.ended === 0 ? FIRST_SECONDS : shares.kept / count.ended;
      const isDue = shares.kept + usual * (1 + count.begun - count.ended) <= shares.seeds;
      if (kept !== null && isDue) turns.push({ runs: kept, at: count.begun++ });
      else turns.push({ runs: planned, at: turns.length - count.begun });
    }
  }

  const isKept = (at: number): boolean => turnAt(at).runs === kept;
  return {
    name: planned.name,
    count: planned.count,
    of: (at) => turnAt(at).runs.of(turnAt(at).at),
    nameOf: (at) => turnAt(at).runs.nameOf(turnAt(at).at),
    argumentsOf: (at) => turnAt(at).runs.argumentsOf(turnAt(at).at),
    isKept,
    spent(seconds, at) {
      shares[isKept(at) ? "kept" : "seeds"] += seconds;
      if (isKept(at)) count.ended += 1;
    },
    shares: () => ({ ...shares }),
  };
}

async function readKept(): Promise<readonly Kept[]> {
  const names = (await readdir(KEPT)).filter((name) => name.endsWith(".sim")).toSorted();
  return await Promise.all(
    names.map(async (name) => {
      const url = new URL(name, KEPT);
      const parsed = parseScript(await readFile(url, "utf8"));
      if (!parsed.ok) throw new Error(`${name}:${parsed.line}: ${parsed.what}`);
      return { file: relative(process.cwd(), fileURLToPath(url)), script: parsed.script };
    }),
  );
}
