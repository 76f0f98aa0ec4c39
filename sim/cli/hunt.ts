/** Commands for many seeds: `hunt` runs them, `merge` joins the results of shards, `map` shows which faults have met which phases. */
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
  /^\d{1,5}(\.\d+)?$/.test(text) ? Number(text) : refuse(option, text, "no number");

export const hunt = command({
  about: `Runs new seeds and the regression scripts of \`test/sim/scripts\` in turn, until the time is over or a run fails. The seeds
get at least half of the CPU time. The summary counts runs, simulated time and faults, and gives an upper bound on the
failure rate at 95 % confidence. It also names every mark, fault and phase that did not occur, every kernel function that
was never entered, and every kind of script line that had no effect.`,
  options: {
    "--minutes": optional("N", asMinutes),
    "--first": optional("SEED", asSeed),
    "--seeds": optional("A..B", asSeeds, "these seeds alone, however long they take"),
    "--keep-going": flag(
      "continue after a failure, and group the failures by invariant; scripts are not reduced",
    ),
    "--json": flag(
      "all of it as one JSON object, with the branches of the kernel that were never taken; seeds take longer",
    ),
    ...CAMPAIGN,
  },
  derive({ minutes, first, seeds, "keep-going": keepGoing }) {
    if (seeds !== null && (minutes !== null || first !== null))
      throw new Usage("--seeds names all seeds: --minutes and --first do not go with it");
    const from = first ?? 1;
    const range: Seeds = seeds ?? { kind: "seeds", from, to: from + SEEDS_MAX - 1 };
    return { range, lengthMs: seeds === null ? (minutes ?? 1) * 60_000 : Infinity, keepGoing };
  },
  async run(asked) {
    const { json, out, keepGoing } = asked;
    // Kept scripts are of the kernel, and say nothing about another protocol.
    const work = await (asked.seeds !== null || asked.cast !== null ? seedsAlone : keptAndSeeds)(
      asked.range,
      asked.shard,
    );
    const began = performance.now();
    // After a long script at the end the seeds get their share, too.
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
    const repeatOf = (at: number): Repeat => ({ ...asked, what: work.wordsOf(at) });
    const report = keepGoing
      ? describeFailureGroups(groupFailures(results), (run) => shrinkCommand(repeatOf(results.indexOf(run))))
      : describeTrouble(work.nameOf(firstFailedAt), firstFailure, repeatOf(firstFailedAt));
    say(`\n${report}`);
    return exitOf(firstFailure);
  },
});

export const merge = command({
  about: `The results of shards as one: in any order, of any number, also more than once. Files of \`hunt\` also have the functions of
the kernel that it has entered: a function counts as entered when one of them has.`,
  words: ["FILE...", 1, WORDS_MAX],
  options: { "--out": optional("FILE", asText) },
  async run({ words: files, out }) {
    const { results, reach } = await readResults(files);
    const merged = mergeResults(results);
    if (out !== null) await writeLines(out, { results: merged, reach });
    say(describeHunt(merged, null, reach));
    return merged.some(({ trouble }) => trouble !== null) ? EXIT.violation : EXIT.ok;
  },
});

export const map = command({
  about: `How often each kind of fault has met each phase of a server, in seeds that are run or in files that --out of \`run\`
and \`hunt\` has written, and by name the cells that never were. A dot is a cell that cannot be.`,
  words: ["[FILE...]", 0, WORDS_MAX],
  options: { "--seeds": optional("A..B", asSeeds), ...MACHINES, ...JOBS },
  derive({ seeds, words: files }) {
    if ((seeds === null) === (files.length === 0)) throw new Usage("one of --seeds and files is needed");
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
