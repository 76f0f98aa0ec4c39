/**
 * Results of seeds as a file: one JSON object a line, so that files of shards are merged line by line. Where functions of the kernel
 * were counted, the last line has them.
 */
import { readFile, writeFile } from "node:fs/promises";
import { Usage } from "./command.ts";
import type { Place, Reach } from "./reach.ts";
import type { Result } from "./result.ts";

export type Results = {
  readonly results: readonly Result[];
  /** Null: not counted. Branches are in no file. */
  readonly reach: Reach | null;
};
type Kernel = { readonly kernel: Pick<Reach, "entered" | "neverEntered"> };

export async function writeLines(file: string, { results, reach }: Results): Promise<void> {
  const lines: (Result | Kernel)[] = [...results];
  if (reach !== null) lines.push({ kernel: { entered: reach.entered, neverEntered: reach.neverEntered } });
  await writeFile(file, lines.map((line) => `${JSON.stringify(line)}\n`).join(""));
}

/** As they stand in the files, with the functions that any of them has entered. */
export async function readResults(files: readonly string[]): Promise<Results> {
  const results: Result[] = [];
  const kernels: Kernel["kernel"][] = [];
  for (const file of files) {
    const text = await readFile(file, "utf8").catch((error: unknown) => {
      throw new Usage(`${file} cannot be read: ${String(error)}`);
    });
    for (const line of text.split("\n")) {
      if (line === "") continue;
      const found = JSON.parse(line) as Result | Kernel;
      if ("kernel" in found) kernels.push(found.kernel);
      else results.push(found);
    }
  }
  return { results, reach: mergeReach(kernels) };
}

/** A function inside of one that a campaign has never entered is in no list of that campaign. */
export function mergeReach(kernels: readonly Kernel["kernel"][]): Reach | null {
  if (kernels.length === 0) return null;
  const entered = placesOf(kernels.flatMap((each) => each.entered));
  const never = placesOf(kernels.flatMap((each) => each.neverEntered));
  for (const key of entered.keys()) never.delete(key);
  return {
    functions: entered.size + never.size,
    entered: sorted(entered),
    neverEntered: sorted(never),
    neverTaken: [],
  };
}

function placesOf(places: readonly Place[]): Map<string, Place> {
  return new Map(places.map((place) => [`${place.file}:${place.line}:${place.name}`, place]));
}

function sorted(places: ReadonlyMap<string, Place>): readonly Place[] {
  return [...places.values()].toSorted(
    (a, b) => (a.file < b.file ? -1 : a.file > b.file ? 1 : a.line - b.line) || (a.name < b.name ? -1 : 1),
  );
}

/** The union: the same seed twice is one, and has to have the same digest. Sorted by name, so that order is nothing. */
export function mergeResults(all: readonly Result[]): readonly Result[] {
  const byName = new Map<string, Result>();
  for (const each of all) {
    const known = byName.get(each.name);
    if (known !== undefined && known.digest !== each.digest)
      throw new Usage(`${each.name} has two digests, ${known.digest} and ${each.digest}`);
    byName.set(each.name, each);
  }
  return [...byName.values()].toSorted((a, b) => order(a.name) - order(b.name) || (a.name < b.name ? -1 : 1));
}

function order(name: string): number {
  return Number(/\d+$/.exec(name)?.[0] ?? 0);
}
