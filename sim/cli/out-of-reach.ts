/**
 * Parses `out-of-reach.txt`, the list of kernel functions that the simulator never or rarely reaches. A hunt reports
 * every uncovered function that is not on this list, and every covered function that the list calls unreachable.
 */
import { readFileSync } from "node:fs";
import { assert } from "../../kernel/assert.ts";
import type { Place } from "./reach.ts";

export type OutOfReach = {
  readonly file: string;
  /** The excluded functions, or null if the whole file is excluded. */
  readonly names: readonly string[] | null;
  readonly reason: string;
  readonly test: string | null;
};

const TEXT = readFileSync(new URL("./out-of-reach.txt", import.meta.url), "utf8");

export const OUT_OF_REACH: readonly OutOfReach[] = [...TEXT.matchAll(/^(\S.*)\n((?: {2}.+\n)+)/gm)].flatMap(
  ([, reason = "", places = ""]) =>
    places
      .trimEnd()
      .split("\n")
      .map((line) => {
        const [, file, names, test = null] = /^ {2}(\S+)(?: \((.+)\))?(?: by (\S+))?$/.exec(line) ?? [];
        assert(file !== undefined, `each entry of out-of-reach.txt is well formed: ${line}`);
        return { file, names: names?.split(", ") ?? null, reason, test };
      }),
);

export function isOutOfReach(place: Place): boolean {
  return OUT_OF_REACH.some((each) => covers(each, place));
}

/**
 * Returns true if the function is listed as unreachable, not merely rare. A run that enters it proves the list wrong.
 */
export function isImpossible(place: Place): boolean {
  return OUT_OF_REACH.some((each) => !each.reason.startsWith("seldom: ") && covers(each, place));
}

function covers({ file, names }: OutOfReach, place: Place): boolean {
  return (
    place.file === file && (names === null || names.some((name) => [name, `in ${name}`].includes(place.name)))
  );
}
