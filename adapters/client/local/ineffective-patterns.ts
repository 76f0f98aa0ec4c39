/**
 * Finds exclusion patterns that match nothing, but would if they were read as their author probably meant: relative to
 * another directory, or as a list.
 *
 * A pattern that matches nothing is not enough for a warning, because most ignore files list names that may never exist.
 * An alternative reading has to match an entry whose fate it would change.
 */
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { tryOr } from "../../process/io/os-error.ts";
import { join, relative, sep } from "node:path";
import { type ByteString, byteStringOfText } from "../../../kernel/core/base/text.ts";
import { createPatternMatcher, type PatternList } from "../../../kernel/storage/source/exclusions.ts";
import { textOfPath } from "../report/text-formatting.ts";
import { absolutePathsOf } from "./absolute-paths.ts";
import { precompose } from "./precompose.ts";
import type { ListedEntry } from "./source-listing.ts";

export type ScannedEntries = {
  readonly included: () => readonly ListedEntry[];
  readonly excluded: readonly ListedEntry[];
};

export type Correction = {
  readonly mistake: "list" | "directory";
  /** A pattern that has the intended effect, and an entry that it matches. */
  readonly pattern: ByteString;
  readonly example: ByteString;
};

const ROOT = "/" as ByteString;
const LIST_SEPARATOR = /(?<!\\)[,;]\s*/;
const WORD_SEPARATOR = /(?<!\\) +/;

/** Returns the local directory that a list's patterns are relative to. */
export function baseDirectoryOf(source: string, { directory, outerPath }: PatternList): string {
  const upwards = componentsOf(outerPath).map(() => "..");
  return join(source, ...upwards, textOfPath(directory.slice(0, -1) as ByteString));
}

/** Returns a function that finds the correction for a pattern of `list`, or null if it seems to be intended. */
export function createPatternCorrector(
  source: string,
  list: PatternList,
  { included, excluded }: ScannedEntries,
  projectDirectory: string,
): (pattern: ByteString) => Correction | null {
  const base = baseDirectoryOf(source, list);
  const basePaths = absolutePathsOf(base).map((path) => componentsOf(byteStringOfText(path)));
  const depth = relative(projectDirectory, base)
    .split(sep)
    .filter((part) => part !== "" && part !== "..").length;
  const findMatch = (pattern: string, entries: readonly ListedEntry[]): ListedEntry | undefined => {
    const matches = createPatternMatcher(pattern as ByteString, list, precompose);
    return entries.find(({ directory, name, isDirectory }) => matches(directory, name, isDirectory));
  };
  return (line) => {
    const sign = line.startsWith("!") ? "!" : "";
    const pattern = line.slice(sign.length);
    const relocated = (each: string): readonly string[] => relocate(each, basePaths, depth, list.outerPath);
    const tryReadings = (mistake: Correction["mistake"], readings: readonly string[]): Correction | null => {
      for (const reading of readings) {
        const entry = findMatch(reading, sign === "" ? included() : excluded);
        if (entry === undefined) continue;
        const example = (entry.directory + entry.name) as ByteString;
        return { mistake, pattern: (sign + reading) as ByteString, example };
      }
      return null;
    };
    const tryItems = (separator: RegExp): readonly (Correction | null)[] => {
      const items = pattern.split(separator).filter((item) => item !== "" && item !== pattern);
      return items.map((item) => tryReadings("list", [item, ...relocated(item)]));
    };
    if (!/[,; ]|\/./.test(pattern) || findMatch(pattern, excluded) !== undefined) return null;
    // Spaces are common within names, so they count as separators only if every word matches.
    const words = tryItems(WORD_SEPARATOR);
    const correction =
      tryReadings("directory", relocated(pattern)) ??
      tryItems(LIST_SEPARATOR).find((each) => each !== null) ??
      (words.includes(null) ? null : words[0]);
    if (correction === null || correction === undefined) return null;
    // A list above the source also serves the other sources of the project.
    const namesOuterEntry =
      list.outerPath !== "" && existsSync(join(base, textOfPath(pattern as ByteString)));
    return namesOuterEntry || findMatch(pattern, included()) !== undefined ? null : correction;
  };
}

/**
 * Returns the patterns that have the effect that `pattern` would have if it were relative to another directory.
 *
 * @param basePaths the absolute paths of the directory that it is relative to, as components
 * @param depth how many of their last components lead there from the project or working directory
 */
function relocate(
  pattern: string,
  basePaths: readonly (readonly string[])[],
  depth: number,
  outerPath: string,
): readonly string[] {
  if (!/\/./.test(pattern)) return []; // It already matches at any depth.
  const parts = componentsOf(pattern.replace(/^~(?=\/)/, () => byteStringOfText(tryOr("~", homedir))));
  const anchored = (components: readonly string[]): string =>
    `${components[0] === "**" ? "" : "/"}${components.join("/")}${pattern.endsWith("/") ? "/" : ""}`;
  const fromAbove = basePaths.flatMap((path) =>
    path.flatMap((_, at) => {
      // Above the project, `**` would turn any pattern such as `src/**` into a mistake for a checkout in `~/src`.
      const maySpan = at < depth || (at === path.length - 1 && /^(?:[/~]|\w:)/.test(pattern));
      return (
        positionsAfter(parts, path.slice(-at - 1), maySpan)
          // Leading wildcards alone, as in `*/tmp`, lead to any directory.
          .filter((count) => count < parts.length && parts.slice(0, count).some((part) => /[^*]/.test(part)))
          .map((count) => anchored(parts.slice(count)))
      );
    }),
  );
  if (parts[0] === "**") return [...new Set(fromAbove)];
  const outer = componentsOf(outerPath);
  const towardsSource = outer.map((_, at) => anchored([...outer.slice(0, at + 1), ...parts]));
  // A leading slash states that the pattern is not meant for subdirectories.
  const fromBelow = pattern.startsWith("/") ? [] : [`**/${pattern}`];
  return [...new Set([...fromAbove, ...towardsSource, ...fromBelow])];
}

/** Returns the positions in a pattern's components at which matching can continue below the directories `names`. */
function positionsAfter(
  parts: readonly string[],
  names: readonly string[],
  maySpan: boolean,
): readonly number[] {
  const advance = (at: number, name: string): readonly number[] => {
    if (parts[at] === "**") return [...(maySpan ? [at] : []), ...advance(at + 1, name)];
    return at < parts.length && matchesName(parts[at] ?? "", name) ? [at + 1] : [];
  };
  return names.reduce((positions, name) => [...new Set(positions.flatMap((at) => advance(at, name)))], [0]);
}

function matchesName(pattern: string, name: string): boolean {
  const place = { directory: ROOT, outerPath: "" as ByteString };
  return (
    pattern === name || createPatternMatcher(`/${pattern}` as ByteString, place, precompose)(ROOT, name, true)
  );
}

function componentsOf(path: string): readonly string[] {
  return path.split("/").filter((part) => part !== "");
}
