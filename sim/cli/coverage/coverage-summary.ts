/**
 * Formats the kernel coverage of a hunt as text or JSON: the totals, and the names of the functions that were never
 * entered.
 */
import { isListedAsUnreachable, isExcludedFromCoverage } from "./coverage-exclusions.ts";
import type { FunctionLocation, KernelCoverage } from "./kernel-coverage.ts";

export type CoverageSummary = { readonly counts: readonly string[]; readonly lacking: readonly string[] };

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
    lacking:
      lacking.length === 0
        ? []
        : [`  kernel functions never entered, ${lacking.length}:`, ...formatByFile(lacking)],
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
    return `    ${file}  ${names.join(", ")}`;
  });
}

function formatLocations(locations: readonly FunctionLocation[]): string {
  return locations.map(({ file, line, name }) => `${file}:${line} ${name}`).join(", ");
}
