/**
 * Parses and applies mutants: deliberate bugs, each defined in a file `test/simulation/mutants/MODULE/NAME.mutant`.
 *
 * A mutant replaces one piece of text in one source file when the simulator is bundled, so the kernel needs no support
 * for it. `docs/dev/simulator.md` describes the file format.
 */
import { readdirSync, readFileSync } from "node:fs";
import { basename } from "node:path";
import { SimUsageError } from "../command-spec.ts";

export type SourceChange = { readonly file: string; readonly before: string; readonly after: string };

/**
 * How a mutant was chosen:
 *
 * - `simulator`: written together with the simulator.
 * - `planted`: written by a reader of the kernel; the generators and checkers were then extended to find it.
 * - `unseen`: written by a reader of the kernel after the generators and checkers.
 * - `fix`: reverts a real bug fix.
 * - `0.6.12`: reproduces a known bug of ciruela 0.6.12.
 */
export const MUTANT_ORIGINS = ["simulator", "planted", "unseen", "fix", "0.6.12"] as const;
export type MutantOrigin = (typeof MUTANT_ORIGINS)[number];

/** Identifies a test by its file and its title as written in the source, including placeholders. */
export type NamedTest = { readonly file: string; readonly title: string };

/** A script that passes without a mutant, and fails with one of the oracle codes when it is applied. */
export type RecordedScript = {
  readonly oracles: readonly string[];
  /** The path of a `.sim` file in the project, whose lines precede `text`. */
  readonly file: string | null;
  readonly text: string;
};

export type Mutant = SourceChange & {
  readonly name: string;
  readonly why: string;
  readonly origin: MutantOrigin;
  /** A pattern that a script must match to reach the mutated code, or null if any script may reach it. */
  readonly needs: RegExp | null;
  /** The recorded detection is either a script or a test. A mutant that is still being written may have neither. */
  readonly script: RecordedScript | null;
  readonly test: NamedTest | null;
};

export const MUTANTS_DIR = new URL("../../../test/simulation/mutants/", import.meta.url);
const SUFFIX = ".mutant";
const VALID_LINE_PATTERN = /^(?:(?:\/\/|origin|needs|file|-|\+|script|>|test) |$)/;

