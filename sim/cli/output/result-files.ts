/**
 * Reads, writes and merges result files. A file has one JSON object per run and line, so that shards can be merged line
 * by line. If kernel coverage was collected, it is on the last line.
 */
import { SimUsageError } from "../command-spec.ts";
import type { FunctionLocation, KernelCoverage } from "../coverage/kernel-coverage.ts";
import type { SeedResult } from "./seed-result.ts";
import { readUserFile, writeUserFile } from "../user-files.ts";

export type ResultFile = {
  readonly results: readonly SeedResult[];
  /** Kernel function coverage, or null if it was not collected. Result files do not store branch coverage. */
  readonly reach: KernelCoverage | null;
};
type CoverageLine = { readonly kernel: Pick<KernelCoverage, "entered" | "neverEntered"> };

export async function writeResultFile(file: string, { results, reach }: ResultFile): Promise<void> {
  const lines: (SeedResult | CoverageLine)[] = [...results];
  if (reach !== null) lines.push({ kernel: { entered: reach.entered, neverEntered: reach.neverEntered } });
  await writeUserFile(file, lines.map((line) => `${JSON.stringify(line)}\n`).join(""));
}

/** Reads and concatenates the results of several files, and merges their kernel coverage. */
export async function readResultFiles(files: readonly string[]): Promise<ResultFile> {
  const results: SeedResult[] = [];
  const coverages: CoverageLine["kernel"][] = [];
  for (const file of files) {
    for (const line of (await readUserFile(file)).split("\n")) {
      if (line === "") continue;
      const found = JSON.parse(line) as SeedResult | CoverageLine;
      if ("kernel" in found) coverages.push(found.kernel);
      else results.push(found);
    }
  }
  return { results, reach: mergeKernelCoverage(coverages) };
}

/**
 * Merges function coverage. Shards may list different functions, because each omits those nested in a function that it
 * never entered.
 */
export function mergeKernelCoverage(coverages: readonly CoverageLine["kernel"][]): KernelCoverage | null {
  if (coverages.length === 0) return null;
  const entered = indexLocations(coverages.flatMap((each) => each.entered));
  const never = indexLocations(coverages.flatMap((each) => each.neverEntered));
  for (const key of entered.keys()) never.delete(key);
  return {
    functions: entered.size + never.size,
    entered: sortLocations(entered),
    neverEntered: sortLocations(never),
    neverTaken: [],
  };
}

function indexLocations(locations: readonly FunctionLocation[]): Map<string, FunctionLocation> {
  return new Map(
    locations.map((location) => [`${location.file}:${location.line}:${location.name}`, location]),
  );
}

function sortLocations(locations: ReadonlyMap<string, FunctionLocation>): readonly FunctionLocation[] {
  return [...locations.values()].toSorted(
    (a, b) => (a.file < b.file ? -1 : a.file > b.file ? 1 : a.line - b.line) || (a.name < b.name ? -1 : 1),
  );
}

/**
 * Deduplicates results by name, and sorts them so that the input order does not matter. Throws if duplicates differ in
 * digest.
 */
export function mergeResults(all: readonly SeedResult[]): readonly SeedResult[] {
  const byName = new Map<string, SeedResult>();
  for (const each of all) {
    const previous = byName.get(each.name);
    // `hunt --fast` computes no digests.
    if (previous !== undefined && each.digest === "") continue;
    if (previous !== undefined && previous.digest !== "" && previous.digest !== each.digest)
      throw new SimUsageError(`${each.name} has two digests, ${previous.digest} and ${each.digest}`);
    byName.set(each.name, each);
  }
  return [...byName.values()].toSorted(
    (a, b) => trailingSeedNumber(a.name) - trailingSeedNumber(b.name) || (a.name < b.name ? -1 : 1),
  );
}

function trailingSeedNumber(name: string): number {
  return Number(/\d+$/.exec(name)?.[0] ?? 0);
}
