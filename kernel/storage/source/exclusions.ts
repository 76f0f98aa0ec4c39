/**
 * Decides which entries of a source directory are left out, by the rules of gitignore(5).
 *
 * The `ignore` library matches one list of patterns. This module adds what Git does around that: the precedence between
 * lists, and the matching of bytes rather than characters. A walk never enters an excluded directory, so a verdict
 * depends only on the entry itself, and not on its parents.
 *
 * Patterns and names are compared in precomposed form (NFC), as Git does on macOS. There, a name that the Finder created
 * is decomposed, while the same name typed into a pattern is not. Unless that form excludes such a name, the last
 * pattern that matches either it or its stored bytes decides, so that a pattern that works in Git on Linux works here.
 */
import ignore, { type Ignore } from "ignore";
import { type ByteString, byteString } from "../../core/base/text.ts";

export const IGNORE_FILE_NAME = ".ciruelaignore" as ByteString;
export const IGNORE_FILE_BYTES_MAX = 256 * 1024;

export type PatternList = {
  readonly patterns: readonly ByteString[];
  /** The directory of the source below which the list applies, with a slash at both ends. */
  readonly directory: ByteString;
  /** For patterns that are relative to a parent of the source, the path from there to the source, such as `build/`. */
  readonly outerPath: ByteString;
};

/** In each field, a later list takes precedence over an earlier one. */
export type ExclusionRules = {
  /** Ignore files, parents first. */
  readonly files: readonly PatternList[];
  /** Patterns from the project file and the command line. They take precedence over all files. */
  readonly overrides: readonly PatternList[];
};

/** The exclusions of a finished walk. */
export type AppliedExclusions = {
  /** Includes the ignore files that the walk has read. */
  readonly rules: ExclusionRules;
  /** Paths within the source. A directory ends with a slash, and its contents are not listed. */
  readonly excluded: readonly ByteString[];
};

/** "included" means that a negated pattern matches, and null that no pattern does. */
export type Verdict = "excluded" | "included" | null;
export type NameFilter = (name: string, isDirectory: boolean) => Verdict;

export type Exclusions = {
  /** The rules so far, including the files that were added. */
  readonly rules: ExclusionRules;
  addFile(directory: ByteString, patterns: readonly ByteString[]): void;
  /** Returns the filter for the entries of a directory, or null if no pattern applies there. */
  filterIn(directory: ByteString): NameFilter | null;
};

/** Converts a path or pattern to NFC. The adapter supplies it, because the result depends on the runtime's Unicode tables. */
export type Precompose = (path: string) => ByteString;

type CompiledList = PatternList & {
  readonly precompose: Precompose;
  readonly matchers: Map<number, Ignore>;
  /** A name that contains none of these strings matches no pattern. */
  readonly literals: readonly string[];
  /** Returns two lists for each pattern, one in each form. The library does not report which pattern matched last. */
  split(): readonly CompiledList[];
};

function compile(list: PatternList, precompose: Precompose): CompiledList {
  const patterns = list.patterns.map(precompose);
  let singles: readonly CompiledList[] | undefined;
  return {
    ...list,
    patterns,
    precompose,
    matchers: new Map(),
    literals: patterns.flatMap(requiredLiteralOf),
    split: () =>
      (singles ??= list.patterns.flatMap((pattern) =>
        [asStored, precompose].map((form) => compile({ ...list, patterns: [pattern] }, form)),
      )),
  };
}

const asStored: Precompose = (path) => path as ByteString;

export function createExclusions(initial: ExclusionRules, precompose: Precompose = asStored): Exclusions {
  const overrides = initial.overrides.map((list) => compile(list, precompose));
  const files: PatternList[] = [];
  const filesByDirectory = new Map<string, readonly CompiledList[]>();
  const add = (list: PatternList): void => {
    files.push(list);
    filesByDirectory.set(list.directory, [
      ...(filesByDirectory.get(list.directory) ?? []),
      compile(list, precompose),
    ]);
  };
  for (const list of initial.files) add(list);
  return {
    rules: { files, overrides: initial.overrides },
    addFile: (directory, patterns) => add({ patterns, directory, outerPath: "" as ByteString }),
    filterIn(directory) {
      if (files.length + overrides.length === 0) return null;
      const lists: CompiledList[] = [];
      for (let end = 0; end >= 0; end = directory.indexOf("/", end + 1))
        lists.push(...(filesByDirectory.get(directory.slice(0, end + 1)) ?? []));
      lists.push(...overrides);
      if (lists.length === 0) return null;
      const isComposed = precompose(directory) === directory;
      const composed = lastMatchOf(lists, directory);
      let either: typeof composed | undefined;
      return (stored, isDirectory) => {
        const name = precompose(stored);
        const verdict = composed(stored, name, isDirectory);
        if (verdict === "excluded" || (isComposed && name === stored)) return verdict;
        either ??= lastMatchOf(
          lists.flatMap((list) => list.split()),
          directory,
        );
        return either(stored, name, isDirectory);
      };
    },
  };
}

