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
import { type Change, mutate, sourceOf } from "../mutant.ts";

export type Switches = {
  /** The source files that `rewrite` changes. */
  readonly files: readonly string[];
  readonly rewrite: (file: string, text: string) => string;
  /**
   * Splits the given mutants into a selection for `switched.ts` (`versions`) and those that must be compiled into the
   * bundle (`fixed`).
   */
  readonly settingOf: (bugs: readonly Change[]) => {
    readonly versions: readonly number[];
    readonly fixed: readonly Change[];
  };
};

/** A mutated function, with the mutants in each of its variants. The first variant is the original. */
type Site = { readonly file: string; readonly name: string; readonly versions: (readonly Change[])[] };

const SWITCHED = JSON.stringify(fileURLToPath(new URL("./switched.ts", import.meta.url)));
/** Matches a top-level function. It relies on the formatter, which indents every closing brace except the last. */
const FUNCTION = /^(export )?function\*? (\w+)[^]*?^\}$/gm;
/** Maximum number of mutants in one function for which every combination gets a variant. */
const COMBINED_MAX = 6;
/** Variable names of the kernel caches that outlive a run, by source file. */
const MEMOS: Readonly<Record<string, string>> = {
  "kernel/storage/parsed-indexes.ts": "parsed",
  "kernel/wire/packet-memo.ts": "familiar",
};

/** @param groups sets of mutants that can be active in any combination */
export function switchesOf(groups: readonly (readonly Change[])[]): Switches {
  const sites = new Map<string, Site>();
  const placeOf = new Map(groups.flat().map((bug) => [keyOf([bug]), functionOf(bug)]));
  const inSite = (bugs: readonly Change[], { file, name }: Omit<Site, "versions">): readonly Change[] =>
    bugs.filter((bug) => bug.file === file && placeOf.get(keyOf([bug])) === name);
  for (const group of groups) {
    for (const bug of group) {
      const name = placeOf.get(keyOf([bug])) ?? null;
      if (name === null) continue;
      const site = sites.get(`${bug.file} ${name}`) ?? { file: bug.file, name, versions: [[]] };
      sites.set(`${bug.file} ${name}`, site);
      const earlier = inSite(group.slice(0, group.indexOf(bug)), site).slice(0, COMBINED_MAX - 1);
      site.versions.push(...subsetsOf(earlier).map((others) => [...others, bug]));
    }
  }
  const all = [...sites.values()];
  return {
    files: [...Object.keys(MEMOS), ...all.map(({ file }) => file)],
    rewrite(file, text) {
      const switched = text.replace(FUNCTION, (whole, exported: string | undefined, name: string) => {
        const site = sites.get(`${file} ${name}`);
        return site === undefined ? whole : withVersions(whole, exported ?? "", site, all.indexOf(site));
      });
      const memo = file in MEMOS ? `$switched.memos.push(${MEMOS[file]});\n` : "";
      return `import * as $switched from ${SWITCHED};${switched}${memo}`;
    },
    settingOf(bugs) {
      const versions = all.map((site) => {
        const wanted = keyOf(inSite(bugs, site));
        return Math.max(
          0,
          site.versions.findIndex((version) => keyOf(version) === wanted),
        );
      });
      const switched = all.flatMap((site, at) => (versions[at] === 0 ? [] : inSite(bugs, site)));
      return { versions, fixed: bugs.filter((bug) => !switched.includes(bug)) };
    },
  };
}

function keyOf(bugs: readonly Change[]): string {
  const keys = bugs.map(({ file, before, after }) => JSON.stringify([file, before, after]));
  return keys.toSorted((a, b) => (a < b ? -1 : 1)).join();
}

function subsetsOf<Item>(items: readonly Item[]): readonly (readonly Item[])[] {
  return items.reduce<Item[][]>(
    (subsets, item) => [...subsets, ...subsets.map((some) => [...some, item])],
    [[]],
  );
}

/**
 * Returns the name of the function that contains the whole change, or null if there is none or the change would split
 * or rename it.
 */
function functionOf(bug: Change): string | null {
  const source = sourceOf(bug.file);
  mutate(source, bug); // throws early if the mutant does not apply
  const [text, , name] = [...source.matchAll(FUNCTION)].find(([whole]) => whole.includes(bug.before)) ?? [];
  if (text === undefined || name === undefined) return null;
  const planted = mutate(text, bug);
  const [[whole, , same] = []] = planted.matchAll(FUNCTION);
  return whole === planted && same === name ? name : null;
}

function withVersions(text: string, exported: string, { name, versions }: Site, nth: number): string {
  const head = new RegExp(`^(?:export )?(function\\*? ${name})\\b`, "gm");
  // A mutant compiled into this bundle may have overwritten the lines of another. That other mutant is then never
  // activated.
  const plant = (source: string, bug: Change): string =>
    source.includes(bug.before) ? mutate(source, bug) : source;
  const texts = versions.map((bugs, at) =>
    bugs.reduce(plant, text).replace(head, (_, words) => `${words}$${at}`),
  );
  const cases = versions.map(
    (_, at) => `${at === 0 ? "default" : `case ${at}`}: return ${name}$${at}(...all);`,
  );
  return `${texts.join("\n")}\n${exported}function ${name}(...all) { switch ($switched.versions[${nth}]) { ${cases.join(" ")} } }`;
}
