/** Seeds or scripts given to processes: what the commands have in common. */
import { readFile } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { text as textOf } from "node:stream/consumers";
import { shellWord } from "./shell-word.ts";
import type { Finding } from "../check/check.ts";
import { parseScript } from "../script/parse.ts";
import { printScript } from "../script/script.ts";
import { EXIT, Usage } from "./command.ts";
import { readMutant } from "./mutant.ts";
import { type Hunters, type ScriptFile, type Seeds, type Shard, type What, WHOLE } from "./options.ts";
import { pack, packWhole } from "./pack.ts";
import { runTasks, WorkerEnded } from "./pool.ts";
import { startProgress } from "./progress.ts";
import { createReached, type Reach } from "./reach.ts";
import type { Task } from "./worker.ts";

const WORKER = new URL("./worker.ts", import.meta.url);

export type Of = Task["of"];

/** What is run: how many, what each is and is called, and the words that name it on a command line. */
export type Work = {
  readonly name: string;
  readonly count: number;
  readonly of: (at: number) => Of;
  readonly nameOf: (at: number) => string;
  readonly wordsOf: (at: number) => string;
};

export async function workOf(what: What, shard: Shard = WHOLE): Promise<Work> {
  return what.kind === "seeds" ? seedsWork(what, shard) : await scriptWork(what, shard);
}

function seedsWork({ from, to }: Seeds, shard: Shard): Work & { readonly seedAt: (at: number) => number } {
  const seed = (at: number): number => from + shard.at + at * shard.of;
  return {
    seedAt: seed,
    name: from === to ? `seed ${from}` : `seeds ${from}..${to}`,
    count: Math.max(0, Math.ceil((to - from + 1 - shard.at) / shard.of)),
    of: (at) => ({ seed: seed(at) }),
    nameOf: (at) => `seed ${seed(at)}`,
    wordsOf: (at) => `--seed ${seed(at)}`,
  };
}

async function scriptWork(what: ScriptFile, shard: Shard): Promise<Work> {
  const { file, seeds } = what;
  const script = await readScript(what);
  const parsed = parseScript(script);
  if (!parsed.ok)
    throw new Usage(`${file}:${parsed.line}: does not apply any more, or never did: ${parsed.what}`);
  if (seeds !== undefined) {
    const { name, count, nameOf, wordsOf, seedAt } = seedsWork(seeds, shard);
    return {
      name: `${file}, ${name}`,
      count,
      of: (at) => ({ script: printScript({ ...parsed.script, seed: seedAt(at) }) }),
      nameOf: (at) => `${file}, ${nameOf(at)}`,
      wordsOf: (at) => `--script ${shellWord(file)} ${wordsOf(at)}`,
    };
  }
  return {
    name: file,
    count: 1,
    of: () => ({ script }),
    nameOf: () => `${file}, seed ${parsed.script.seed}`,
    wordsOf: () => `--script ${shellWord(file)}`,
  };
}

/** With the kernel, the script of another protocol would pass, as if its bug were gone. */
export async function readScript({ file, hasCast }: ScriptFile): Promise<string> {
  const script = await readText(file);
  const found = /^\/\/ cast: (.+)/m.exec(script) ?? /^\/\/ fails: own_\w+/m.exec(script);
  if (found === null || hasCast === true) return script;
  throw new Usage(
    `${file} is a script of another protocol, as its line \`${found[0]}\` says: give --cast ${found[1] ?? "FILE"} to run, replay, shrink or why`,
  );
}

async function readText(file: string): Promise<string> {
  if (file === "-") return await textOf(process.stdin);
  try {
    return await readFile(file, "utf8");
  } catch (error) {
    throw new Usage(`${file} cannot be read: ${error instanceof Error ? error.message : String(error)}`);
  }
}

export type Asked = {
  readonly count: number;
  readonly task: (at: number) => Task;
  /** Also what comes after the first trouble. */
  readonly all?: boolean;
  /** False: no further one begins. */
  readonly more?: () => boolean;
  /** Told of each finding how many seconds of processor time it took. */
  readonly spent?: (seconds: number, at: number) => void;
  readonly quiet?: boolean;
  /** Told at the end which functions of the kernel were run; without it nothing is counted. */
  readonly reached?: (reach: Reach) => void;
  /** And which branches: seeds take longer. */
  readonly branches?: boolean;
};

/** The findings up to the first with trouble, by the kernel as it is or with bugs (`NAME,NAME`) planted in a copy of it. */
export async function findingsOf(
  { mutant, jobs, cast = null, kernel = null }: Hunters,
  asked: Asked,
): Promise<readonly Finding[]> {
  const bug = mutant === null ? null : mutant.split(",").map(readMutant);
  // Of another protocol the kernel's functions tell nothing.
  const whole =
    asked.reached === undefined || cast !== null || kernel !== null ? null : await packWhole(WORKER, bug);
  const { program, remove } = whole ?? (await pack(WORKER, bug, { cast, kernel }));
  const reached = whole === null ? null : createReached(whole.text, whole.map);
  const leave = (): never => process.exit(EXIT.interrupted);
  process.once("SIGINT", leave);
  const progress = asked.quiet === true ? null : startProgress(asked.count, process.stderr);
  let done = 0;
  try {
    const findings = await runTasks({
      count: asked.count,
      task: asked.task,
      all: asked.all ?? false,
      more: asked.more ?? (() => true),
      worker: program,
      isMapped: cast !== null,
      jobs: jobs ?? availableParallelism(),
      found: (at, _finding, seconds) => {
        progress?.count((done += 1));
        asked.spent?.(seconds, at);
      },
      ...(reached === null
        ? {}
        : { covered: (each) => reached.add(each), branches: asked.branches ?? false }),
    });
    if (reached !== null) asked.reached?.(reached.reach());
    return findings;
  } catch (error) {
    if (cast === null || !(error instanceof WorkerEnded)) throw error;
    throw new Usage(`${cast} could not be run, since ${error.message}: its own message is above`);
  } finally {
    progress?.end();
    process.off("SIGINT", leave);
    remove();
  }
}

/** The one finding of a seed or a script, with what else is asked of it. */
export async function findingOf(hunters: Hunters, task: Task): Promise<Finding> {
  const [finding] = await findingsOf({ ...hunters, jobs: 1 }, { count: 1, task: () => task, quiet: true });
  if (finding === undefined) throw new Error("a task has a finding");
  return finding;
}