/** Maps the name of each mutant to its file. Mutants are grouped by target module, but their names are global. */
function findMutantFiles(): ReadonlyMap<string, URL> {
  const files = new Map<string, URL>();
  for (const path of readdirSync(MUTANTS_DIR, { recursive: true, encoding: "utf8" })) {
    if (!path.endsWith(SUFFIX)) continue;
    const name = basename(path, SUFFIX);
    if (files.has(name)) throw new SimUsageError(`two mutants are named ${name}; rename ${path}`);
    files.set(name, new URL(path, MUTANTS_DIR));
  }
  return new Map([...files].toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/** Returns the names of all mutants, sorted. */
export function mutantNames(): readonly string[] {
  return [...findMutantFiles().keys()];
}

export function allMutants(): readonly Mutant[] {
  return Array.from(findMutantFiles(), ([name, file]) => readMutantFile(name, file));
}

/** Reads a mutant by name. Throws `SimUsageError` if it does not exist or no longer applies to the source. */
export function readMutant(name: string): Mutant {
  const file = findMutantFiles().get(name);
  if (file === undefined)
    throw new SimUsageError(`unknown mutant ${name}; the mutants are ${mutantNames().join(", ")}`);
  return requireApplicable(readMutantFile(name, file));
}

/**
 * Throws `SimUsageError` if the mutant no longer matches the source. It would otherwise change nothing, and its runs would
 * pass.
 */
export function requireApplicable(mutant: Mutant): Mutant {
  try {
    mutate(readProjectSource(mutant.file), mutant);
    return mutant;
  } catch (error) {
    throw new SimUsageError(`${mutant.name}${SUFFIX} does not apply: ${(error as Error).message}`);
  }
}

function readMutantFile(name: string, file: URL): Mutant {
  return parseMutant(name, readFileSync(file, "utf8"));
}

/** Parses the text of a `.mutant` file. Throws `SimUsageError` if it is malformed. */
export function parseMutant(name: string, fileText: string): Mutant {
  const text = fileText.replaceAll("\r\n", "\n");
  const formatError = (problem: string): SimUsageError => new SimUsageError(`${name}${SUFFIX} ${problem}`);
  const invalidLine = text.split("\n").find((line) => !VALID_LINE_PATTERN.test(line));
  if (invalidLine !== undefined) throw formatError(`has an unrecognised line: ${invalidLine}`);
  const singleValue = (prefix: string): string | null => {
    const [first = null, more] = linesWithPrefix(text, prefix);
    if (more !== undefined) throw formatError(`has two \`${prefix}\` lines`);
    return first;
  };
  const [why, before, file] = [
    linesWithPrefix(text, "//").join(" "),
    linesWithPrefix(text, "-").join("\n"),
    singleValue("file"),
  ];
  if (why === "") throw formatError("needs a `//` line that says what goes wrong");
  if (file === null || before === "") throw formatError("needs a `file` line, and `-` lines that it changes");
  const [from] = (singleValue("origin") ?? "simulator").split(": ");
  const origin = MUTANT_ORIGINS.find((each) => each === from);
  if (origin === undefined)
    throw formatError(`has an origin that is not one of ${MUTANT_ORIGINS.join(", ")}`);
  const [needs, testReference] = [singleValue("needs"), singleValue("test")];
  const test = testReference === null ? null : parseNamedTest(testReference);
  if (test === null && (testReference !== null || origin === "0.6.12"))
    throw formatError("needs a line `test FILE > title`");
  const script = parseRecordedScript(singleValue("script"), linesWithPrefix(text, ">"));
  if (script?.file === null && script.text === "")
    throw formatError("needs `>` lines or `in FILE` after the oracle codes of its `script` line");
  if (script !== null && test !== null) throw formatError("has both a `script` and a `test` line; keep one");
  const after = linesWithPrefix(text, "+").join("\n");
  return {
    name,
    why,
    origin,
    file,
    before,
    after,
    needs: needs === null ? null : new RegExp(needs),
    script,
    test,
  };
}

function parseRecordedScript(header: string | null, lines: readonly string[]): RecordedScript | null {
  if (header === null) return null;
  const [oracles = "", file = null] = header.split(" in ");
  return { oracles: oracles.split(" "), file, text: lines.map((line) => `${line}\n`).join("") };
}

/**
 * Returns one script for each number of a range such as `seed {1..9}` or `call=*:{20..30}`, and for each combination of
 * several ranges. A range lets a detection outlast changes to the kernel's timing.
 */
export function scriptVariantsOf({ file, text }: RecordedScript): readonly string[] {
  return expandRanges((file === null ? "" : readProjectSource(file)) + text);
}

function expandRanges(text: string): readonly string[] {
  const [range, from, to] = /\{(\d+)\.\.(\d+)\}/.exec(text) ?? [];
  if (range === undefined) return [text];
  const numbers = Array.from({ length: Number(to) - Number(from) + 1 }, (_, at) => Number(from) + at);
  return numbers.flatMap((each) => expandRanges(text.replace(range, String(each))));
}

/** Returns the remainder of each line that starts with the given prefix and a space. */
export function linesWithPrefix(text: string, prefix: string): readonly string[] {
  return text
    .split("\n")
    .flatMap((line) => (line.startsWith(`${prefix} `) ? [line.slice(prefix.length + 1)] : []));
}

/** Parses a test reference of the form `FILE > title`. Returns null if it is malformed. */
export function parseNamedTest(text: string): NamedTest | null {
  const [, file, title] = /^(\S+) > (.+)$/.exec(text) ?? [];
  return file === undefined || title === undefined ? null : { file, title };
}

export function readProjectSource(file: string): string {
  return readFileSync(new URL(`../../../${file}`, import.meta.url), "utf8");
}

/** Returns `text` with the change applied. Throws unless the text to replace occurs exactly once. */
export function mutate(text: string, { file, before, after }: SourceChange): string {
  const parts = text.split(before);
  if (parts.length !== 2)
    throw new Error(`${file} contains this text ${parts.length - 1} times instead of once: ${before}`);
  return parts.join(after);
}
