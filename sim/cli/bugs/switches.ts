/**
 * Many bugs in one program. A new program costs seconds, mostly because V8 compiles the kernel again. So each top-level function with
 * bugs is packed in several versions, behind a function of its name that calls one of them, and one process runs any choice of bugs.
 *
 * A change outside of such a function, as of a constant, cannot be switched: it gets a program of its own, with the same switches.
 * Constants that a function computes while the program loads come from its sound version.
 */
import { fileURLToPath } from "node:url";
import { type Change, mutate, sourceOf } from "../mutant.ts";

export type Switches = {
  /** Sources that `rewrite` changes. */
  readonly files: readonly string[];
  readonly rewrite: (file: string, text: string) => string;
  /** How these bugs are planted: by the setting of `switched.ts`, and the rest in the text of the program. */
  readonly settingOf: (bugs: readonly Change[]) => {
    readonly versions: readonly number[];
    readonly fixed: readonly Change[];
  };
};

/** A function, and the bugs of each of its versions; the first has none. */
type Site = { readonly file: string; readonly name: string; readonly versions: (readonly Change[])[] };

const SWITCHED = JSON.stringify(fileURLToPath(new URL("./switched.ts", import.meta.url)));
/** As the formatter writes it: only the last line is a lone brace. */
const FUNCTION = /^(export )?function\*? (\w+)[^]*?^\}$/gm;
/** Bugs of one function whose combinations all get a version. */
const COMBINED_MAX = 6;
/** Maps of the kernel that outlive a run. */
const MEMOS: Readonly<Record<string, string>> = {
  "kernel/storage/parsed-indexes.ts": "parsed",
  "kernel/wire/packet-memo.ts": "familiar",
};

/** @param groups  the bugs of each group can be planted in any combination */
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

/** The name of the function that has the whole change, and is still one function with it. */
function functionOf(bug: Change): string | null {
  const source = sourceOf(bug.file);
  mutate(source, bug); // a bug that does not fit is refused before anything runs
  const [text, , name] = [...source.matchAll(FUNCTION)].find(([whole]) => whole.includes(bug.before)) ?? [];
  if (text === undefined || name === undefined) return null;
  const planted = mutate(text, bug);
  const [[whole, , same] = []] = planted.matchAll(FUNCTION);
  return whole === planted && same === name ? name : null;
}

function withVersions(text: string, exported: string, { name, versions }: Site, nth: number): string {
  const head = new RegExp(`^(?:export )?(function\\*? ${name})\\b`, "gm");
  // A bug in the text of this program may have taken the lines of another one, which is then never switched on.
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
