/**
 * Parses a YAML file of options compatibly with quire, the library that 0.6.12 uses. Every scalar is a string until an
 * option converts it, so `yes` is not a boolean and `"2"` is a number.
 *
 * We read values from the document's syntax nodes, which carry source positions for error messages. An alias is
 * followed in one step, and only `expand` copies its value.
 */
import {
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  parseAllDocuments,
  type YAMLMap,
} from "yaml";
import type { Result } from "../../kernel/core/base/result.ts";
import { linesOf } from "../../kernel/core/base/text.ts";
import { truncateMessage, type ConfigProblem, quoteForMessage, fileProblem } from "./config-problem.ts";
import { decodeText, markdownFenceProblem, unusualWhitespaceProblem } from "./text-file.ts";

export type OptionsFile<Option extends string> = {
  /** The parsed options, or null if the file could not be parsed, in which case `problems` gives the reasons. */
  readonly values: OptionValues<Option> | null;
  /** Errors found so far. `report` appends to this list. */
  readonly problems: ConfigProblem[];
  readonly report: ProblemReporter;
  /** Values that are accepted but are probably mistakes. `warn` appends to this list. */
  readonly warnings: readonly ConfigProblem[];
  readonly warn: ProblemReporter;
  readonly positionOf: PositionLookup;
};

export type ProblemReporter = (offset: number, what: string, remedy: string) => void;
type PositionLookup = (offset: number) => { readonly line: number; readonly col: number };
/** A YAML value with aliases resolved. For an alias, `offset` is the position of the alias, not of its anchor. */
type YamlValue = { readonly node: Node | null; readonly offset: number };
type OptionValue = YamlValue & {
  readonly keyOffset: number;
  readonly itemsOf: () => readonly YamlValue[];
  /** Returns the entries of a mapping, each with its own nested options, or null if the value is not a mapping. */
  readonly groupsOf: () => readonly OptionGroup[] | null;
  /** Returns the value as strings, arrays and objects. Reports an error and returns null if its aliases cannot be expanded. */
  readonly expand: () => unknown;
};
/** The options in the order of the file, with merged ones at the position of their `<<`. */
export type OptionValues<Option extends string> = ReadonlyMap<Option, OptionValue>;
type OptionGroup = {
  readonly name: string;
  readonly offset: number;
  /** True if the name has no value. */
  readonly isEmpty: boolean;
  /** Parses the nested options. Reports an error and returns null if the value is not a mapping. */
  readonly values: <Option extends string>(known: ReadonlyMap<string, Option>) => OptionValues<Option> | null;
};

/**
 * Size limit of a YAML options file, about 300 times the typical size. The YAML library needs up to a second to parse
 * this much.
 */
const OPTIONS_FILE_BYTES_MAX = 64 * 1024;
export const PROBLEMS_PER_FILE_MAX = 100; // A binary file would otherwise produce thousands of problems.
const EDIT_DISTANCE_MAX = 3; // Maximum edit distance for a "did you mean" hint.
/** Matches the booleans of the YAML 1.2 core schema. */
const BOOLEAN = /^(?:true|True|TRUE|false|False|FALSE)$/;
const PLAIN_TAG = /^tag:yaml\.org,2002:(str|seq|map)$|^!$/;

const REMOVE_OPTION = "remove it, or prefix it with _ to have it ignored";
const SYNTAX_REMEDIES: ReadonlyMap<string, string> = new Map([
  ["TAB_AS_INDENT", "indent with spaces"],
  ["BLOCK_AS_IMPLICIT_KEY", "quote any value that contains a colon followed by a space"],
  ["MISSING_CHAR", "add the missing part"],
]);

/** Maps both spellings of each option, with `-` and with `_`, to its canonical name. */
export function optionSpellings<Option extends string>(
  options: readonly Option[],
): ReadonlyMap<string, Option> {
  return new Map(
    options.flatMap((option) => [
      [option, option],
      [option.replaceAll("-", "_"), option],
    ]),
  );
}

