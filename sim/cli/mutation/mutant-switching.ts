/**
 * Mutant switching: compiles many mutants into one bundle, and selects among them at run time.
 *
 * Starting a new bundle takes seconds, mostly because V8 recompiles the kernel. So each mutated top-level function is
 * bundled in several variants, behind a dispatcher with the original name, and one process can run any combination of
 * mutants.
 *
 * A change outside a function, such as to a constant, cannot be switched. It needs its own bundle, which contains the
 * same switches. Constants that are computed at load time always use the original function.
 */
import { fileURLToPath } from "node:url";
import { type SourceChange, mutate, readProjectSource } from "./mutant-file.ts";
import { getOrCreate } from "../../invariants/tables.ts";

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

/**
 * A function that mutants modify. The bundle holds several copies (variants) of it, each with different mutants
 * applied; the first is unmodified.
 */
type MutationSite = {
  readonly file: string;
  readonly name: string;
  readonly versions: (readonly SourceChange[])[];
};

const STATE_MODULE_PATH = JSON.stringify(fileURLToPath(new URL("./active-mutants.ts", import.meta.url)));
/** Matches a top-level function. It relies on the formatter, which indents every closing brace except the last. */
const FUNCTION_PATTERN = /^(export )?function\*? (\w+)[^]*?^\}$/gm;
/**
 * If a function has at most this many mutants, the bundle gets a copy of the function for every combination of them.
 */
const COMBINED_MUTANTS_MAX = 6;
/** Variable names of the kernel caches that outlive a run, by source file. */
const KERNEL_CACHES: Readonly<Record<string, string>> = {
  "kernel/storage/database/parsed-index-cache.ts": "parsed",
  "kernel/core/wire/packets/decode-cache.ts": "cache",
};

/** @param groups sets of mutants that can be active in any combination */
export function createMutantSwitches(groups: readonly (readonly SourceChange[])[]): MutantSwitches {
  const sites = new Map<string, MutationSite>();
  const functionNames = new Map(groups.flat().map((bug) => [keyOf([bug]), enclosingFunctionName(bug)]));
  const mutantsAtSite = (
    bugs: readonly SourceChange[],
    { file, name }: Omit<MutationSite, "versions">,
  ): readonly SourceChange[] =>
    bugs.filter((bug) => bug.file === file && functionNames.get(keyOf([bug])) === name);
  for (const group of groups) {
    for (const bug of group) {
      const name = functionNames.get(keyOf([bug])) ?? null;
      if (name === null) continue;
      const site = getOrCreate(sites, `${bug.file} ${name}`, () => ({
        file: bug.file,
        name,
        versions: [[]],
      }));
      const earlier = mutantsAtSite(group.slice(0, group.indexOf(bug)), site).slice(
        0,
        COMBINED_MUTANTS_MAX - 1,
      );
      site.versions.push(...subsetsOf(earlier).map((others) => [...others, bug]));
    }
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
      const versions = all.map((site) => {
        const wanted = keyOf(mutantsAtSite(bugs, site));
        const at = site.versions.findIndex((version) => keyOf(version) === wanted);
        return Math.max(0, at);
      });
      const switched = all.flatMap((site, at) => (versions[at] === 0 ? [] : mutantsAtSite(bugs, site)));
      return { versions, fixed: bugs.filter((bug) => !switched.includes(bug)) };
    },
  };
}

function keyOf(bugs: readonly SourceChange[]): string {
  const keys = bugs.map(({ file, before, after }) => JSON.stringify([file, before, after]));
  return keys.toSorted((a, b) => (a < b ? -1 : 1)).join();
}

function subsetsOf<Item>(items: readonly Item[]): readonly (readonly Item[])[] {
  return items.reduce<Item[][]>(
    (subsets, item) => [...subsets, ...subsets.map((subset) => [...subset, item])],
    [[]],
  );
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

function generateVariants(
  text: string,
  exported: string,
  { name, versions }: MutationSite,
  nth: number,
): string {
  const head = new RegExp(`^(?:export )?(function\\*? ${name})\\b`, "gm");
  // A mutant compiled into this bundle may have overwritten the lines of another. That other mutant is then never
  // activated.
  const applyMutant = (source: string, bug: SourceChange): string =>
    source.includes(bug.before) ? mutate(source, bug) : source;
  const texts = versions.map((bugs, at) =>
    bugs.reduce(applyMutant, text).replace(head, (_, declaration) => `${declaration}$${at}`),
  );
  const cases = versions.map(
    (_, at) => `${at === 0 ? "default" : `case ${at}`}: return ${name}$${at}(...all);`,
  );
  return `${texts.join("\n")}\n${exported}function ${name}(...all) { switch ($switched.versions[${nth}]) { ${cases.join(" ")} } }`;
}
