/**
 * Parses `coverage-exclusions.txt`, the list of kernel functions that the simulator never or rarely reaches. A hunt reports
 * every uncovered function that is not on this list, and every covered function that the list calls unreachable.
 */
import { readFileSync } from "node:fs";
import { assert } from "../../../kernel/core/base/assert.ts";
import type { FunctionLocation } from "./kernel-coverage.ts";

export type CoverageExclusion = {
  readonly file: string;
  /** The excluded functions, or null if the whole file is excluded. */
  readonly names: readonly string[] | null;
  readonly reason: string;
  readonly test: string | null;
};

const EXCLUSIONS_TEXT = readFileSync(new URL("./coverage-exclusions.txt", import.meta.url), "utf8");

export const COVERAGE_EXCLUSIONS: readonly CoverageExclusion[] = [
  ...EXCLUSIONS_TEXT.matchAll(/^(\S.*)\n((?: {2}.+\n)+)/gm),
].flatMap(([, reason = "", entries = ""]) =>
  entries
    .trimEnd()
    .split("\n")
    .map((line) => {
      const [, file, names, test = null] = /^ {2}(\S+)(?: \((.+)\))?(?: by (\S+))?$/.exec(line) ?? [];
      assert(file !== undefined, `each entry of out-of-reach.txt is well formed: ${line}`);
      return { file, names: names?.split(", ") ?? null, reason, test };
    }),
);

export function isExcludedFromCoverage(location: FunctionLocation): boolean {
  return COVERAGE_EXCLUSIONS.some((exclusion) => matchesExclusion(exclusion, location));
}

/**
 * Returns true if the function is listed as unreachable, not merely rare. A run that enters it proves the list wrong.
 */
export function isListedAsUnreachable(location: FunctionLocation): boolean {
  return COVERAGE_EXCLUSIONS.some(
    (exclusion) => !exclusion.reason.startsWith("seldom: ") && matchesExclusion(exclusion, location),
  );
}

function matchesExclusion({ file, names }: CoverageExclusion, location: FunctionLocation): boolean {
  return (
    location.file === file &&
    (names === null || names.some((name) => [name, `in ${name}`].includes(location.name)))
  );
}
