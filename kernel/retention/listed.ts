/**
 * Tracks which images a directory's keep list protects, and guards against a list that a script is still writing.
 *
 * - Listed images are kept. An image that drops off the list is kept for two more minutes, since a script may write the
 *   file line by line.
 * - If the file or any of its lines cannot be read, nothing is removed.
 * - If the list is empty but once had names, nothing is removed. A script that regenerates it truncates it first, and
 *   may then fail.
 *
 * `docs/reference/configuration.md` explains these rules to operators under "Keep lists".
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
  location: ListPlace;
  /** The parsed keep list, or the reason why it could not be read. */
  list: KeepList | string;
  named: ReadonlySet<VPath>;
  /** Images that recently dropped off the keep list, each with the time until which it is still protected. */
  readonly delisted: Map<VPath, MonoMs>;
  /** The error in the keep list that suspends removals, or null. */
  error: string | null;
};

/**
 * How long an image stays protected after dropping off the keep list, counted from the last sign that a script is still
 * writing it.
 */
const DROPPED_MS = 120_000;

export function createListed(place: ListPlace): Listed {
  return {
    location: place,
    list: "the file has not been read yet",
    named: new Set(),
    delisted: new Map(),
    error: "the file has not been read yet",
  };
}

export function isNamed({ named, delisted: dropped }: Listed, path: VPath): boolean {
  return named.has(path) || dropped.has(path);
}

/** Returns true if an ambiguous line of the keep list would refer to this path if its image were stored here. */
export function mayName({ list }: Listed, path: VPath): boolean {
  return typeof list !== "string" && list.ambiguous.some(({ parts }) => parts.includes(path));
}

/** Returns the names in the keep list that are direct children of a base directory. */
export function listedIn({ named }: Listed, base: VPath): readonly string[] {
  return [...named].filter((path) => parentOf(path) === base).map(nameOf);
}

/** Parses the new content of a keep list file. */
export function listCame(listed: Listed, place: ListPlace, file: KeepFile): void {
  listed.location = place;
  listed.list = file.kind === "text" ? parseKeepList(file, place) : file.why;
}

/** Returns true if the keep list was read and is not empty. */
export function hasNames({ list }: Listed): boolean {
  return typeof list !== "string" && !isEmptyList(list);
}

/**
 * Resolves the keep list against the images currently stored, and updates the protected paths and the error.
 *
 * @param hadNames True if the list is non-empty or ever has been.
 */
export function judgeList(listed: Listed, images: Images, hadNames: boolean, now: MonoMs): void {
  const { list, named: before, delisted: dropped, location: place } = listed;
  const until = (now + DROPPED_MS) as MonoMs;
  const meaning = typeof list === "string" ? NOTHING : meaningOf(list, images);
  const { paths } = meaning;
  const named = { has: (path: VPath): boolean => before.has(path) || dropped.has(path) };
  if (typeof list === "string") listed.error = list;
  else if (isEmptyList(list) && hadNames) listed.error = EMPTY;
  else if (meaning.unread.length > 0) listed.error = unreadWords(meaning.unread, place);
  else {
    const cut = cutName(list, meaning, images, named);
    listed.error = cut === null ? null : cutWords(list.unterminated, cut);
  }
  const isGrowing = paths.size > before.size && [...before].every((path) => paths.has(path));
  for (const [path, end] of dropped) {
    if (paths.has(path) || !images.has(path)) dropped.delete(path);
    else if (listed.error !== null || isGrowing) dropped.set(path, until);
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
    return `line ${first.line} is ${MARKDOWN_FENCE.what}${rest}: ${MARKDOWN_FENCE.remedy}`;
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

const SHOWN_MAX = 60; // in characters

function quoted(text: string): string {
  const cut = text.slice(0, SHOWN_MAX);
  return JSON.stringify(cut) + (cut === text ? "" : "...");
}
