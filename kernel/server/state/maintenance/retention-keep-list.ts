/**
 * Tracks which images a directory's keep list protects, and guards against a list that a script is still writing.
 *
 * - Listed images are kept. An image that drops off the list is kept for two more minutes, since a script may write the
 *   file line by line.
 * - If the file or any of its lines cannot be read, nothing is removed.
 * - If the list is empty but once had names, nothing is removed. A script that regenerates it truncates it first, and
 *   may then fail.
 * - The protected paths are saved. After a restart, those that are no longer listed count as just dropped off the list.
 *
 * `docs/reference/configuration.md` explains these rules to operators under "Keep lists".
 */
import { type MonoMs, type VPath, nameOf, parentOf } from "../../../core/model/ids.ts";
import {
  type ImageLookup,
  type KeepFile,
  type KeepLine,
  type KeepList,
  type KeepListDirectory,
  findTruncatedName,
  describeLineFormat,
  isEmptyKeepList,
  resolveKeepList,
  parseKeepList,
} from "../../../core/model/keep-list.ts";
import { isMarkdownFence, MARKDOWN_FENCE } from "../../../core/base/text.ts";

export type KeepListState = {
  location: KeepListDirectory;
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
const DELISTED_GRACE_MS = 120_000;

export function createKeepListState(location: KeepListDirectory): KeepListState {
  return {
    location,
    list: "the file has not been read yet",
    named: new Set(),
    delisted: new Map(),
    error: "the file has not been read yet",
  };
}

export function isProtectedByList({ named, delisted }: KeepListState, path: VPath): boolean {
  return named.has(path) || delisted.has(path);
}

/** Returns true if the keep list has an ambiguous line, one possible reading of which names this path. */
export function mayReferTo({ list }: KeepListState, path: VPath): boolean {
  return typeof list !== "string" && list.ambiguous.some(({ parts }) => parts.includes(path));
}

/** Returns the names in the keep list that are direct children of a base directory. */
export function listedNamesIn({ named }: KeepListState, base: VPath): readonly string[] {
  return [...named].filter((path) => parentOf(path) === base).map(nameOf);
}

/** Starts the grace period of the images that ambiguous lines may name. Call it before the list is replaced. */
export function delistAmbiguousNames(listed: KeepListState, images: ImageLookup, now: MonoMs): void {
  if (typeof listed.list === "string") return;
  for (const { parts } of resolveKeepList(listed.list, images).unread) startGracePeriod(listed, parts, now);
}

/** Protects paths as if they had just dropped off the keep list. */
export function startGracePeriod({ delisted }: KeepListState, paths: readonly VPath[], now: MonoMs): void {
  for (const path of paths) delisted.set(path, (now + DELISTED_GRACE_MS) as MonoMs);
}

/** Parses the new content of a keep list file. */
export function updateKeepList(listed: KeepListState, location: KeepListDirectory, file: KeepFile): void {
  listed.location = location;
  listed.list = file.kind === "text" ? parseKeepList(file, location) : file.why;
}

/** Returns true if the keep list was read and is not empty. */
export function hasListedNames({ list }: KeepListState): boolean {
  return typeof list !== "string" && !isEmptyKeepList(list);
}

/**
 * Resolves the keep list against the images currently stored, and updates the protected paths and the error.
 *
 * @param hadNames True if the list is non-empty or ever has been.
 */
export function evaluateKeepList(
  listed: KeepListState,
  images: ImageLookup,
  hadNames: boolean,
  now: MonoMs,
): void {
  const { list, named: before, delisted, location } = listed;
  const until = (now + DELISTED_GRACE_MS) as MonoMs;
  const resolved = typeof list === "string" ? NO_PATHS : resolveKeepList(list, images);
  const { paths } = resolved;
  const named = { has: (path: VPath): boolean => before.has(path) || delisted.has(path) };
  if (typeof list === "string") listed.error = list;
  else if (isEmptyKeepList(list) && hadNames) listed.error = EMPTY_LIST_MESSAGE;
  else if (resolved.unread.length > 0) listed.error = invalidLineMessage(resolved.unread, location);
  else {
    const truncated = findTruncatedName(list, resolved, images, named);
    listed.error = truncated === null ? null : truncatedLineMessage(list.unterminated, truncated);
  }
  const isGrowing = paths.size > before.size && [...before].every((path) => paths.has(path));
  for (const [path, end] of delisted) {
    if (paths.has(path) || !images.has(path)) delisted.delete(path);
    else if (listed.error !== null || isGrowing) delisted.set(path, until);
    else if (now >= end) delisted.delete(path);
  }
  for (const path of before) if (!paths.has(path) && images.has(path)) delisted.set(path, until);
  listed.named = paths;
}

const NO_PATHS = { paths: new Set<VPath>(), unread: [] };
const EMPTY_LIST_MESSAGE =
  "the file is empty, but previously listed names: if a program is still writing it, wait; to keep nothing, list a name that does not exist, such as none";

function invalidLineMessage(
  [first, ...more]: readonly KeepLine[],
  { key, numLevels }: KeepListDirectory,
): string {
  const suffix = more.length === 0 ? "" : ` (and ${more.length} more)`;
  if (first !== undefined && isMarkdownFence(first.text))
    return `line ${first.line} is ${MARKDOWN_FENCE.what}${suffix}: ${MARKDOWN_FENCE.remedy}`;
  const message =
    first === undefined
      ? ""
      : `line ${first.line}, ${quoted(first.text)}, is not a valid path under ${key}${suffix}`;
  return `${message}: write ${describeLineFormat(numLevels)}, or comment out the line with #`;
}

function truncatedLineMessage(unended: KeepLine | null, truncated: VPath): string {
  const line = unended === null ? "the last line" : `line ${unended.line}, ${quoted(unended.text)},`;
  return `${line} does not end with a newline, and may be a truncated form of ${truncated}: add a newline if the name is complete`;
}

const QUOTE_LENGTH_MAX = 60; // in characters

function quoted(text: string): string {
  const truncated = text.slice(0, QUOTE_LENGTH_MAX);
  return JSON.stringify(truncated) + (truncated === text ? "" : "...");
}
