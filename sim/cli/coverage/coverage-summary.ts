/**
 * Formats the kernel coverage of a hunt as text or JSON: the totals, and the names of the functions that were never
 * entered.
 */
import { isListedAsUnreachable, isExcludedFromCoverage } from "./coverage-exclusions.ts";
import type { FunctionLocation, KernelCoverage } from "./kernel-coverage.ts";

/** One kind of thing that a hunt never saw. `list` names the `count` items, and follows the title and a colon. */
export type CoverageGap = { readonly title: string; readonly count: number; readonly list: string };
export type CoverageSummary = { readonly counts: readonly string[]; readonly gap: CoverageGap };

export function describeKernelCoverage(coverage: KernelCoverage): CoverageSummary {
  const { functions, entered, neverEntered } = coverage;
  const lacking = neverEntered.filter((location) => !isExcludedFromCoverage(location));
  const wronglyExcluded = entered.filter(isListedAsUnreachable);
  return {
    counts: [
      `kernel functions entered: ${entered.length} of ${functions}; ${neverEntered.length - lacking.length} of the others are unreachable (see sim/cli/coverage/coverage-exclusions.txt)`,
      ...(wronglyExcluded.length === 0
        ? []
        : [
            `entered, although sim/cli/coverage/coverage-exclusions.txt lists them as unreachable: ${formatLocations(wronglyExcluded)}`,
          ]),
    ],
    gap: {
      title: `kernel functions never entered, ${lacking.length}`,
      count: lacking.length,
      list: formatByFile(lacking).join(""),
    },
  };
}

export function kernelCoverageJson({ functions, entered, neverEntered, neverTaken }: KernelCoverage): object {
  return {
    functions,
    neverEntered: neverEntered.filter((location) => !isExcludedFromCoverage(location)),
    neverTaken: neverTaken.filter((location) => !isExcludedFromCoverage(location)),
    outOfReach: neverEntered.filter(isExcludedFromCoverage),
    enteredAllTheSame: entered.filter(isListedAsUnreachable),
  };
}

function formatByFile(locations: readonly FunctionLocation[]): readonly string[] {
  const files = [...new Set(locations.map(({ file }) => file))].toSorted((a, b) => (a < b ? -1 : 1));
  return files.map((file) => {
    const names = locations
      .filter((location) => location.file === file)
      .map(({ name, line }) => `${name === "" ? "unnamed" : name}:${line}`);
    return `\n    ${file}  ${names.join(", ")}`;
  });
}

function formatLocations(locations: readonly FunctionLocation[]): string {
  return locations.map(({ file, line, name }) => `${file}:${line} ${name}`).join(", ");
}
