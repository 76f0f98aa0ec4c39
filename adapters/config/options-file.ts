/**
 * A YAML file of options. 0.6.12 reads such files with quire: all scalars are text until an option converts them, so `yes`
 * is no boolean and `"2"` is a number. Values are visited through the document's nodes, which know their places; an
 * alias costs one step and is never expanded.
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
import type { Result } from "../../kernel/result.ts";
import { linesOf } from "../../kernel/text.ts";
import { brief, type Problem, shown, wholeFile } from "./problem.ts";
import { decodeText, fenceProblem, strangeBlank } from "./text-file.ts";

export type OptionsFile<Option extends string> = {
  /** Null when the file cannot be understood; `problems` say why. */
  readonly values: Values<Option> | null;
  /** `report` adds to them. */
  readonly problems: Problem[];
  readonly report: Report;
  /** What is taken as it is written, and is hardly meant; `doubt` adds to them. */
  readonly doubts: readonly Problem[];
  readonly doubt: Report;
  readonly placeOf: Places;
};

export type Report = (offset: number, what: string, mend: string) => void;
type Places = (offset: number) => { readonly line: number; readonly col: number };
/** A value as it is used: what an alias stands for, at the place of the alias. */
type Value = { readonly node: Node | null; readonly offset: number };
type OptionValue = Value & {
  readonly keyOffset: number;
  readonly itemsOf: () => readonly Value[];
  /** Of a mapping: its names, each with options of its own. Null: the value is no mapping. */
  readonly groupsOf: () => readonly Group[] | null;
};
export type Values<Option extends string> = ReadonlyMap<Option, OptionValue>;
type Group = {
  readonly name: string;
  readonly offset: number;
  /** Null where the value is no mapping, which is reported. */
  readonly values: <Option extends string>(known: ReadonlyMap<string, Option>) => Values<Option> | null;
};

/** Some three hundred times a usual one: the YAML library takes up to a second for so much. */
const OPTIONS_FILE_BYTES_MAX = 64 * 1024;
export const PROBLEMS_MAX = 100; // of one file; a binary file has thousands
const DISTANCE_MAX = 3; // letters between an unknown option and the one that was meant
/** The spellings of the core schema of YAML 1.2. */
const BOOLEAN = /^(?:true|True|TRUE|false|False|FALSE)$/;
const PLAIN_TAG = /^tag:yaml\.org,2002:(str|seq|map)$|^!$/;

const MENDS: ReadonlyMap<string, string> = new Map([
  ["TAB_AS_INDENT", "indent with spaces"],
  ["BLOCK_AS_IMPLICIT_KEY", "quote any value that contains a colon followed by a space"],
  ["MISSING_CHAR", "add the missing part"],
]);

/** Each option with `-` and with `_`. */
export function spellingsOf<Option extends string>(options: readonly Option[]): ReadonlyMap<string, Option> {
  return new Map(
    options.flatMap((option) => [
      [option, option],
      [option.replaceAll("-", "_"), option],
    ]),
  );
}

/** @param example  a correct line, for the message about a file that is no mapping */
export function readOptions<Option extends string>(
  file: string,
  bytes: Uint8Array,
  known: ReadonlyMap<string, Option>,
  example: string,
): OptionsFile<Option> {
  const lines = new LineCounter();
  const problems: Problem[] = [];
  const placeOf: Places = (offset) => {
    const { line, col } = lines.linePos(offset);
    return { line: Math.max(line, 1), col: Math.max(col, 1) };
  };
  const report: Report = (offset, what, mend) => problems.push({ file, ...placeOf(offset), what, mend });
  const doubts: Problem[] = [];
  const doubt: Report = (offset, what, mend) => doubts.push({ file, ...placeOf(offset), what, mend });
  const refused = (why: readonly Problem[]): OptionsFile<Option> => {
    problems.push(...why);
    return { values: null, problems, report, doubts, doubt, placeOf };
  };
  if (bytes.length > OPTIONS_FILE_BYTES_MAX)
    return refused([wholeFile(file, `larger than ${OPTIONS_FILE_BYTES_MAX} bytes`, "reduce its size")]);
  const decoded = decodeText(file, bytes);
  if (typeof decoded !== "string") return refused([decoded]);
  const text = linesOf(decoded).join("\n"); // to YAML a CR alone is no end of a line
  const fences = fenceProblems(file, text);
  if (fences.length > 0) return refused(fences);
  const blanks = strangeBlanks(file, text);
  if (blanks.length > 0) return refused(blanks);
  const documents = parseAllDocuments(text, {
    schema: "failsafe",
    version: "1.2",
    strict: true,
    uniqueKeys: false, // checked here, where both places can be named
    prettyErrors: false,
    logLevel: "silent",
    lineCounter: lines,
  });
  const [first, second] = documents;
  for (const { errors } of documents) {
    for (const error of errors) {
      const deep = error.message.includes("call stack");
      const what = deep ? "nested too deeply" : brief(error.message);
      report(
        error.pos[0],
        what,
        deep ? "write NAME: VALUE" : (MENDS.get(error.code) ?? "fix the YAML syntax"),
      );
    }
  }
  if (second !== undefined && problems.length === 0) {
    report(second.range[0], "more than one YAML document", "keep one mapping in each file");
  }
  const values = problems.length > 0 ? null : readValues(first ?? null, known, { placeOf, report, example });
  return { values, problems, report, doubts, doubt, placeOf };
}

