/**
 * Mutant switching: compiles many mutants into one bundle, and selects among them at run time.
 *
 * Starting a new bundle takes seconds, mostly because V8 recompiles the kernel. So each mutated top-level function is
 * bundled in several variants, behind a dispatcher with the original name, and one process can run any of the
 * mutants.
 *
 * A change outside a function, such as to a constant, cannot be switched. Neither can two changes to one function.
 * They need their own bundle, which contains the same switches.
 * Constants that are computed at load time always use the original function.
 */
import { fileURLToPath } from "node:url";
import { type SourceChange, mutate, readProjectSource } from "./mutant-file.ts";

export type MutantSwitches = {
  /** The source files that `rewrite` changes. */
  readonly files: readonly string[];
  readonly rewrite: (file: string, text: string) => string;
  /**
   * Splits the given mutants into a selection for `active-mutants.ts` (`versions`) and those that must be compiled into the
   * bundle (`fixed`).
   */
  readonly settingOf: (bugs: readonly SourceChange[]) => {
    readonly versions: readonly number[];
    readonly fixed: readonly SourceChange[];
  };
};

/** A function that mutants modify. The bundle holds the original, followed by one copy (variant) for each mutant. */
type MutationSite = { readonly file: string; readonly name: string; readonly bugs: readonly SourceChange[] };

export const STATE_MODULE_PATH = JSON.stringify(
  fileURLToPath(new URL("./active-mutants.ts", import.meta.url)),
);
/** Matches a top-level function. It relies on the formatter, which indents every closing brace except the last. */
const FUNCTION_PATTERN = /^(export )?function\*? (\w+)[^]*?^\}$/gm;
/** Variable names of the kernel caches that outlive a run, by source file. */
const KERNEL_CACHES: Readonly<Record<string, string>> = {
  "kernel/storage/database/parsed-index-cache.ts": "parsed",
  "kernel/core/wire/packets/decode-cache.ts": "cache",
};

export function createMutantSwitches(mutants: readonly SourceChange[]): MutantSwitches {
  const sites = new Map<string, MutationSite>();
  for (const bug of mutants) {
    const [file, name] = [bug.file, enclosingFunctionName(bug)];
    if (name === null) continue;
    const key = `${file} ${name}`;
    sites.set(key, { file, name, bugs: [...(sites.get(key)?.bugs ?? []), bug] });
  }
  const all = [...sites.values()];
  return {
    files: [...Object.keys(KERNEL_CACHES), ...all.map(({ file }) => file)],
    rewrite(file, text) {
      const switched = text.replace(FUNCTION_PATTERN, (whole, exported: string | undefined, name: string) => {
        const site = sites.get(`${file} ${name}`);
        return site === undefined ? whole : generateVariants(whole, exported ?? "", site, all.indexOf(site));
      });
      const memo = file in KERNEL_CACHES ? `$switched.memos.push(${KERNEL_CACHES[file]});\n` : "";
      return `import * as $switched from ${STATE_MODULE_PATH};${switched}${memo}`;
    },
    settingOf(bugs) {
      const fixed = new Set(bugs);
      const versions = all.map((site) => {
        const [bug, other] = bugs.filter((each) => variantOf(site, each) > 0);
        if (bug === undefined || other !== undefined) return 0;
        fixed.delete(bug);
        return variantOf(site, bug);
      });
      return { versions, fixed: [...fixed] };
    },
  };
}

/** Returns the index of the variant that has this change, or 0 if there is none. */
function variantOf({ bugs }: MutationSite, { file, before, after }: SourceChange): number {
  return 1 + bugs.findIndex((bug) => bug.file === file && bug.before === before && bug.after === after);
}

/**
 * Returns the name of the function that contains the whole change, or null if there is none or the change would split
 * or rename it.
 */
function enclosingFunctionName(bug: SourceChange): string | null {
  const source = readProjectSource(bug.file);
  mutate(source, bug); // throws early if the mutant does not apply
  const [text, , name] =
    [...source.matchAll(FUNCTION_PATTERN)].find(([whole]) => whole.includes(bug.before)) ?? [];
  if (text === undefined || name === undefined) return null;
  const mutated = mutate(text, bug);
  const [[whole, , mutatedName] = []] = mutated.matchAll(FUNCTION_PATTERN);
  return whole === mutated && mutatedName === name ? name : null;
}

function generateVariants(text: string, exported: string, { name, bugs }: MutationSite, nth: number): string {
  const head = new RegExp(`^(?:export )?(function\\*? ${name})\\b`, "gm");
  // A mutant compiled into this bundle may have overwritten the lines of another. That other mutant is then never
  // activated.
  const versions = [text, ...bugs.map((bug) => (text.includes(bug.before) ? mutate(text, bug) : text))];
  const texts = versions.map((each, at) => each.replace(head, (_, declaration) => `${declaration}$${at}`));
  const cases = versions.map(
    (_, at) => `${at === 0 ? "default" : `case ${at}`}: return ${name}$${at}(...all);`,
  );
  return `${texts.join("\n")}\n${exported}function ${name}(...all) { switch ($switched.versions[${nth}]) { ${cases.join(" ")} } }`;
}
