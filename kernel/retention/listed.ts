/**
 * What the keep list of a directory protects, over time.
 *
 *   names      they stay, and so does for two minutes what was named before: a script may write the list line by line
 *   unread     a line, or the whole file: nothing is removed
 *   empty      the same, if it ever had names: a script that makes it anew empties it first, and may fail
 *
 * `docs/reference/configuration.md` has these rules for operators, under "Keep lists".
 */
import { type MonoMs, type VPath, nameOf, parentOf } from "../ids.ts";
import {
  type Images,
  type KeepFile,
  type KeepLine,
  type KeepList,
  type ListPlace,
  cutName,
  formOf,
  isEmptyList,
  meaningOf,
  parseKeepList,
} from "../keep-list.ts";
import { isMarkdownFence, MARKDOWN_FENCE } from "../text.ts";

export type Listed = {
  place: ListPlace;
  /** Or why there is none. */
  list: KeepList | string;
  named: ReadonlySet<VPath>;
  /** Images that were named a moment ago, and until when they stay. */
  readonly dropped: Map<VPath, MonoMs>;
  /** Why nothing is removed. */
  trouble: string | null;
};

/** From the last change of a list that a script may be writing. */
const DROPPED_MS = 120_000;

export function createListed(place: ListPlace): Listed {
  return {
    place,
    list: "the file has not been read yet",
    named: new Set(),
    dropped: new Map(),
    trouble: "the file has not been read yet",
  };
}

export function isNamed({ named, dropped }: Listed, path: VPath): boolean {
  return named.has(path) || dropped.has(path);
}

/** Whether a line that cannot be read would mean this path if its image were here. */
export function mayName({ list }: Listed, path: VPath): boolean {
  return typeof list !== "string" && list.others.some(({ parts }) => parts.includes(path));
}

/** Names that lie directly in a base directory. */
export function listedIn({ named }: Listed, base: VPath): readonly string[] {
  return [...named].filter((path) => parentOf(path) === base).map(nameOf);
}

/** The file has changed. */
export function listCame(listed: Listed, place: ListPlace, file: KeepFile): void {
  listed.place = place;
  listed.list = file.kind === "text" ? parseKeepList(file, place) : file.why;
}

/** True when it has names. */
export function hasNames({ list }: Listed): boolean {
  return typeof list !== "string" && !isEmptyList(list);
}

/**
 * What the list means by what is here now.
 *
 * @param hadNames  now, or at any time before
 */
export function judgeList(listed: Listed, images: Images, hadNames: boolean, now: MonoMs): void {
  const { list, named: before, dropped, place } = listed;
  const until = (now + DROPPED_MS) as MonoMs;
  const meaning = typeof list === "string" ? NOTHING : meaningOf(list, images);
  const { paths } = meaning;
  const named = { has: (path: VPath): boolean => before.has(path) || dropped.has(path) };
  if (typeof list === "string") listed.trouble = list;
  else if (isEmptyList(list) && hadNames) listed.trouble = EMPTY;
  else if (meaning.unread.length > 0) listed.trouble = unreadWords(meaning.unread, place);
  else {
    const cut = cutName(list, meaning, images, named);
    listed.trouble = cut === null ? null : cutWords(list.unended, cut);
  }
  const isGrowing = paths.size > before.size && [...before].every((path) => paths.has(path));
  for (const [path, end] of dropped) {
    if (paths.has(path) || !images.has(path)) dropped.delete(path);
    else if (listed.trouble !== null || isGrowing) dropped.set(path, until);
    else if (now >= end) dropped.delete(path);
  }
  for (const path of before) if (!paths.has(path) && images.has(path)) dropped.set(path, until);
  listed.named = paths;
}

const NOTHING = { paths: new Set<VPath>(), unread: [] };
const EMPTY =
  "the file is empty, but previously listed names: if a program is still writing it, wait; to keep nothing, list a name that does not exist, such as none";

function unreadWords([first, ...more]: readonly KeepLine[], { key, numLevels }: ListPlace): string {
  const rest = more.length === 0 ? "" : ` (and ${more.length} more)`;
  if (first !== undefined && isMarkdownFence(first.text))
    return `line ${first.line} is ${MARKDOWN_FENCE.what}${rest}: ${MARKDOWN_FENCE.mend}`;
  const what =
    first === undefined
      ? ""
      : `line ${first.line}, ${quoted(first.text)}, is not a valid path under ${key}${rest}`;
  return `${what}: write ${formOf(numLevels)}, or comment out the line with #`;
}

function cutWords(unended: KeepLine | null, cut: VPath): string {
  const line = unended === null ? "the last line" : `line ${unended.line}, ${quoted(unended.text)},`;
  return `${line} does not end with a newline, and may be a truncated form of ${cut}: add a newline if the name is complete`;
}

const SHOWN_MAX = 60; // characters

function quoted(text: string): string {
  const cut = text.slice(0, SHOWN_MAX);
  return JSON.stringify(cut) + (cut === text ? "" : "...");
}