/** Returns a filter that gives the verdict of the last list that matches. Each list receives the name in its own form. */
function lastMatchOf(
  lists: readonly CompiledList[],
  directory: ByteString,
): (stored: string, composed: string, isDirectory: boolean) => Verdict {
  const filters = lists.toReversed().map((list) => ({ list, filter: filterOf(list, directory) }));
  return (stored, composed, isDirectory) => {
    for (const { list, filter } of filters) {
      const verdict = filter(list.precompose === asStored ? stored : composed, isDirectory);
      if (verdict !== null) return verdict;
    }
    return null;
  };
}

/** Returns a function that tests whether one pattern without `!`, at the place of a list, matches an entry. */
export function createPatternMatcher(
  pattern: ByteString,
  { directory: top, outerPath }: Omit<PatternList, "patterns">,
  precompose: Precompose,
): (directory: ByteString, name: string, isDirectory: boolean) => boolean {
  const list = compile({ patterns: [pattern], directory: top, outerPath }, precompose);
  // A pattern such as `cache/*` rules out no name, so also rule out the directories that cannot match.
  const parents = /^[^[\\]*(?=\/[^/ ][^/]*\/? *$)/.exec(precompose(pattern))?.[0] ?? "";
  const literals = parents.split(/[*?/]/);
  const filterIn = (directory: ByteString): NameFilter | null => {
    const path = precompose(outerPath + directory);
    return directory.startsWith(top) && literals.every((each) => path.includes(each))
      ? filterOf(list, directory)
      : null;
  };
  let last = { directory: top, filter: filterIn(top) };
  return (directory, name, isDirectory) => {
    if (directory !== last.directory) last = { directory, filter: filterIn(directory) };
    return last.filter !== null && last.filter(precompose(name), isDirectory) !== null;
  };
}

/**
 * Returns a string that every name matched by the pattern contains, or nothing for a blank line or a comment. Most names
 * match no pattern, and sending them all through the library would double the time of a cached walk.
 */
function requiredLiteralOf(pattern: ByteString): readonly string[] {
  if (pattern === "" || pattern.startsWith("#")) return [];
  const last =
    pattern
      .replace(/^!|\/? *$/g, "")
      .split("/")
      .at(-1) ?? "";
  if (/[[\\]/.test(pattern) || last.includes("**")) return [""];
  return last
    .split(/[*?]/)
    .toSorted((a, b) => b.length - a.length)
    .slice(0, 1);
}

function filterOf(list: CompiledList, directory: ByteString): NameFilter {
  const parent = toLibraryText(list.precompose(list.outerPath + directory.slice(list.directory.length)));
  const matcher = matcherAt(list, parent.split("/").length - 1);
  return (name, isDirectory) => {
    if (!list.literals.some((literal) => name.includes(literal))) return null;
    const { ignored, unignored } = matcher.test(parent + toLibraryText(name) + (isDirectory ? "/" : ""));
    return ignored ? "excluded" : unignored ? "included" : null;
  };
}

/**
 * Returns a matcher for paths with `depth` parents. The library would exclude an entry whose parent matches, although
 * another list has included that parent again, so the matcher ends with patterns that include every parent.
 */
function matcherAt({ patterns, matchers }: CompiledList, depth: number): Ignore {
  const cached = matchers.get(depth);
  if (cached !== undefined) return cached;
  const parents = Array.from({ length: depth }, (_, at) => `!/${"*/".repeat(at + 1)}`);
  const matcher = ignore({ ignorecase: false, allowRelativePaths: true });
  matchers.set(depth, matcher.add([...patterns.map(toLibraryText), ...parents]));
  return matcher;
}

const SPECIAL_BYTES = /[\n\r\x80-\xff]/g;
const PRIVATE_USE_START = 0xe000;

/** Moves the bytes that regular expressions treat as line ends or spaces to characters without any special meaning. */
function toLibraryText(bytes: string): string {
  return bytes.replace(SPECIAL_BYTES, (byte) => String.fromCharCode(PRIVATE_USE_START + byte.charCodeAt(0)));
}

/** Returns the lines of an ignore file, or a message that completes "the file ...". */
export function parseIgnoreFile(bytes: Uint8Array): readonly ByteString[] | string {
  if (bytes.length > IGNORE_FILE_BYTES_MAX)
    return `is larger than ${IGNORE_FILE_BYTES_MAX} bytes: reduce its size`;
  const text = byteString(bytes);
  if (text.includes("\0") || /^(?:\xff\xfe|\xfe\xff)/.test(text))
    return "is encoded as UTF-16 or is binary: save it as UTF-8 (in PowerShell: Out-File -Encoding utf8)";
  // In a file with line feeds, a lone carriage return is part of a pattern, as in the macOS file name "Icon\r".
  return text.replace(/^\xef\xbb\xbf/, "").split(text.includes("\n") ? /\r?\n/ : "\r") as ByteString[];
}

/** Returns a test for a file that no walk has visited. It is excluded if it or one of its parents is. */
export function createExclusionTest(
  rules: ExclusionRules,
  precompose?: Precompose,
): (file: ByteString) => boolean {
  const exclusions = createExclusions(rules, precompose);
  return (file) => {
    for (let start = 1, end = 0; end >= 0 && start < file.length; start = end + 1) {
      end = file.indexOf("/", start);
      const filter = exclusions.filterIn(file.slice(0, start) as ByteString);
      if (filter?.(file.slice(start, end < 0 ? undefined : end), end >= 0) === "excluded") return true;
    }
    return false;
  };
}