export function unknownOption(name: string): string {
  return `unknown option ${shown(name)}`;
}

/** An option; a name in its list or mapping; an option below that name. */
export type OptionPath = readonly [option: string, name?: string, inner?: string];
/** Where a sound file says something, for problems that only other files or the disk show. Null: it does not say that. */
export type Locate = (...path: OptionPath) => ReturnType<Places> | null;

/** @param known  the options of the file, among which are those below a name */
export function locatorOf(
  values: Values<string>,
  known: ReadonlyMap<string, string>,
  placeOf: Places,
): Locate {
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
    return offset === undefined ? null : placeOf(offset);
  };
}

/** Words with which people switch an option off. */
export function isOff(text: string): boolean {
  return /^(?:none|false|no|off|null|nil|~|disabled?|never|0)$/i.test(text);
}

/**
 * Doubts such a word where it is a name like any other, as it has been in earlier releases.
 *
 * @param kind  what the option names
 */
export function doubtOff<Option extends string>(
  values: Values<Option>,
  option: Option,
  kind: string,
  doubt: Report,
  mend = "to disable it, remove the line",
): boolean {
  const { node, offset = 0 } = values.get(option) ?? {};
  if (!isScalar(node) || typeof node.value !== "string" || !isOff(node.value)) return false;
  doubt(offset, `${option} is not disabled: ${shown(node.value)} is treated as the name of a ${kind}`, mend);
  return true;
}

/** A name in a list, with its place in the file. */
export type ListedName = { readonly text: string; readonly offset: number };

