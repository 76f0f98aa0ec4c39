/**
 * The `sweep` command: cuts the power at every crash point of the storage routines, and checks every disk state that
 * can result.
 */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import type { CrashModel } from "../disk/disk.ts";
import { findBugs } from "../sweep/faults.ts";
import { STORIES, type Story } from "../sweep/stories.ts";
import { type Swept, sweepStory } from "../sweep/sweep.ts";
import { command, EXIT, flag, optional, say } from "./command.ts";
import { asOneOf, JOBS } from "./options.ts";
import { sideBySide } from "./side-by-side.ts";

const MAIN = fileURLToPath(new URL("../main.ts", import.meta.url));
const ANSWER_BYTES_MAX = 64 * 1024 * 1024;
const MODELS: readonly CrashModel[] = ["weak", "ordered"];

export const sweep = command({
  summary: "Cut the power at every disk call",
  examples: ["--story upload"],
  about: `Cuts the power before and after every disk call of each storage scenario, under both crash models. Checks every
subset of up to 12 unsynced changes, and cuts the power again during recovery.`,
  options: {
    "--story": optional(
      "NAME",
      asOneOf(STORIES.map(({ name }) => name)),
      "only this scenario of sim/sweep/stories.ts",
    ),
    "--model": optional(MODELS.join("|"), asOneOf(MODELS), "only this crash model"),
    "--full": flag("include larger images"),
    "--faults": flag("instead, omit each sync and swap each pair of steps, to show that all are needed"),
    "--json": flag("print one JSON object per line"),
    ...JOBS,
  },
  async run({ story: named, model, full, faults, json, jobs }) {
    const stories = STORIES.filter(({ name, isLarge }) =>
      named === null ? full || !isLarge : name === named,
    );
    if (faults) return sweepFaults(stories, json);
    const tasks = stories.flatMap((story) =>
      (model === null ? MODELS : [model]).map((how) => ({ story, how })),
    );
    const swept: Swept[] = [];
    await sideBySide(tasks, jobs, async ({ story, how }) => {
      const one = jobs === 1 || tasks.length === 1 ? sweepStory(story, how) : await elsewhere(story, how);
      swept.push(one);
      say(json ? JSON.stringify(one) : printed(one));
      if (!json) process.stderr.write(`${swept.length} of ${tasks.length} scenarios\n`);
    });
    if (!json) say(summary(swept));
    return swept.every(isWell) ? EXIT.ok : EXIT.violation;
  },
});

/** Sweeps one scenario in a child process. */
async function elsewhere({ name }: Story, how: CrashModel): Promise<Swept> {
  const words = [...process.execArgv, MAIN, "sweep", "--story", name, "--model", how, "--json"];
  try {
    const { stdout } = await promisify(execFile)(process.execPath, words, { maxBuffer: ANSWER_BYTES_MAX });
    return JSON.parse(stdout) as Swept;
  } catch (failure) {
    const { code, stdout } = failure as { readonly code?: unknown; readonly stdout?: string };
    if (code === EXIT.violation && stdout !== undefined) return JSON.parse(stdout) as Swept;
    throw failure;
  }
}

function isWell({ wrong, points, covered }: Swept): boolean {
  return wrong.length === 0 && points === covered;
}

function printed({ story, how, points, covered, subsets, states, again, wrong }: Swept): string {
  const first = `${story}, ${how}: ${covered} of ${points} crash points, ${subsets} subsets, ${states} distinct states`;
  const second = `during recovery: ${again.points} crash points, ${again.subsets} subsets, ${again.states} more states`;
  return [`${first}; ${second}`, ...wrong.map((each) => `  WRONG ${each}`)].join("\n");
}

function summary(swept: readonly Swept[]): string {
  const sum = (of: (each: Swept) => number): number => swept.reduce((total, each) => total + of(each), 0);
  const points = sum((each) => each.points + each.again.points);
  const subsets = sum((each) => each.subsets + each.again.subsets);
  const states = sum((each) => each.states + each.again.states);
  const first = sum((each) => each.points);
  const share = (100 * sum((each) => each.covered)) / Math.max(1, first);
  const wrong = sum((each) => each.wrong.length);
  return `${share.toFixed(0)} % of the crash points covered, ${points} including recovery; ${subsets} subsets, ${states} distinct states; ${wrong === 0 ? "no violations" : `${wrong} WRONG`}`;
}

function sweepFaults(stories: readonly Story[], json: boolean): number {
  const found = findBugs(stories, (planted) => {
    if (json) say(JSON.stringify(planted));
    else process.stderr.write(planted.found === null ? "-" : ".");
  });
  if (!json) process.stderr.write("\n");
  const missed = [...found].filter(([, by]) => by === null).length;
  if (!json) {
    for (const [bug, by] of found) say(`${bug}\n    ${by ?? "NOT FOUND"}`);
    say(`${found.size - missed} of ${found.size} found`);
  }
  return missed === 0 ? EXIT.ok : EXIT.violation;
}
