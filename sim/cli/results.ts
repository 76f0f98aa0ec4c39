/**
 * Reads, writes and merges result files. A file has one JSON object per run and line, so that shards can be merged line
 * by line. If kernel coverage was collected, it is on the last line.
 */
import { readFile, writeFile } from "node:fs/promises";
import { Usage } from "./command.ts";
import type { Place, Reach } from "./reach.ts";
import type { Result } from "./result.ts";

export type Results = {
  readonly results: readonly Result[];
  /** Kernel function coverage, or null if it was not collected. Result files do not store branch coverage. */
  readonly reach: Reach | null;
};
type Kernel = { readonly kernel: Pick<Reach, "entered" | "neverEntered"> };

export async function writeLines(file: string, { results, reach }: Results): Promise<void> {
  const lines: (Result | Kernel)[] = [...results];
  if (reach !== null) lines.push({ kernel: { entered: reach.entered, neverEntered: reach.neverEntered } });
  await writeFile(file, lines.map((line) => `${JSON.stringify(line)}\n`).join(""));
}

/** Reads and concatenates the results of several files, and merges their kernel coverage. */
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

/**
 * Merges function coverage. Shards may list different functions, because each omits those nested in a function that it
 * never entered.
 */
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

/**
 * Deduplicates results by name, and sorts them so that the input order does not matter. Throws if duplicates differ in
 * digest.
 */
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
