/** Turns a command's target (seeds, a script, or a script with other seeds) into an indexed list of runs. */
import { readFile } from "node:fs/promises";
import { text as textOf } from "node:stream/consumers";
import { parseScript } from "../script/parse.ts";
import { printScript } from "../script/script.ts";
import { Usage } from "./command.ts";
import { type ScriptFile, type Seeds, type Shard, type What, WHOLE } from "./options.ts";
import { shellWord } from "./shell-word.ts";
import type { Task } from "./worker.ts";

export type Of = Task["of"];

/**
 * An indexed list of runs. For each index it gives the input, a display name and the arguments that reproduce the run.
 */
export type Work = {
  readonly name: string;
  readonly count: number;
  readonly of: (at: number) => Of;
  readonly nameOf: (at: number) => string;
  readonly argumentsOf: (at: number) => string;
};

export async function workOf(what: What, part: Shard | null = null): Promise<Work> {
  const shard = part ?? WHOLE;
  return what.kind === "seeds" ? seedsWork(what, shard) : await scriptWork(what, shard);
}

/** @param how returns the task options for the run at each index */
export function* tasksOf(work: Work, how: (at: number) => Omit<Task, "of"> = () => ({})): Iterable<Task> {
  for (let at = 0; at < work.count; at++) yield { of: work.of(at), ...how(at) };
}

function seedsWork({ from, to }: Seeds, shard: Shard): Work & { readonly seedAt: (at: number) => number } {
  const seed = (at: number): number => from + shard.at + at * shard.of;
  return {
    seedAt: seed,
    name: from === to ? `seed ${from}` : `seeds ${from}..${to}`,
    count: Math.max(0, Math.ceil((to - from + 1 - shard.at) / shard.of)),
    of: (at) => ({ seed: seed(at) }),
    nameOf: (at) => `seed ${seed(at)}`,
    argumentsOf: (at) => `--seed ${seed(at)}`,
  };
}

async function scriptWork(what: ScriptFile, shard: Shard): Promise<Work> {
  const { file, seeds } = what;
  const script = await readScript(what);
  const parsed = parseScript(script);
  if (!parsed.ok) throw new Usage(`${file}:${parsed.line}: invalid script: ${parsed.what}`);
  if (seeds !== undefined) {
    const { name, count, nameOf, argumentsOf: wordsOf, seedAt } = seedsWork(seeds, shard);
    return {
      name: `${file}, ${name}`,
      count,
      of: (at) => ({ script: printScript({ ...parsed.script, seed: seedAt(at) }) }),
      nameOf: (at) => `${file}, ${nameOf(at)}`,
      argumentsOf: (at) => `--script ${shellWord(file)} ${wordsOf(at)}`,
    };
  }
  return {
    name: file,
    count: 1,
    of: () => ({ script }),
    nameOf: () => `${file}, seed ${parsed.script.seed}`,
    argumentsOf: () => `--script ${shellWord(file)}`,
  };
}

/**
 * Reads a script. Rejects a custom protocol's script if `--cast` is missing, because it would misleadingly pass on the
 * kernel.
 */
export async function readScript({ file, hasCast }: ScriptFile): Promise<string> {
  const script = await readText(file);
  const found = /^\/\/ cast: (.+)/m.exec(script) ?? /^\/\/ fails: own_\w+/m.exec(script);
  if (found === null || hasCast === true) return script;
  throw new Usage(
    `${file} is a script for another protocol (\`${found[0]}\`): pass --cast ${found[1] ?? "FILE"} to run, replay, shrink or why`,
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
