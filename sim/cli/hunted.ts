/**
 * What a hunt runs. New mistakes are often made beside old ones, and seeds seldom come there: so each script of a mended
 * failure runs as well, first as it is, then with other seeds. Scripts and new seeds take turns by their processor time.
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
  /** It runs a kept script, and not what a seed has planned. */
  readonly isKept: (at: number) => boolean;
  /** To be told the seconds of processor time of each run that has ended. */
  readonly spent: (seconds: number, at: number) => void;
  readonly shares: () => Shares;
};
/** Seconds of processor time. */
export type Shares = { readonly seeds: number; readonly kept: number };
type Kept = { readonly file: string; readonly script: Script };
type Runs = Pick<Work, "of" | "nameOf" | "wordsOf">;

/** Failures that were mended. */
export const KEPT = new URL("../../test/sim/scripts/", import.meta.url);
const FIRST_SECONDS = 1; // what a kept script is expected to take before one has ended

export async function seedsAlone(seeds: Seeds, shard: Shard | null): Promise<Hunted> {
  return inTurns(await workOf(seeds, shard), null);
}

/** The text of each, by its file. */
export async function keptScripts(): Promise<readonly (readonly [file: string, text: string])[]> {
  return (await readKept()).map(({ file, script }) => [file, printScript(script)]);
}

export async function keptAndSeeds(seeds: Seeds, part: Shard | null): Promise<Hunted> {
  const shard = part ?? WHOLE;
  const [planned, all] = [await workOf(seeds, shard), await readKept()];
  const runAt = (at: number): Kept => {
    const place = shard.at + at * shard.of;
    // Short hunts with other first seeds begin at other scripts.
    const found = all[(seeds.from + place) % all.length];
    assert(found !== undefined, "a kept script has its turn only if there is one");
    const { file, script } = found;
    const again = place - all.length;
    return { file, script: again < 0 ? script : { ...script, seed: seeds.from + again } };
  };
  const kept: Runs = {
    of: (at) => ({ script: printScript(runAt(at).script) }),
    nameOf: (at) => `${runAt(at).file}, seed ${runAt(at).script.seed}`,
    wordsOf: (at) => `--script ${shellWord(runAt(at).file)} --seed ${runAt(at).script.seed}`,
  };
  return inTurns(planned, all.length === 0 ? null : kept);
}

/** What a place runs is decided when it is first asked for: a kept script, if the seeds have had more time even after it. */
function inTurns(planned: Work, kept: Runs | null): Hunted {
  const turns: { readonly runs: Runs; readonly at: number }[] = [];
  const shares = { seeds: 0, kept: 0 };
  const count = { begun: 0, ended: 0 }; // of kept scripts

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
    wordsOf: (at) => turnAt(at).runs.wordsOf(turnAt(at).at),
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
