/**
 * Parses and applies mutants: deliberate bugs, each defined in a file `test/mutants/NAME.mutant`.
 *
 * A mutant replaces one piece of text in one source file when the simulator is bundled, so the kernel needs no support
 * for it. `docs/dev/simulator.md` describes the file format.
 */
import { readdirSync, readFileSync } from "node:fs";
import { Usage } from "./command.ts";

export type Change = { readonly file: string; readonly before: string; readonly after: string };

/**
 * How a mutant was chosen:
 *
 * - `simulator`: written together with the simulator.
 * - `planted`: written by a reader of the kernel; the generators and checkers were then extended to find it.
 * - `unseen`: written by a reader of the kernel after the generators and checkers.
 * - `fix`: reverts a real bug fix.
 * - `0.6.12`: reproduces a known bug of ciruela 0.6.12.
 */
export const ORIGINS = ["simulator", "planted", "unseen", "fix", "0.6.12"] as const;
export type Origin = (typeof ORIGINS)[number];

/** Identifies a test by its file and its title as written in the source, including placeholders. */
export type NamedTest = { readonly file: string; readonly title: string };

export type Mutant = Change & {
  readonly name: string;
  readonly why: string;
  readonly origin: Origin;
  /** A pattern that a script must match to reach the mutated code, or null if any script may reach it. */
  readonly needs: RegExp | null;
  /** Scripts that pass without the mutant, and fail with one of the listed oracle codes when it is applied. */
  readonly scripts: readonly { readonly oracles: readonly string[]; readonly text: string }[];
  /** The test that catches the mutant, or null if seeds are used to search for it. */
  readonly test: NamedTest | null;
};

export const MUTANTS = new URL("../../test/mutants/", import.meta.url);
const SUFFIX = ".mutant";
const LINE = /^(?:(?:\/\/|origin|needs|file|-|\+|script|>|test) |$)/;

/** Returns the names of all mutants, sorted. */
export function mutantNames(): readonly string[] {
  const names = readdirSync(MUTANTS).filter((name) => name.endsWith(SUFFIX));
  return names.map((name) => name.slice(0, -SUFFIX.length)).toSorted((a, b) => (a < b ? -1 : 1));
}

export function allMutants(): readonly Mutant[] {
  return mutantNames().map(fileOf);
}

/** Reads a mutant by name. Throws `Usage` if it does not exist or no longer applies to the source. */
export function readMutant(name: string): Mutant {
  const names = mutantNames();
  if (!names.includes(name)) throw new Usage(`unknown mutant ${name}; the mutants are ${names.join(", ")}`);
  return fitting(fileOf(name));
}

/**
 * Throws `Usage` if the mutant no longer matches the source. It would otherwise change nothing, and its runs would
 * pass.
 */
export function fitting(mutant: Mutant): Mutant {
  try {
    mutate(sourceOf(mutant.file), mutant);
    return mutant;
  } catch (error) {
    throw new Usage(`test/mutants/${mutant.name}${SUFFIX} does not apply: ${(error as Error).message}`);
  }
}

function fileOf(name: string): Mutant {
  return parseMutant(name, readFileSync(new URL(`${name}${SUFFIX}`, MUTANTS), "utf8"));
}

/** Parses the text of a `.mutant` file. Throws `Usage` if it is malformed. */
export function parseMutant(name: string, saved: string): Mutant {
  const text = saved.replaceAll("\r\n", "\n");
  const wrong = (what: string): Usage => new Usage(`test/mutants/${name}${SUFFIX} ${what}`);
  const strange = text.split("\n").find((line) => !LINE.test(line));
  if (strange !== undefined) throw wrong(`has an unrecognised line: ${strange}`);
  const one = (mark: string): string | null => {
    const [first = null, more] = linesOf(text, mark);
    if (more !== undefined) throw wrong(`has two \`${mark}\` lines`);
    return first;
  };
  const [why, before, file] = [linesOf(text, "//").join(" "), linesOf(text, "-").join("\n"), one("file")];
  if (why === "") throw wrong("needs a `//` line that says what goes wrong");
  if (file === null || before === "") throw wrong("needs a `file` line, and `-` lines that it changes");
  const [from] = (one("origin") ?? "simulator").split(": ");
  const origin = ORIGINS.find((each) => each === from);
  if (origin === undefined) throw wrong(`has an origin that is not one of ${ORIGINS.join(", ")}`);
  const [needs, named] = [one("needs"), one("test")];
  const test = named === null ? null : parseNamedTest(named);
  if (test === null && (named !== null || origin === "0.6.12"))
    throw wrong("needs a line `test FILE > title`");
  const scripts = Array.from(
    text.matchAll(/^script (.+)\n((?:> .*\n)+)/gm),
    ([, oracles = "", lines = ""]) => ({
      oracles: oracles.split(" "),
      text: `${linesOf(lines, ">").join("\n")}\n`,
    }),
  );
  if (scripts.length !== linesOf(text, "script").length)
    throw wrong("needs `>` lines after each `script` line");
  const after = linesOf(text, "+").join("\n");
  return {
    name,
    why,
    origin,
    file,
    before,
    after,
    needs: needs === null ? null : new RegExp(needs),
    scripts,
    test,
  };
}

/** Returns the remainder of each line that starts with the given prefix and a space. */
export function linesOf(text: string, mark: string): readonly string[] {
  return text
    .split("\n")
    .flatMap((line) => (line.startsWith(`${mark} `) ? [line.slice(mark.length + 1)] : []));
}

/** Parses a test reference of the form `FILE > title`. Returns null if it is malformed. */
export function parseNamedTest(text: string): NamedTest | null {
  const [, file, title] = /^(\S+) > (.+)$/.exec(text) ?? [];
  return file === undefined || title === undefined ? null : { file, title };
}

export function sourceOf(file: string): string {
  return readFileSync(new URL(`../../${file}`, MUTANTS), "utf8");
}

/** Returns `text` with the change applied. Throws unless the text to replace occurs exactly once. */
export function mutate(text: string, { file, before, after }: Change): string {
  const parts = text.split(before);
  if (parts.length !== 2)
    throw new Error(`${file} contains this text ${parts.length - 1} times instead of once: ${before}`);
  return parts.join(after);
}
