/** Turns a command's target (seeds, a script, or a script with other seeds) into an indexed list of runs. */
import { text as textOf } from "node:stream/consumers";
import { parseScript } from "../../scenarios/script/parse-script.ts";
import { printScript } from "../../scenarios/script/script.ts";
import { describeMismatch, parseProvenance } from "../../scenarios/script/provenance.ts";
import { currentBuild } from "../current-build.ts";
import { SimUsageError } from "../command-spec.ts";
import { type ScriptFile, type SeedRange, type Shard, type RunTarget, SINGLE_SHARD } from "../options.ts";
import { quoteShellArgument } from "../../../kernel/core/base/shell-quote.ts";
import type { SimTask } from "./worker.ts";
import { readUserFile } from "../user-files.ts";

export type RunInput = SimTask["of"];

/**
 * An indexed list of runs. For each index it gives the input, a display name and the arguments that reproduce the run.
 */
export type SimWorkload = {
  readonly name: string;
  readonly count: number;
  readonly of: (at: number) => RunInput;
  readonly nameOf: (at: number) => string;
  readonly argumentsOf: (at: number) => string;
};

export async function createWorkload(target: RunTarget, part: Shard | null = null): Promise<SimWorkload> {
  const shard = part ?? SINGLE_SHARD;
  return target.kind === "seeds" ? seedWorkload(target, shard) : await scriptWorkload(target, shard);
}

/** Yields one simulation task per run of the workload. `optionsAt` returns the task options for the run at an index. */
export function* generateTasks(
  workload: SimWorkload,
  optionsAt: (at: number) => Omit<SimTask, "of"> = () => ({}),
): Iterable<SimTask> {
  for (let at = 0; at < workload.count; at++) yield { of: workload.of(at), ...optionsAt(at) };
}

function seedWorkload(
  { from, to }: SeedRange,
  shard: Shard,
): SimWorkload & { readonly seedAt: (at: number) => number } {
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

async function scriptWorkload(target: ScriptFile, shard: Shard): Promise<SimWorkload> {
  const { file, seeds } = target;
  const script = await readScript(target);
  const parsed = parseScript(script);
  if (!parsed.ok) throw new SimUsageError(`${file}:${parsed.line}: invalid script: ${parsed.what}`);
  if (seeds !== undefined) {
    const { name, count, nameOf, argumentsOf, seedAt } = seedWorkload(seeds, shard);
    return {
      name: `${file}, ${name}`,
      count,
      of: (at) => ({ script: printScript({ ...parsed.script, seed: seedAt(at) }) }),
      nameOf: (at) => `${file}, ${nameOf(at)}`,
      argumentsOf: (at) => `--script ${quoteShellArgument(file)} ${argumentsOf(at)}`,
    };
  }
  return {
    name: file,
    count: 1,
    of: () => ({ script }),
    nameOf: () => `${file}, seed ${parsed.script.seed}`,
    argumentsOf: () => `--script ${quoteShellArgument(file)}`,
  };
}

/**
 * Reads a script. Rejects a custom protocol's script if `--cast` is missing, because it would misleadingly pass on the
 * kernel, and likewise for `--invariant`. Warns if other code has saved the script.
 */
export async function readScript({ file, hasCast, hasInvariant }: ScriptFile): Promise<string> {
  const script = await (file === "-" ? textOf(process.stdin) : readUserFile(file));
  const mismatch = describeMismatch(parseProvenance(script), currentBuild());
  if (mismatch !== null) process.stderr.write(`warning: ${mismatch}\n`);
  const [, invariant] = /^\/\/ invariant: (.+)/m.exec(script) ?? [];
  if (invariant !== undefined && hasInvariant !== true)
    throw new SimUsageError(`${file} fails only with a user's invariant: pass --invariant ${invariant}`);
  const marker = /^\/\/ cast: (.+)/m.exec(script) ?? /^\/\/ fails: own_(?!invariant)\w+/m.exec(script);
  if (marker === null || hasCast === true) return script;
  throw new SimUsageError(
    `${file} is a script for another protocol (\`${marker[0]}\`): pass --cast ${marker[1] ?? "FILE"} to run, replay, shrink or why`,
  );
}
