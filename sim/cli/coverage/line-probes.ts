/**
 * Places probes on the changed lines of the kernel. A probe is an offset in the workers' bundle, at which V8's block
 * coverage is read after each run. Each line has one at its start, and one wherever a branch may start within it.
 *
 * The lines around a change get probes too, because a script that comes close to a line is the best start for reaching it.
 */
import type { ChangedLines } from "./changed-lines.ts";
import { createSourceLocator } from "./kernel-coverage.ts";

export type Probe = {
  readonly offset: number;
  readonly file: string;
  readonly line: number;
  /** False for a line that is only near a change. */
  readonly isChanged: boolean;
};

const CONTEXT_LINES = 10;
/** Matches the first character of a word or a string. */
const TOKEN_START = /(?<![\w$"`.])[\w$"`]/g;
/** Matches the generated code before a token at which V8 may start a block. */
const BEFORE_BRANCH = /(?:\?|\s:|&&|\|\||=>|\)|else|^)\s[\s(![{]*$/;
const BRANCH_LOOKBEHIND = 12;
/** Matches a line of the source that has no code of its own, although the source map may point to it. */
const NO_CODE = /^(?:\/\/|\/?\*|import |\W*$|\} else \{$|default:$)|\bunreachable\(/;

/** Returns the probes in the order of their offsets. `text` is the bundle, and `map` its source map with the sources. */
export function placeProbes(text: string, map: string, changedLines: ChangedLines): readonly Probe[] {
  const { sources, sourcesContent } = JSON.parse(map) as Record<"sources" | "sourcesContent", string[]>;
  const texts = new Map(sources.map((file, at) => [file, sourcesContent[at] ?? ""]));
  const changed = withUsesOfConstants(changedLines, texts);
  const locate = createSourceLocator(text, map);
  const probes: Probe[] = [];
  // The bundler starts the code of each module with a comment that names its file.
  for (const { 0: code, 1: file = "", index } of text.matchAll(/^\/\/ (kernel\/\S+)\n(?:(?!\/\/ ).*\n)*/gm)) {
    const lines = changed.get(file);
    if (lines === undefined) continue;
    const near = new Set([...lines].flatMap(contextOf));
    let previousLine = 0;
    for (const { index: at } of code.matchAll(TOKEN_START)) {
      const location = at <= code.indexOf("\n") ? null : locate(index + at, "");
      if (location?.file !== file || !near.has(location.line) || NO_CODE.test(location.text)) continue;
      const { line } = location;
      if (line !== previousLine || BEFORE_BRANCH.test(code.slice(at - BRANCH_LOOKBEHIND, at)))
        probes.push({ offset: index + at, file, line, isChanged: lines.has(line) });
      previousLine = line;
    }
  }
  return probes;
}

function contextOf(line: number): readonly number[] {
  return Array.from({ length: 2 * CONTEXT_LINES + 1 }, (_, nth) => line - CONTEXT_LINES + nth);
}

/** A constant is evaluated once, before any run, so a change to it counts as a change to the lines that use it. */
function withUsesOfConstants(changed: ChangedLines, texts: ReadonlyMap<string, string>): ChangedLines {
  const all = new Map([...changed].map(([file, lines]) => [file, new Set(lines)]));
  const kernel = [...texts].filter(([file]) => file.startsWith("kernel/"));
  for (const [file, lines] of changed) {
    for (const name of changedConstants(texts.get(file) ?? "", lines)) {
      const use = new RegExp(`\\b${name}\\b`);
      const imported = new RegExp(`^import [^;]*\\b${name}\\b[^;]*/${file.split("/").at(-1)}";`, "m");
      for (const [user, text] of kernel) {
        if (user !== file && !(text.includes(name) && imported.test(text))) continue;
        const uses = text.split("\n").flatMap((row, at) => (use.test(row) ? [at + 1] : []));
        all.set(user, new Set([...(all.get(user) ?? []), ...uses]));
      }
    }
  }
  return all;
}

function changedConstants(text: string, lines: ReadonlySet<number>): ReadonlySet<string> {
  const names = new Set<string>();
  let name: string | undefined;
  for (const [at, row] of text.split("\n").entries()) {
    // `instrumentConstants` declares the constants that scripts can override with `let`.
    if (!/^[\s\]})]/.test(row)) name = /^(?:export )?(?:const|let) +([A-Z][A-Z\d_]+)\b/.exec(row)?.[1];
    if (name !== undefined && lines.has(at + 1)) names.add(name);
  }
  return names;
}
