/**
 * Bugs on purpose, each in a file `test/mutants/NAME.mutant`. One place of one source is changed when the simulator is packed:
 * the kernel has no hook for it. `docs/dev/simulator.md` describes the lines of such a file under "Planted bugs".
 */
import { readdirSync, readFileSync } from "node:fs";
import { Usage } from "./command.ts";

export type Change = { readonly file: string; readonly before: string; readonly after: string };

/** Written with the simulator; by readers before and after its plans; a fix taken back; a mistake of ciruela 0.6.12. */
export const ORIGINS = ["simulator", "planted", "unseen", "fix", "0.6.12"] as const;
export type Origin = (typeof ORIGINS)[number];

/** @member title  as it is written in the file, with its placeholders */
export type NamedTest = { readonly file: string; readonly title: string };

export type Mutant = Change & {
  readonly name: string;
  readonly why: string;
  readonly origin: Origin;
  /** Only a script that matches this can reach the bug. */
  readonly needs: RegExp | null;
  /** Each passes without the bug, and with it breaks one of its guarantees. */
  readonly scripts: readonly { readonly oracles: readonly string[]; readonly text: string }[];
  /** Fails with the bug; null where seeds look for it. */
  readonly test: NamedTest | null;
};

export const MUTANTS = new URL("../../test/mutants/", import.meta.url);
const SUFFIX = ".mutant";
const LINE = /^(?:(?:\/\/|origin|needs|file|-|\+|script|>|test) |$)/;

/** Sorted. */
export function mutantNames(): readonly string[] {
  const names = readdirSync(MUTANTS).filter((name) => name.endsWith(SUFFIX));
  return names.map((name) => name.slice(0, -SUFFIX.length)).toSorted((a, b) => (a < b ? -1 : 1));
}

export function allMutants(): readonly Mutant[] {
  return mutantNames().map(fileOf);
}

/** @throws Usage */
export function readMutant(name: string): Mutant {
  const names = mutantNames();
  if (!names.includes(name)) throw new Usage(`unknown mutant ${name}; the mutants are ${names.join(", ")}`);
  return fitting(fileOf(name));
}

/** A bug that fits no place would plant nothing, and its run would pass. @throws Usage */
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

/** @throws Usage */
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

/** The rest of each line that begins with this mark and a space. */
export function linesOf(text: string, mark: string): readonly string[] {
  return text
    .split("\n")
    .flatMap((line) => (line.startsWith(`${mark} `) ? [line.slice(mark.length + 1)] : []));
}

/** `FILE > title`. */
export function parseNamedTest(text: string): NamedTest | null {
  const [, file, title] = /^(\S+) > (.+)$/.exec(text) ?? [];
  return file === undefined || title === undefined ? null : { file, title };
}

export function sourceOf(file: string): string {
  return readFileSync(new URL(`../../${file}`, MUTANTS), "utf8");
}

/** The text with the bug in it. The lines that it changes must be there exactly once. */
export function mutate(text: string, { file, before, after }: Change): string {
  const parts = text.split(before);
  if (parts.length !== 2)
    throw new Error(`${file} contains this text ${parts.length - 1} times instead of once: ${before}`);
  return parts.join(after);
}