/** Parses an options file. `example` is a valid line, shown in the error if the file is not a mapping. */
export function readOptions<Option extends string>(
  file: string,
  bytes: Uint8Array,
  known: ReadonlyMap<string, Option>,
  example: string,
): OptionsFile<Option> {
  const lines = new LineCounter();
  const problems: ConfigProblem[] = [];
  const positionOf: PositionLookup = (offset) => {
    const { line, col } = lines.linePos(offset);
    return { line: Math.max(line, 1), col: Math.max(col, 1) };
  };
  const report: ProblemReporter = (offset, what, remedy) =>
    problems.push({ file, ...positionOf(offset), what, remedy });
  const warnings: ConfigProblem[] = [];
  const warn: ProblemReporter = (offset, what, remedy) =>
    warnings.push({ file, ...positionOf(offset), what, remedy });
  const refused = (why: readonly ConfigProblem[]): OptionsFile<Option> => {
    problems.push(...why);
    return { values: null, problems, report, warnings, warn, positionOf };
  };
  if (bytes.length > OPTIONS_FILE_BYTES_MAX)
    return refused([fileProblem(file, `larger than ${OPTIONS_FILE_BYTES_MAX} bytes`, "reduce its size")]);
  const decoded = decodeText(file, bytes);
  if (typeof decoded !== "string") return refused([decoded]);
  const text = linesOf(decoded).join("\n"); // Normalises line endings, since the YAML parser ignores a lone CR.
  const fences = fenceProblems(file, text);
  if (fences.length > 0) return refused(fences);
  const whitespaceProblems = unusualWhitespaceProblems(file, text);
  if (whitespaceProblems.length > 0) return refused(whitespaceProblems);
  const documents = parseAllDocuments(text, {
    schema: "failsafe",
    version: "1.2",
    strict: true,
    uniqueKeys: false, // We check for duplicates ourselves, to report both lines.
    prettyErrors: false,
    logLevel: "silent",
    lineCounter: lines,
  });
  const [first, second] = documents;
  for (const { errors } of documents) {
    for (const error of errors) {
      const deep = error.message.includes("call stack");
      const what = deep ? "nested too deeply" : truncateMessage(error.message);
      report(
        error.pos[0],
        what,
        deep ? "write NAME: VALUE" : (SYNTAX_REMEDIES.get(error.code) ?? "fix the YAML syntax"),
      );
    }
  }
  if (second !== undefined && problems.length === 0) {
    report(second.range[0], "more than one YAML document", "keep one mapping in each file");
  }
  const values =
    problems.length > 0 ? null : readValues(first ?? null, known, { positionOf, report, example });
  return { values, problems, report, warnings, warn, positionOf };
}

export function unknownOptionMessage(name: string): string {
  return `unknown option ${quoteForMessage(name)}`;
}

/**
 * The location of a value in a YAML file, up to three levels deep: a top-level option, an entry in its list or mapping,
 * and an option inside that entry.
 */
export type OptionPath = readonly [option: string, name?: string, inner?: string];
/**
 * Returns the position of an option in a valid file, or null if it is not set. Used to report errors that are found
 * after parsing.
 */
export type OptionLocator = (...path: OptionPath) => ReturnType<PositionLookup> | null;

/**
 * Returns a function that finds the line and column of an option in a parsed file. `known` must include the nested
 * options.
 */
export function createOptionLocator(
  values: OptionValues<string>,
  known: ReadonlyMap<string, string>,
  positionOf: PositionLookup,
): OptionLocator {
  const offsetOf: (...path: OptionPath) => number | undefined = (option, name, inner) => {
    const value = values.get(option);
    if (name === undefined) return value?.keyOffset;
    const groups = value?.groupsOf() ?? null;
    if (groups === null)
      return value?.itemsOf().find(({ node }) => isScalar(node) && node.value === name)?.offset;
    const group = groups.find((each) => each.name === name);
    return inner === undefined ? group?.offset : group?.values(known)?.get(inner)?.keyOffset;
  };
  return (...path) => {
    const offset = offsetOf(...path);
    return offset === undefined ? null : positionOf(offset);
  };
}

/** Returns true if `text` is a word that people commonly use to disable an option. */
export function isDisablingWord(text: string): boolean {
  return /^(?:none|false|no|off|null|nil|~|disabled?|never|0)$/i.test(text);
}

