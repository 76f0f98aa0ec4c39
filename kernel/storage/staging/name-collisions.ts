/**
 * Finds names in one directory that some file system might treat as the same name, because they differ only in case,
 * Unicode normalisation or invisible characters.
 *
 * Each file system has its own Unicode tables, and those of the runtime change between versions, so the kernel does not
 * normalise names itself. The grouping deliberately over-approximates: `filename-probe.ts` then tests each group on the
 * real file system.
 */
import { textOfByteString } from "../../core/base/text.ts";
import type { FileName } from "../io/syscall-types.ts";

/** Returns the groups of two or more names that may collide, in the order of the input. */
export function groupCollidingNames(names: readonly FileName[]): readonly (readonly FileName[])[] {
  const folded = names.map(foldCase);
  const ambiguousSkeletons = new Set(folded.filter((text) => NORMALISABLE.test(text)).map(skeletonOf));
  const first = new Map<string, FileName>();
  const groups = new Map<string, FileName[]>();
  for (const [at, name] of names.entries()) {
    const text = folded[at] ?? name;
    const skeleton = ambiguousSkeletons.size === 0 ? text : skeletonOf(text);
    const key = ambiguousSkeletons.has(skeleton) ? skeleton : text;
    const before = first.get(key);
    if (before === undefined) {
      first.set(key, name);
      continue;
    }
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [before, name]);
    else group.push(name);
  }
  return [...groups.values()];
}

/**
 * Folds the case of a name. It converts in both directions, because case mappings are not one-to-one: one letter can
 * map to two, and two to one.
 */
function foldCase(name: FileName): string {
  if (!NOT_ASCII.test(name)) return name.toLowerCase();
  return (textOfByteString(name) ?? name).toLowerCase().toUpperCase().toLowerCase();
}

/**
 * Reduces a name to a skeleton that is equal for all of its Unicode normal forms, by collapsing each run of letters and
 * digits to one character. The only equivalences that it misses are compatibility forms of ASCII punctuation, such as
 * U+2026 for three dots.
 */
function skeletonOf(text: string): string {
  const plain = text
    .replace(INVISIBLE, "")
    .replace(PUNCTUATION_VARIANTS, (sign) => ASCII_EQUIVALENTS[sign] ?? sign);
  return plain.replace(LETTERS, "x");
}

const NOT_ASCII = /[\x80-\xff]/;
const INVISIBLE = /[\p{M}\p{Default_Ignorable_Code_Point}]/gu;
const LETTERS = /[0-9a-z\x80-\u{10ffff}]+/gu;
/** All characters whose canonical decomposition is ASCII punctuation, ignoring combining marks. */
const ASCII_EQUIVALENTS: Readonly<Record<string, string>> = {
  "\u037e": ";",
  "\u1fef": "`",
  "\u2260": "=",
  "\u226e": "<",
  "\u226f": ">",
};
const PUNCTUATION_VARIANTS = /[\u037e\u1fef\u2260\u226e\u226f]/g;
/** Matches characters that Unicode normalisation can change or drop, other than ordinary precomposed letters. */
const NORMALISABLE = new RegExp(
  `[${[
    "\\p{M}\\p{Default_Ignorable_Code_Point}",
    "\\u1100-\\u11ff", // Hangul jamo
    // Symbols that normalise to other characters.
    "\\u0374-\\u037e\\u0384-\\u0387\\u1f71-\\u1fff\\u2000-\\u206f\\u2100-\\u218f\\u2329\\u232a",
    "\\uf900-\\ufaff\\u{2f800}-\\u{2fa1f}", // CJK compatibility ideographs
    // Letters and digits that have a compatibility decomposition.
    "\\p{No}\\xa0-\\xba\\u0132\\u0133\\u013f\\u0140\\u0149\\u017f\\u01c4-\\u01cc\\u01f1-\\u01f3\\u02b0-\\u02e4",
    "\\u03d0-\\u03ff\\u0587\\u0675-\\u0678\\u0e33\\u0eb3\\u0edc\\u0edd\\u0f0c\\u10fc\\u1d2c-\\u1dbf\\u1e9a\\u1e9b",
    "\\u2070-\\u209f\\u20a8\\u222c-\\u2230\\u2460-\\u24ff\\u2a0c\\u2a74-\\u2a76\\u2adc\\u2c7c\\u2c7d\\u2d6f\\u2e9f\\u2ef3",
    "\\u2f00-\\u2fd5\\u3000-\\u33ff\\ua69c\\ua69d\\ua770\\ua7f0-\\ua7f9\\uab5c-\\uab69\\ufb00-\\uffef",
    "\\u{10781}-\\u{107ba}\\u{16d63}-\\u{16d6a}\\u{1ccd6}-\\u{1ccf9}\\u{1d100}-\\u{1d7ff}\\u{1e030}-\\u{1e06d}\\u{1ee00}-\\u{1eeff}",
    "\\u{1f100}-\\u{1f2ff}\\u{1fbf0}-\\u{1fbf9}",
  ].join("")}]`,
  "u",
);
