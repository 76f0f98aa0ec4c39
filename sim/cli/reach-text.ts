/**
 * Formats the kernel coverage of a hunt as text or JSON: the totals, and the names of the functions that were never
 * entered.
 */
import { isImpossible, isOutOfReach } from "./out-of-reach.ts";
import type { Place, Reach } from "./reach.ts";

export type ReachText = { readonly counts: readonly string[]; readonly lacking: readonly string[] };

export function describeReach(reach: Reach): ReachText {
  const { functions, entered, neverEntered } = reach;
  const lacking = neverEntered.filter((place) => !isOutOfReach(place));
  const wrong = entered.filter(isImpossible);
  return {
    counts: [
      `kernel functions entered: ${entered.length} of ${functions}; ${neverEntered.length - lacking.length} of the others are unreachable (see sim/cli/out-of-reach.txt)`,
      ...(wrong.length === 0
        ? []
        : [`entered, although sim/cli/out-of-reach.txt lists them as unreachable: ${printPlaces(wrong)}`]),
    ],
    lacking:
      lacking.length === 0
        ? []
        : [`  kernel functions never entered, ${lacking.length}:`, ...byFile(lacking)],
  };
}

export function reachObject({ functions, entered, neverEntered, neverTaken }: Reach): object {
  return {
    functions,
    neverEntered: neverEntered.filter((place) => !isOutOfReach(place)),
    neverTaken: neverTaken.filter((place) => !isOutOfReach(place)),
    outOfReach: neverEntered.filter(isOutOfReach),
    enteredAllTheSame: entered.filter(isImpossible),
  };
}

function byFile(places: readonly Place[]): readonly string[] {
  const files = [...new Set(places.map(({ file }) => file))].toSorted((a, b) => (a < b ? -1 : 1));
  return files.map((file) => {
    const names = places
      .filter((place) => place.file === file)
      .map(({ name, line }) => `${name === "" ? "unnamed" : name}:${line}`);
    return `    ${file}  ${names.join(", ")}`;
  });
}

function printPlaces(places: readonly Place[]): string {
  return places.map(({ file, line, name }) => `${file}:${line} ${name}`).join(", ");
}
