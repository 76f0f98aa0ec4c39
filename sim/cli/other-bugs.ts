/** `mutants --others`: bugs that were not written for the simulator are looked for together, and their page is written. */
import { readFileSync } from "node:fs";
import { codeOf } from "./code.ts";
import { EXIT } from "./command.ts";
import { keptScripts } from "./hunted.ts";
import { mutantNames, mutantText, readMutant } from "./mutant.ts";
import { originOf, othersText, readOthers, type Result, resultsOn, writeOthers } from "./other-bugs-page.ts";
import { findTogether, groupsOf, type Search } from "./together.ts";
import { findingsOf } from "./work.ts";

export type Campaign = {
  readonly first: number;
  readonly seeds: number;
  readonly minutes: number;
  readonly jobs: number | null;
  /** The page stays as it is. */
  readonly isTrial: boolean;
};

/** Of the first seeds one in so many is run twice: any difference may be the bug, and shows early. */
const TWICE_EACH = 5;
const TWICE_BELOW = 50;

export async function findOthers(names: readonly string[], campaign: Campaign): Promise<number> {
  const { first, seeds, isTrial } = campaign;
  const results = new Map<string, Result>();
  // This takes long: what is known by now is on the page when it is ended.
  const note = async (name: string, result: Result, words: string): Promise<void> => {
    results.set(name, result);
    process.stdout.write(`${name}: ${words}\n`);
    if (!isTrial) await writeOthers(await pageOf(results));
  };
  let isSound = true;
  const bugs = new Map(await Promise.all(names.map(async (name) => [name, await readMutant(name)] as const)));
  for (const group of groupsOf(bugs, (file) =>
    readFileSync(new URL(`../../${file}`, import.meta.url), "utf8"),
  )) {
    const last = await findTogether(group, { from: first, to: first + seeds - 1 }, searchOf(campaign), {
      found(name, seed, oracle) {
        const count = seed - first + 1;
        return note(name, { seeds: count, tried: count, oracle }, `seed ${seed}, ${oracle}`);
      },
      failsAnyway(seed, oracle) {
        isSound = false;
        process.stdout.write(`seed ${seed} fails without a planted bug: ${oracle}\n`);
      },
    });
    const tried = last - first + 1;
    const left = group.filter((name) => !results.has(name));
    const scripts = await keptScripts();
    await findTogether(left, { from: 0, to: scripts.length - 1 }, keptSearch(scripts, campaign), {
      found(name, at, oracle) {
        const [kept = ""] = /[\w-]+(?=\.sim)/.exec(scripts[at]?.[0] ?? "") ?? [];
        return note(
          name,
          { seeds: null, tried, oracle, kept },
          `survives ${tried} seeds, ${kept} finds it, ${oracle}`,
        );
      },
      failsAnyway: () => void (isSound = false),
    });
    for (const name of left.filter((each) => !results.has(each)))
      await note(name, { seeds: null, tried, oracle: "", kept: null }, `survives ${tried} seeds`);
  }
  const found = [...results.values()].filter((result) => result.seeds !== null).length;
  process.stdout.write(`${found} of ${names.length} found by seeds\n`);
  return isSound && found === names.length ? EXIT.ok : EXIT.violation;
}

function searchOf({ first, minutes, jobs }: Campaign): Search {
  let seconds = 0;
  return async (names, from, to) => {
    const findings = await findingsOf(
      { mutant: names.join(",") || null, jobs },
      {
        count: to - from + 1,
        task(at) {
          const nth = from + at - first;
          const twice = nth < TWICE_BELOW && nth % TWICE_EACH === 0;
          return { of: { seed: from + at }, twice, hashed: false, shrinkRunsMax: 0 };
        },
        more: () => from === to || seconds < minutes * 60,
        spent: (each) => (seconds += each),
        quiet: from === to,
      },
    );
    return endOf(findings, from);
  };
}

/** A bug that no seed finds may be one that was there before: then the script of that failure finds it. */
function keptSearch(scripts: Awaited<ReturnType<typeof keptScripts>>, { jobs }: Campaign): Search {
  return async (names, from, to) => {
    const findings = await findingsOf(
      { mutant: names.join(",") || null, jobs },
      {
        count: to - from + 1,
        task: (at) => ({
          of: { script: scripts[from + at]?.[1] ?? "" },
          twice: false,
          hashed: false,
          shrinkRunsMax: 0,
        }),
        quiet: true,
      },
    );
    return endOf(findings, from);
  };
}

function endOf(findings: Awaited<ReturnType<typeof findingsOf>>, from: number): Awaited<ReturnType<Search>> {
  const trouble = findings.at(-1)?.trouble ?? null;
  const oracle = trouble?.kind === "nondeterminism" ? "two_runs_differ" : codeOf({ trouble });
  return { tried: from + findings.length - 1, oracle };
}

/** The other bugs have what the page says of them; a bug that it does not name has not been looked for. */
async function pageOf(results: ReadonlyMap<string, Result>): Promise<string> {
  const before = resultsOn(await readOthers());
  const rows = (await mutantNames("others")).map(async (name) => {
    const about = originOf(await mutantText(name));
    return {
      ...(results.get(name) ?? before.get(about.why) ?? { tried: 0, seeds: null, oracle: "" }),
      ...about,
    };
  });
  return othersText(await Promise.all(rows));
}