/** Options with one value; null where it is missing or wrong, which is reported. And lists of names. */
export function readersOf<Option extends string>(values: Values<Option>, report: Report) {
  const textAt = (option: Option): { readonly text: string; readonly offset: number } | null => {
    const value = values.get(option);
    if (value === undefined) return null;
    const { node, offset, keyOffset } = value;
    const text = isScalar(node) && typeof node.value === "string" ? node.value : null;
    if (text === null) report(offset, `${option} is not a single value`, `write ${option}: VALUE`);
    else if (text === "") report(keyOffset, `${option} is empty`, "add a value after the colon");
    else if (text.includes("\0")) report(offset, `${option} is ${shown(text)}`, "remove the NUL byte");
    else return { text, offset };
    return null;
  };
  const bool = (option: Option): boolean | null => {
    const value = textAt(option);
    if (value !== null && BOOLEAN.test(value.text)) return value.text.toLowerCase() === "true";
    if (value !== null) report(value.offset, `${option} is ${shown(value.text)}`, "use true or false");
    return null;
  };
  const number = (option: Option, parse: (text: string) => Result<number, string>): number | null => {
    const value = textAt(option);
    if (value === null) return null;
    const parsed = parse(value.text);
    if (parsed.ok) return parsed.value;
    report(value.offset, `${option} is ${shown(value.text)}`, parsed.detail);
    return null;
  };
  /** An option without a value is an empty list. */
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

/** An indented fence after the header of a block scalar (`|` or `>`) may be part of that value. */
function fenceProblems(file: string, text: string): readonly Problem[] {
  const lines = text.split("\n");
  const header = lines.findIndex((line) => /[:-] +[|>][\d+-]{0,2}(?:\s|$)/.test(line));
  return lines.flatMap((line, index) =>
    header >= 0 && index > header && line.startsWith(" ") ? [] : (fenceProblem(file, index + 1, line) ?? []),
  );
}

/** In front of an option, between it and its value, and behind that: there YAML takes them for a part of the one or the other. */
function strangeBlanks(file: string, text: string): readonly Problem[] {
  return text.split("\n").flatMap((line, index) => {
    const [, before = "", value = ""] = LINE.exec(line) ?? [];
    if (value.startsWith("#") || before.trimStart().startsWith("_")) return [];
    const end = value.replace(/\s#.*$/, "").trimEnd().length;
    const found =
      strangeBlank(file, index + 1, 0, before) ??
      strangeBlank(file, index + 1, before.length + end, /^\s*/.exec(value.slice(end))?.[0] ?? "");
    return found ?? [];
  });
}
const LINE = /^(\s*(?:-\s+)?(?:[\w-]+\s*:\s*)?)(.*)$/;

type Reading = { readonly placeOf: Places; readonly report: Report; readonly example: string };

/** The options of the mapping, or null when there is none. */
function readValues<Option extends string>(
  document: Document.Parsed | null,
  known: ReadonlyMap<string, Option>,
  { placeOf, report, example }: Reading,
): Values<Option> | null {
  const top = document?.contents ?? null;
  if (document === null || top === null || (isScalar(top) && top.value === "")) return new Map();
  const follow = (node: Node | null): Value => {
    const offset = node?.range?.[0] ?? 0;
    const target = isAlias(node) ? (node.resolve(document) ?? null) : node;
    if (target === null && node !== null)
      report(offset, "YAML alias without an anchor", "replace the alias with the value");
    if (target?.tag !== undefined && !PLAIN_TAG.test(target.tag)) {
      report(offset, `unsupported YAML tag ${shown(target.tag)}`, "remove the tag");
    }
    return { node: target, offset };
  };
  return readOptionsOf(follow(top).node, top.range[0], known, example);

  function readOptionsOf<Name extends string>(
    node: Node | null,
    offset: number,
    names: ReadonlyMap<string, Name>,
    correct: string,
  ): Values<Name> | null {
    if (!isMap(node)) {
      report(offset, "not a YAML mapping", `write lines such as "${correct}"`);
      return null;
    }
    const values = new Map<Name, OptionValue>();
    readMapping(node as Mapping, 0, names, values, new Set());
    return values;
  }

  /**
   * @param depth  0 for the options themselves, more for those that they take from other mappings
   * @param taken  each is taken in once: a second time it says nothing new
   */
  function readMapping<Name extends string>(
    mapping: Mapping,
    depth: number,
    names: ReadonlyMap<string, Name>,
    values: Map<Name, OptionValue>,
    taken: Set<Mapping>,
  ): void {
    const merged: Mapping[] = [];
    for (const { name, keyOffset, value } of namesOf(mapping)) {
      if (name === MERGE) {
        const found = mappingsOf(value, follow);
        if (found === null)
          report(keyOffset, "<< does not refer to a mapping", "write <<: *NAME, and &NAME before a mapping");
        else merged.push(...found.filter((each) => !taken.has(each)));
        continue;
      }
      const option = names.get(name);
      if (option === undefined) {
        report(keyOffset, unknownOption(name), adviceFor(name, names.values()));
        continue;
      }
      // What is written here counts before what is taken in; of two spellings here, the one with `_`.
      if (values.has(option) && (depth > 0 || name.includes("-"))) continue;
      const { node, offset } = follow(value);
      const itemsOf = (): readonly Value[] =>
        isSeq(node) ? node.items.map((item) => follow(item as Node)) : [];
      const groupsOf = (): readonly Group[] | null => (isMap(node) ? groupsIn(node as Mapping) : null);
      values.set(option, { node, offset, keyOffset, itemsOf, groupsOf });
    }
    for (const each of merged) {
      taken.add(each);
      readMapping(each, depth + 1, names, values, taken);
    }
  }

  function groupsIn(mapping: Mapping): readonly Group[] {
    return namesOf(mapping).map(({ name, keyOffset, value }) => ({
      name,
      offset: keyOffset,
      values: (names) => {
        const { node, offset } = follow(value);
        const [first = "OPTION"] = names.values();
        return readOptionsOf(node, value === null ? keyOffset : offset, names, `${first}: VALUE`);
      },
    }));
  }

  /** Each name of a mapping once, without notes. */
  function namesOf({ items }: Mapping) {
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
          `${shown(name)} is already set on line ${placeOf(before).line}`,
          "remove one of the two",
        );
        return [];
      }
      seen.set(name, keyOffset);
      return name.startsWith("_") ? [] : [{ name, keyOffset, value }]; // room for notes, as in 0.6.12
    });
  }
}

type Mapping = YAMLMap<Node, Node | null>;
/** Takes in the options of another mapping, or of several: `<<: *NAME`. */
const MERGE = "<<";

function mappingsOf(value: Node | null, follow: (node: Node | null) => Value): readonly Mapping[] | null {
  const { node } = follow(value);
  const all = isSeq(node) ? node.items.map((item) => follow(item as Node).node) : [node];
  return all.every((each) => isMap(each)) ? (all as readonly Mapping[]) : null;
}

function adviceFor(name: string, options: Iterable<string>): string {
  const plain = name.replaceAll("_", "-");
  const near = Array.from(new Set(options), (option) => ({ option, distance: distanceOf(plain, option) }))
    .filter(({ distance }) => distance <= DISTANCE_MAX)
    .sort((a, b) => a.distance - b.distance)[0];
  if (near === undefined) return "remove it, or prefix it with _ to have it ignored";
  return `did you mean ${near.option}?`;
}

/** Letters to insert, remove or change; names much longer than every option are just far away. */
function distanceOf(a: string, b: string): number {
  if (Math.abs(a.length - b.length) > DISTANCE_MAX) return Number.POSITIVE_INFINITY;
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
