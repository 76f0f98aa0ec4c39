/**
 * The commands for large searches: `hunt` runs many seeds, `merge` combines the results of shards, and `map` shows
 * which faults hit which server phases.
 */
import { sumOf } from "../check/counts.ts";
import { CELLS, canMeet, FAULT_NAMES } from "../script/kinds.ts";
import { PHASES } from "../script/phases.ts";
import { exitOf } from "./code.ts";
import { command, EXIT, flag, optional, type Read, say, Usage } from "./command.ts";
import { describeFailureGroups, groupFailures, summarizeFailure } from "./failure-groups.ts";
import { findingsOf, type Hunters } from "./findings.ts";
import { describeHunt, huntObject } from "./hunt-text.ts";
import { keptAndSeeds, seedsAlone } from "./hunted.ts";
import {
  asSeed,
  asSeeds,
  asText,
  CAMPAIGN,
  JOBS,
  MACHINES,
  refuse,
  type Seeds,
  WORDS_MAX,
} from "./options.ts";
import type { Reach } from "./reach.ts";
import { type Result, resultOf } from "./result.ts";
import { mergeResults, readResults, writeLines } from "./results.ts";
import { tableOf } from "./table.ts";
import { describeTrouble, type Repeat, shrinkCommand } from "./text.ts";
import { tasksOf, workOf } from "./work.ts";
import type { Task } from "./worker.ts";

const TWICE_EACH = 50;
const SEEDS_MAX = 1_000_000;
const SHRINK_RUNS_MAX = 150;

const asMinutes: Read<number> = (option, text) =>
  /^\d{1,5}(\.\d+)?$/.test(text) ? Number(text) : refuse(option, text, "not a number");

export const hunt = command({
  summary: "Search for failures for a given time, and report coverage",
  examples: ["--minutes 5", "--seeds 1000..1999 --keep-going"],
  about: `Searches for failures: alternates new seeds with the regression scripts in test/sim/scripts/ until the time is
up or a run fails. New seeds get at least half of the CPU time. The summary gives an upper bound on the failure
rate, and lists the marks, faults, phases and kernel functions that the search did not cover.`,
  options: {
    "--minutes": optional("N", asMinutes, "how long to search (default: 1)"),
    "--first": optional("SEED", asSeed, "the first seed (default: 1)"),
    "--seeds": optional("A..B", asSeeds, "run exactly these seeds, with no time limit"),
    "--keep-going": flag(
      "continue after a failure, and group the failures by invariant; scripts are not reduced",
    ),
    "--json": flag("print the summary as JSON, including kernel branch coverage (slower)"),
    ...CAMPAIGN,
  },
  derive({ minutes, first, seeds, "keep-going": keepGoing }) {
    if (seeds !== null && (minutes !== null || first !== null))
      throw new Usage("--seeds cannot be combined with --minutes or --first");
    const from = first ?? 1;
    const range: Seeds = seeds ?? { kind: "seeds", from, to: from + SEEDS_MAX - 1 };
    return { range, lengthMs: seeds === null ? (minutes ?? 1) * 60_000 : Infinity, keepGoing };
  },
  async run(asked) {
    const { json, out, keepGoing } = asked;
    // Regression scripts target the kernel, so they are not run against a custom protocol.
    const work = await (asked.seeds !== null || asked.cast !== null ? seedsAlone : keptAndSeeds)(
      asked.range,
      asked.shard,
    );
    const began = performance.now();
    // Continue past the deadline until new seeds have had as much CPU time as regression scripts.
    const goesOn = (): boolean =>
      performance.now() - began < asked.lengthMs || work.shares().seeds < work.shares().kept;
    function* tasks(): Iterable<Task> {
      const hashed = json || out !== null;
      const shrinkRunsMax = keepGoing ? 0 : SHRINK_RUNS_MAX;
      for (let at = 0; at < work.count && goesOn(); at++)
        yield { of: work.of(at), twice: at % TWICE_EACH === 0, hashed, shrinkRunsMax };
    }
    let reach: Reach | null = null;
    const findings = await findingsOf(asked, tasks(), {
      all: keepGoing,
      // Report each failure at once, so that an interrupted hunt does not lose it.
      failed(finding, at) {
        if (keepGoing) process.stderr.write(`${summarizeFailure(resultOf(work.nameOf(at), finding))}\n`);
      },
      ...(asked.seeds === null ? {} : { count: work.count }),
      spent: work.spent,
      reached: (of) => (reach = of),
      branches: json,
    });
    const seconds = (performance.now() - began) / 1000;
    const results = findings.map((finding, at) => ({
      ...resultOf(work.nameOf(at), finding),
      ...(work.isKept(at) ? { isKept: true as const } : {}),
    }));
    const summary = [results, seconds, reach, work.shares()] as const;
    say(json ? JSON.stringify(huntObject(...summary)) : describeHunt(...summary));
    if (out !== null) await writeLines(out, { results, reach });
    const firstFailedAt = findings.findIndex(({ trouble }) => trouble !== null);
    const firstFailure = findings[firstFailedAt];
    if (firstFailure === undefined || json) return exitOf(firstFailure);
    const repeatOf = (at: number): Repeat => ({ ...asked, what: work.argumentsOf(at) });
    const report = keepGoing
      ? describeFailureGroups(groupFailures(results), (run) => shrinkCommand(repeatOf(results.indexOf(run))))
      : describeTrouble(work.nameOf(firstFailedAt), firstFailure, repeatOf(firstFailedAt));
    say(`\n${report}`);
    return exitOf(firstFailure);
  },
});

