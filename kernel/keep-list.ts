/**
 * The text of a keep list, and which images it means.
 *
 *   v1     /KEY/v1     /srv/images/v1/     "v1"     - v1     v1   # in use        each names v1
 *
 * People copy such lines from `ciruela status`, from `ls`, from a table or a YAML file. A line means the image that is
 * called just so, if there is one; else what is left of it without what such programs put around a name. A line of
 * which nothing is left that can be a name is unread, and so is one that has the name of an image and more. While a list has
 * an unread line the server removes nothing, since it does not know which image that line protects.
 *
 * `docs/reference/configuration.md` has the format for operators, under "Keep lists".
 */
import { type VPath, parentOf, parseVPath } from "./ids.ts";
import { linesOf } from "./text.ts";

/** The directory whose images a list names. */
export type ListPlace = {
  readonly key: string;
  readonly numLevels: number;
  /** Absolute paths of the directory on the disk: as it is configured, and without links. */
  readonly roots: readonly string[];
};

/** The file as it is now, or why it cannot be read. */
export type KeepFile =
  | {
      readonly kind: "text";
      readonly text: string;
      /** The same with accents apart from their letters, and in one with them: the kernel does not normalise. */
      readonly forms?: readonly string[];
    }
  | { readonly kind: "unread"; readonly why: string };

export type KeepLine = {
  /** From 1. */
  readonly line: number;
  readonly text: string;
  /** What it may mean, the most literal first. */
  readonly readings: readonly VPath[];
  /** One of them is a name as most are: then it stops nothing while no such image is here. */
  readonly isSound: boolean;
  /** What it has in it, and does not mean: `v1=old`. */
  readonly parts: readonly VPath[];
};

export type KeepList = {
  /** Of lines that can mean one thing only. */
  readonly plain: ReadonlySet<VPath>;
  readonly others: readonly KeepLine[];
  /** The last line, when nothing ends it: its writer may have stopped in the middle of a name. */
  readonly unended: KeepLine | null;
};

export type Images = {
  /** It is here, or on its way here. */
  has(path: VPath): boolean;
  /** All of a base directory. */
  in(base: VPath): readonly VPath[];
};

export type Meaning = { readonly paths: ReadonlySet<VPath>; readonly unread: readonly KeepLine[] };

