/** Status pages as a client reads them: objects of JSON, of which nothing is believed but what has the right type. */
import { BASES_MAX } from "./catalog/catalog.ts";
import { type MachineId, parseMachineId, parseVPath, type VPath } from "./ids.ts";
import { utf8Decode, utf8Encode } from "./text.ts";
import { LISTING_BYTES_MAX } from "./wire/limits.ts";

/** The page of all base directories: a hundred thousand, with paths of 250 characters. */
export const BASES_PAGE_BYTES_MAX = BASES_MAX * 400;
/** The page of one base directory: its listing as JSON takes less than twice the bytes. */
export const LIST_PAGE_BYTES_MAX = 2 * LISTING_BYTES_MAX;

export type Page = Readonly<Record<string, unknown>>;

export function pageOf(body: Uint8Array | null): Page | null {
  const text = body === null ? null : utf8Decode(body);
  try {
    const value: unknown = text === null ? null : JSON.parse(text);
    return isPage(value) ? value : null;
  } catch {
    return null;
  }
}

/**
 * Members of a page, of which each is an object of plain values, up to the first that is none. One after the other: at once,
 * a long page, which any server can make, would take many times its size.
 */
export function* membersOf(body: Uint8Array): Generator<readonly [name: string, member: Page]> {
  const text = utf8Decode(body) ?? "";
  const member = new RegExp(MEMBER, "y");
  for (let found = member.exec(text); found !== null; found = member.exec(text)) {
    const [one] = Object.entries(pageOf(utf8Encode(`{${found[1]}}`)) ?? {});
    if (one === undefined || !isPage(one[1])) return;
    yield [one[0], one[1]];
  }
}

/** Behind `{` or a comma: a name, which is a path, and an object. All parts have bounds, so that no text takes long. */
const MEMBER = /\s{0,9}[{,]\s{0,9}("(?:[^"\\]|\\.){0,6144}"\s{0,9}:\s{0,9}\{[^{}]{0,999}\})/;

export function isPage(value: unknown): value is Page {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** The machine id on a status page, which all releases have. */
export function machineIn(page: Page): MachineId | null {
  return parseMachineId((textIn(page, "machine_id") ?? "").toLowerCase());
}

export function textIn(page: Page, name: string): string | null {
  const value = page[name];
  return typeof value === "string" ? value : null;
}

/** Whether a page `/status/` is of our program: each start has a name there. One of 0.6.12 has a machine id and a version, too. */
export function isOfOurs(status: Page): boolean {
  return textIn(status, "run") !== null;
}

/** Of what a path of HTTP has no room for; the rest goes as it is, since 0.6.12 decodes nothing. */
const ODD = /[^!-~]|[#?]/u;

/** The page with the images of a base directory. */
export function listPagePath(base: VPath): string {
  return `/list-dir${written(base)}`;
}

/** The page with the versions of a path, which releases before it answer with 404. */
export function historyPagePath(path: VPath): string {
  return `${HISTORY}${written(path).slice(1)}/`;
}
export const HISTORY = "/history/";

/** Pages with the newest versions of these paths, each with as many as fit. Releases before it answer with 404, or with 403. */
export function newestPagePaths(paths: readonly VPath[]): readonly string[] {
  const queries: string[] = [];
  for (const path of paths) {
    const word = `path=${encodeURIComponent(path).replaceAll("%2F", "/")}`;
    const last = queries.at(-1);
    if (last === undefined || last.length + word.length > QUERY_LENGTH_MAX) queries.push(word);
    else queries[queries.length - 1] = `${last}&${word}`;
  }
  return queries.map((query) => `${NEWEST}?${query}`);
}
export const NEWEST = "/newest/";
/** A server takes 8 KiB of a request, and the proof of a user's keys needs some of that. */
const QUERY_LENGTH_MAX = 4_000;

/** The paths that the query of a target names. */
export function pathsAsked(target: string): readonly VPath[] {
  const words = target.slice(target.indexOf("?") + 1).split("&");
  return words.flatMap((word) =>
    word.startsWith("path=") ? (parseVPath(percentDecode(word.slice(5))) ?? []) : [],
  );
}

function written(path: VPath): string {
  return ODD.test(path) ? path.replace(/[^!-~]|[#?%]/gu, encodeURIComponent) : path;
}

/** RFC 3986; as it is when it is not well formed. */
export function percentDecode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