/**
 * Warns if an option is set to a word such as `off`, which is treated as an ordinary name for compatibility with
 * earlier releases. Returns true if it warned.
 *
 * @param kind  the kind of object that the option names, such as "file"
 */
export function warnIfMeantToDisable<Option extends string>(
  values: OptionValues<Option>,
  option: Option,
  kind: string,
  warn: ProblemReporter,
  remedy = "to disable it, remove the line",
): boolean {
  const { node, offset = 0 } = values.get(option) ?? {};
  if (!isScalar(node) || typeof node.value !== "string" || !isDisablingWord(node.value)) return false;
  warn(
    offset,
    `${option} is not disabled: ${quoteForMessage(node.value)} is treated as the name of a ${kind}`,
    remedy,
  );
  return true;
}

/** A name in a YAML list, with its offset in the file. */
export type ListedName = { readonly text: string; readonly offset: number };

/**
 * Returns typed accessors for options. The scalar accessors return null if the option is unset or invalid, and report
 * invalid values.
 */
export function optionReaders<Option extends string>(values: OptionValues<Option>, report: ProblemReporter) {
  const textAt = (option: Option): { readonly text: string; readonly offset: number } | null => {
    const value = values.get(option);
    if (value === undefined) return null;
    const { node, offset, keyOffset } = value;
    const text = isScalar(node) && typeof node.value === "string" ? node.value : null;
    if (text === null) report(offset, `${option} is not a single value`, `write ${option}: VALUE`);
    else if (text === "") report(keyOffset, `${option} is empty`, "add a value after the colon");
    else if (text.includes("\0"))
      report(offset, `${option} is ${quoteForMessage(text)}`, "remove the NUL byte");
    else return { text, offset };
    return null;
  };
  const bool = (option: Option): boolean | null => {
    const value = textAt(option);
    if (value !== null && BOOLEAN.test(value.text)) return value.text.toLowerCase() === "true";
    if (value !== null)
      report(value.offset, `${option} is ${quoteForMessage(value.text)}`, "use true or false");
    return null;
  };
  const number = (option: Option, parse: (text: string) => Result<number, string>): number | null => {
    const value = textAt(option);
    if (value === null) return null;
    const parsed = parse(value.text);
    if (parsed.ok) return parsed.value;
    report(value.offset, `${option} is ${quoteForMessage(value.text)}`, parsed.detail);
    return null;
  };
  /** Reads a list of names. An option without a value is treated as an empty list. */
  const names = (option: Option): readonly ListedName[] => {
    const value = values.get(option);
    if (value === undefined || (isScalar(value.node) && value.node.value === "")) return [];
    if (!isSeq(value.node)) {
      report(value.offset, `${option} is not a list`, `write ${option}: [NAME, NAME]`);
      return [];
    }
    const found: ListedName[] = [];
    for (const { node, offset } of value.itemsOf()) {
      if (isScalar(node) && typeof node.value === "string") found.push({ text: node.value, offset });
      else report(offset, `an entry in ${option} is not a name`, "use a single name");
    }
    return found;
  };
  return { textAt, bool, number, names };
}

/**
 * Reports pasted Markdown code fences. An indented fence after a block scalar header (`|` or `>`) may be part of the
 * value, so it is allowed.
 */
function fenceProblems(file: string, text: string): readonly ConfigProblem[] {
  const lines = text.split("\n");
  const header = lines.findIndex((line) => /[:-] +[|>][\d+-]{0,2}(?:\s|$)/.test(line));
  return lines.flatMap((line, index) =>
    header >= 0 && index > header && line.startsWith(" ")
      ? []
      : (markdownFenceProblem(file, index + 1, line) ?? []),
  );
}

/**
 * Reports unusual Unicode whitespace around an option name or value, which YAML would treat as part of that name or
 * value.
 */