/** Longer than any path: such a line is unread. */
const LINE_LENGTH_MAX = 4_096;
const READINGS_MAX = 64;
const PLAIN = /^[A-Za-z0-9._][A-Za-z0-9._+~@%-]*(?:\/[A-Za-z0-9._][A-Za-z0-9._+~@%-]*)*\/?$/;
/** No image needs them in its name; a list that has them may have several names in a line. */
const UNUSUAL = /[\s\p{Cc}\p{Cf}"'`“”„‘’‚«»,;|<>*?()[\]{}\\]/u;
const BRACKETS = /^[[\](){},;]+$/;
/** Colours of `ls`, its links, and what other programs end them with; and invisible letters. */
const ESCAPES = /\p{Cc}(?:\[[0-9;:?]*[ -/]*[@-~]|\][^\p{Cc}]*\p{Cc}\\?|[()][A-Z0-9])|\p{Cf}/gu;

/** What programs and people put around a name, each taken away by itself; what is left is looked at again. */
const PEELS: readonly ((text: string) => string)[] = [
  (text) => text.replace(ESCAPES, ""),
  (text) => text.replace(/\s#.*$/u, ""),
  (text) => text.replace(/#[^#]*$/u, ""),
  (text) => text.replace(/^[-*+•–—]/u, ""),
  (text) => text.replace(/^["'`“”„‘’‚«»](.*)["'`“”„‘’‚«»]$/u, "$1"),
  (text) => text.replace(/[,;:]$/, ""),
  (text) => text.replace(/\\(.)/gu, "$1"),
];

export function parseKeepList(
  { text, forms = [] }: Extract<KeepFile, { kind: "text" }>,
  place: ListPlace,
): KeepList {
  const plain = new Set<VPath>();
  const others: KeepLine[] = [];
  const lines = linesOf(text);
  const alike = forms.map(linesOf);
  let last: KeepLine | null = null;
  for (const [index, whole] of lines.entries()) {
    const line = whole.trim();
    const bare = line.replace(ESCAPES, "").trim();
    last = null;
    if (bare === "" || bare.startsWith("#") || BRACKETS.test(bare)) continue;
    const path = PLAIN.test(line) ? pathOf(line, place) : null;
    if (path === null)
      others.push((last = readLine(index + 1, [line, ...alike.flatMap((all) => all[index] ?? [])], place)));
    else {
      plain.add(path);
      last = { line: index + 1, text: line, readings: [path], isSound: true, parts: [] };
    }
  }
  return { plain, others, unended: last };
}

/** Without a line there is nothing to keep, or nothing yet. */
export function isEmptyList({ plain, others }: KeepList): boolean {
  return plain.size === 0 && others.length === 0;
}

export function meaningOf({ plain, others }: KeepList, images: Images): Meaning {
  const paths = new Set(plain);
  const unread: KeepLine[] = [];
  for (const each of others) {
    const here = each.readings.find((path) => images.has(path));
    if (here !== undefined) paths.add(here);
    else if (!each.isSound || each.parts.some((path) => images.has(path))) unread.push(each);
    else for (const path of each.readings) paths.add(path); // whichever of them comes
  }
  return { paths, unread };
}

/**
 * The image that the last line seems to name incompletely: no newline ends that line, and no other line names the image.
 *
 * @param named  what the list named before
 */
export function cutName(
  { unended }: KeepList,
  { paths }: Meaning,
  images: Images,
  named: { has(path: VPath): boolean },
): VPath | null {
  for (const path of unended?.readings ?? []) {
    const isHere = images.has(path);
    for (const other of images.in(parentOf(path) ?? path)) {
      if (other === path || !other.startsWith(path) || paths.has(other)) continue;
      if (!isHere || named.has(other)) return other;
    }
  }
  return null;
}

/** How a line has to look, for messages. */
export function formOf(numLevels: number): string {
  return numLevels === 1 ? "one name" : `${numLevels} names separated by /`;
}

/** @param written  the line, and its other forms */
function readLine(line: number, written: readonly string[], place: ListPlace): KeepLine {
  const [text = ""] = written;
  const texts = new Set(written.map((each) => each.trim()));
  for (const each of text.length > LINE_LENGTH_MAX ? [] : texts) {
    for (const peel of PEELS) if (texts.size < READINGS_MAX) texts.add(peel(each).trim());
  }
  const readings = new Set<VPath>();
  const parts = new Set<VPath>();
  let isSound = false;
  for (const each of texts) {
    const path = pathOf(each, place);
    if (path === null) continue;
    readings.add(path);
    if (UNUSUAL.test(each) || isPlace(each, place)) continue;
    isSound = true;
    const base = path.slice(0, path.lastIndexOf("/") + 1);
    const names = path.slice(base.length).split(/[:=]/);
    for (const name of names.length > 1 ? names : []) {
      const part = parseVPath(base + name);
      if (part !== null) parts.add(part);
    }
  }
  return { line, text, readings: [...readings], isSound, parts: [...parts] };
}

/** The path that a text spells: below the directory, or with its key, or its place on the disk, in front. */
function pathOf(text: string, { key, numLevels, roots }: ListPlace): VPath | null {
  const parts = partsOf(text);
  const front = parts.slice(0, Math.max(parts.length - numLevels, 0)).join("/");
  const isOwn = text.startsWith("/")
    ? front === key || roots.includes(`/${front}`)
    : front === key || roots.some((root) => root.endsWith(`/${front}`));
  if (parts.length < numLevels || (front !== "" && !isOwn)) return null;
  return parseVPath(`/${[key, ...parts.slice(-numLevels)].join("/")}`);
}

/** An absolute path that ends too early, on its way to the directory or below it, and would pass for a name. */
function isPlace(text: string, { key, numLevels, roots }: ListPlace): boolean {
  if (!text.startsWith("/") || partsOf(text).length !== numLevels) return false;
  return [`/${key}`, ...roots].some((root) => `${root}/`.startsWith(text) || text.startsWith(`${root}/`));
}

function partsOf(text: string): readonly string[] {
  return text.split("/").filter((part) => part !== "" && part !== ".");
}
