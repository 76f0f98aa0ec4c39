/**
 * Functions of the kernel that no run of the simulator can enter, or that hardly any does, from `out-of-reach.txt`. A campaign names all
 * others that it has not entered, and those that it has although no run can.
 */
import { readFileSync } from "node:fs";
import { assert } from "../../kernel/assert.ts";
import type { Place } from "./reach.ts";

export type OutOfReach = {
  readonly file: string;
  /** Null: the whole file. */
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
        assert(file !== undefined, `a place of out-of-reach.txt has its form: ${line}`);
        return { file, names: names?.split(", ") ?? null, reason, test };
      }),
);

export function isOutOfReach(place: Place): boolean {
  return OUT_OF_REACH.some((each) => covers(each, place));
}

/** A run that enters it shows that the table is wrong. */
export function isImpossible(place: Place): boolean {
  return OUT_OF_REACH.some((each) => !each.reason.startsWith("seldom: ") && covers(each, place));
}

function covers({ file, names }: OutOfReach, place: Place): boolean {
  return (
    place.file === file && (names === null || names.some((name) => [name, `in ${name}`].includes(place.name)))
  );
}