function unusualWhitespaceProblems(file: string, text: string): readonly ConfigProblem[] {
  return text.split("\n").flatMap((line, index) => {
    const [, before = "", value = ""] = OPTION_LINE.exec(line) ?? [];
    if (value.startsWith("#") || before.trimStart().startsWith("_")) return [];
    const end = value.replace(/\s#.*$/, "").trimEnd().length;
    const found =
      unusualWhitespaceProblem(file, index + 1, 0, before) ??
      unusualWhitespaceProblem(
        file,
        index + 1,
        before.length + end,
        /^\s*/.exec(value.slice(end))?.[0] ?? "",
      );
    return found ?? [];
  });
}
const OPTION_LINE = /^(\s*(?:-\s+)?(?:[\w-]+\s*:\s*)?)(.*)$/;

type YamlReadContext = {
  readonly positionOf: PositionLookup;
  readonly report: ProblemReporter;
  readonly example: string;
};

/** Returns the options in the document's top-level mapping, or null if the document is not a mapping. */
function readValues<Option extends string>(
  document: Document.Parsed | null,
  known: ReadonlyMap<string, Option>,
  { positionOf, report, example }: YamlReadContext,
): OptionValues<Option> | null {
  const top = document?.contents ?? null;
  if (document === null || top === null || (isScalar(top) && top.value === "")) return new Map();
  const resolveAlias = (node: Node | null): YamlValue => {
    const offset = node?.range?.[0] ?? 0;
    const target = isAlias(node) ? (node.resolve(document) ?? null) : node;
    if (target === null && node !== null)
      report(offset, "YAML alias without an anchor", "replace the alias with the value");
    if (target?.tag !== undefined && !PLAIN_TAG.test(target.tag)) {
      report(offset, `unsupported YAML tag ${quoteForMessage(target.tag)}`, "remove the tag");
    }
    return { node: target, offset };
  };
  return readOptionsOf(resolveAlias(top).node, top.range[0], known, example);

  function readOptionsOf<Name extends string>(
    node: Node | null,
    offset: number,
    names: ReadonlyMap<string, Name>,
    exampleLine: string,
  ): OptionValues<Name> | null {
    if (!isMap(node)) {
      report(offset, "not a YAML mapping", `write lines such as "${exampleLine}"`);
      return null;
    }
    return readMapping(node as YamlMapping, 0, names, new Set());
  }

  /**
   * Returns the options of `mapping`, following YAML merge keys.
   *
   * @param depth  0 for the mapping itself, greater for mappings that are merged into it
   * @param alreadyMerged  mappings that have already been merged; merging one again would add nothing
   */
  function readMapping<Name extends string>(
    mapping: YamlMapping,
    depth: number,
    names: ReadonlyMap<string, Name>,
    alreadyMerged: Set<YamlMapping>,
  ): OptionValues<Name> {
    const values = new Map<Name, OptionValue>();
    const written = new Set<Name>();
    const entries = entriesOf(mapping);
    for (const [at, { name, keyOffset, value }] of entries.entries()) {
      if (name === MERGE_KEY) {
        const found = mappingsOf(value, resolveAlias);
        if (found === null)
          report(keyOffset, "<< does not refer to a mapping", "write <<: *NAME, and &NAME before a mapping");
        for (const each of found ?? []) {
          if (alreadyMerged.has(each)) continue;
          alreadyMerged.add(each);
          for (const [option, merged] of readMapping(each, depth + 1, names, alreadyMerged))
            if (!values.has(option)) values.set(option, merged);
        }
        continue;
      }
      const option = names.get(name);
      if (option === undefined) {
        const previous = entries.slice(0, at).findLast((each) => names.has(each.name));
        const hint = isMap(previous?.value)
          ? `indent it if it belongs under ${previous.name}; otherwise `
          : "";
        report(
          keyOffset,
          unknownOptionMessage(name),
          suggestOption(name, names.values()) ?? hint + REMOVE_OPTION,
        );
        continue;
      }
      // An option written in the mapping itself overrides one merged in with `<<`. If the mapping has both `a-b` and
      // `a_b`, `a_b` wins.
      if (written.has(option) && (depth > 0 || name.includes("-"))) continue;
      written.add(option);
      const { node, offset } = resolveAlias(value);
      const itemsOf = (): readonly YamlValue[] =>
        isSeq(node) ? node.items.map((item) => resolveAlias(item as Node)) : [];
      const groupsOf = (): readonly OptionGroup[] | null =>
        isMap(node) ? groupsIn(node as YamlMapping) : null;
      values.set(option, { node, offset, keyOffset, itemsOf, groupsOf, expand: () => expand(node, offset) });
    }
    return values;
  }

  function expand(node: Node | null, offset: number): unknown {
    try {
      // The library limits the number of aliases, and JSON rejects a value that contains itself.
      return JSON.parse(JSON.stringify(document && node?.toJS(document)) ?? "null");
    } catch {
      report(offset, "a YAML alias cannot be expanded", "replace the alias with the value");
      return null;
    }
  }

  function groupsIn(mapping: YamlMapping): readonly OptionGroup[] {
    return entriesOf(mapping).map(({ name, keyOffset, value }) => ({
      name,
      offset: keyOffset,
      isEmpty: value === null || (isScalar(value) && value.value === ""),
      values: (names) => {
        const { node, offset } = resolveAlias(value);
        if (names.has(name) && !isMap(node)) {
          report(keyOffset, `${name} is an option, but a name is expected here`, "indent it under a name");
          return null;
        }
        const [first = "OPTION"] = names.values();
        return readOptionsOf(node, value === null ? keyOffset : offset, names, `${first}: VALUE`);
      },
    }));
  }

  /** Returns the entries of a mapping. Reports duplicate names, and skips names that start with `_`. */
  function entriesOf({ items }: YamlMapping) {
    const seen = new Map<string, number>();
    return items.flatMap(({ key, value }) => {
      const keyOffset = key.range?.[0] ?? 0;
      const name = isScalar(key) && typeof key.value === "string" ? key.value : null;
      if (name === null) {
        report(keyOffset, "an option name is not a plain string", "write NAME: VALUE");
        return [];
      }
      const before = seen.get(name);
      if (before !== undefined) {
        report(
          keyOffset,
          `${quoteForMessage(name)} is already set on line ${positionOf(before).line}`,
          "remove one of the two",
        );
        return [];
      }
      seen.set(name, keyOffset);
      // Names with a leading `_` are ignored, as in 0.6.12.
      return name.startsWith("_") ? [] : [{ name, keyOffset, value }];
    });
  }
}

type YamlMapping = YAMLMap<Node, Node | null>;
/** The YAML merge key, which includes the options of other mappings: `<<: *NAME`. */
const MERGE_KEY = "<<";

function mappingsOf(
  value: Node | null,
  resolveAlias: (node: Node | null) => YamlValue,
): readonly YamlMapping[] | null {
  const { node } = resolveAlias(value);
  const all = isSeq(node) ? node.items.map((item) => resolveAlias(item as Node).node) : [node];
  return all.every((each) => isMap(each)) ? (all as readonly YamlMapping[]) : null;
}

function suggestOption(name: string, options: Iterable<string>): string | null {
  const plain = name.replaceAll("_", "-");
  const near = Array.from(new Set(options), (option) => ({ option, distance: editDistance(plain, option) }))
    .filter(({ distance }) => distance <= EDIT_DISTANCE_MAX)
    .sort((a, b) => a.distance - b.distance)[0];
  return near === undefined ? null : `did you mean ${near.option}?`;
}

/** Returns the Levenshtein distance, or infinity if the lengths alone differ by more than `EDIT_DISTANCE_MAX`. */
function editDistance(a: string, b: string): number {
  if (Math.abs(a.length - b.length) > EDIT_DISTANCE_MAX) return Number.POSITIVE_INFINITY;
  let row = Array.from({ length: b.length + 1 }, (_, column) => column);
  for (let line = 1; line <= a.length; line++) {
    const next = [line];
    for (let column = 1; column <= b.length; column++) {
      const change = (row[column - 1] ?? 0) + (a[line - 1] === b[column - 1] ? 0 : 1);
      next.push(Math.min(change, (row[column] ?? 0) + 1, (next[column - 1] ?? 0) + 1));
    }
    row = next;
  }
  return row[b.length] ?? 0;
}