export const merge = command({
  summary: "Combine the results of several shards",
  examples: ["part-1 part-2 --out all"],
  about: `Combines the result files of several shards. Order and duplicates do not matter. Files from \`hunt\` also carry
kernel coverage: a function is covered if any shard entered it.`,
  words: ["FILE...", 1, WORDS_MAX],
  options: { "--out": optional("FILE", asText, "write the combined results to this file") },
  async run({ words: files, out }) {
    const { results, reach } = await readResults(files);
    const merged = mergeResults(results);
    if (out !== null) await writeLines(out, { results: merged, reach });
    say(describeHunt(merged, null, reach));
    return merged.some(({ trouble }) => trouble !== null) ? EXIT.violation : EXIT.ok;
  },
});

export const map = command({
  summary: "Show which faults hit which server phases",
  examples: ["--seeds 1..100"],
  about: `Prints how often each kind of fault hit each server phase, and lists the combinations that never occurred.
Reads --out files of \`run\` and \`hunt\`, or runs the given seeds. A dot marks an impossible combination.`,
  words: ["[FILE...]", 0, WORDS_MAX],
  options: {
    "--seeds": optional("A..B", asSeeds, "run these seeds instead of reading files"),
    ...MACHINES,
    ...JOBS,
  },
  derive({ seeds, words: files }) {
    if ((seeds === null) === (files.length === 0)) throw new Usage("give either --seeds or result files");
    return { files };
  },
  async run({ seeds, files, ...hunters }) {
    say(
      describeMap(
        seeds === null ? mergeResults((await readResults(files)).results) : await resultsOf(seeds, hunters),
      ),
    );
    return EXIT.ok;
  },
});

async function resultsOf(seeds: Seeds, hunters: Hunters): Promise<readonly Result[]> {
  const work = await workOf(seeds);
  const findings = await findingsOf(hunters, tasksOf(work), { count: work.count, all: true });
  return findings.map((finding, at) => resultOf(work.nameOf(at), finding));
}

export function describeMap(results: readonly Result[]): string {
  const counts = sumOf(results.map(({ cells }) => cells));
  const rows = FAULT_NAMES.map((kind) => [
    kind,
    ...PHASES.map((phase) => {
      const count = counts[`${kind} ${phase}`];
      return canMeet(kind, phase) ? String(count ?? 0) : count === undefined ? "." : `${count}!`;
    }),
  ]);
  const never = CELLS.filter((cell) => counts[cell] === undefined);
  return [
    tableOf(["", ...PHASES], rows),
    `${results.length} seeds; ${CELLS.length - never.length} of ${CELLS.length} cells seen`,
    `never: ${never.length === 0 ? "none" : never.join(", ")}`,
  ].join("\n");
}
