/**
 * Client-side helpers for a server's JSON status pages: building their URLs and parsing the responses. Pages are
 * untrusted, so every field is type-checked before use.
 */
import { BASES_MAX } from "../../reconciliation/catalog.ts";
import {
  type MachineId,
  parseImageId,
  parseMachineId,
  parseVPath,
  type VPath,
} from "../../core/model/ids.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import { utf8Decode, utf8Encode } from "../../core/base/text.ts";
import { LISTING_BYTES_MAX } from "../../core/wire/limits.ts";
import {
  asArray,
  asObject,
  entriesOf,
  type Fallible,
  isJsonObject,
  type JsonPage,
  listOf,
  number,
  object,
  orNull,
  parsed,
  text,
  textOrNull,
  transform,
  where,
} from "./json-values.ts";

export { isJsonObject, type JsonPage };

/**
 * Maximum size in bytes of the status page that lists all base directories. It allows for 100,000 directories with
 * paths of 250 characters.
 */
export const BASES_PAGE_BYTES_MAX = BASES_MAX * 400;
/**
 * Maximum size in bytes of the status page that lists one base directory. A listing takes less than twice as many bytes
 * in JSON as in CBOR.
 */
export const LIST_PAGE_BYTES_MAX = 2 * LISTING_BYTES_MAX;
export const PAGE_TIMEOUT_MS = 2_000;

export function parseJsonPage(body: Uint8Array | null): JsonPage | null {
  const text = body === null ? null : utf8Decode(body);
  try {
    const value: unknown = text === null ? null : JSON.parse(text);
    return isJsonObject(value) ? value : null;
  } catch {
    return null;
  }
}

/**
 * Streams the fields of a page whose values are flat objects, stopping at the first value that is not. Parsing a large
 * untrusted page in one go would take many times its size in memory.
 */
export function* streamPageFields(body: Uint8Array): Generator<readonly [name: string, member: JsonPage]> {
  const text = utf8Decode(body) ?? "";
  const fieldPattern = new RegExp(FIELD_PATTERN, "y");
  for (let found = fieldPattern.exec(text); found !== null; found = fieldPattern.exec(text)) {
    const [field] = Object.entries(parseJsonPage(utf8Encode(`{${found[1]}}`)) ?? {});
    if (field === undefined || !isJsonObject(field[1])) return;
    yield [field[0], field[1]];
  }
}

/** Matches one `"path": {...}` field after `{` or a comma. Every repetition is bounded, so no input makes it slow. */
const FIELD_PATTERN = /\s{0,9}[{,]\s{0,9}("(?:[^"\\]|\\.){0,6144}"\s{0,9}:\s{0,9}\{[^{}]{0,999}\})/;

export const machineId = orNull(parsed(text, (id) => parseMachineId(id.toLowerCase())));
export const imageId = parsed(text, parseImageId);
export const time = parsed(text, parseRfc3339);

/** Names a peer after its address if its row has no name. */
export function withDefaultName<Row extends { readonly addr: string; readonly name: string | null }>(
  decode: Fallible<Row>,
): Fallible<Row & { readonly name: string }> {
  return transform(decode, (row) => ({ ...row, name: row.name ?? row.addr }));
}

/** Parses `/peers/` into the machine ID and the row of each peer that the server has seen. */
export const parsePeersPage = entriesOf(
  withDefaultName(object({ addr: text, name: textOrNull, hostname: textOrNull, lastHeard: textOrNull })),
);

/**
 * Parses `/cluster/configs/` into the machine ID and the configured directories of each peer. It omits a peer with an
 * empty list, which has not announced its configuration yet.
 */
export function parseClusterConfigsPage(page: JsonPage | null, peersMax?: number) {
  const configs = (row: unknown) => asArray(asObject(row)["configs"]);
  return entriesOf(
    where(configs, ({ length }) => length > 0),
    peersMax,
  )(page);
}

/** Returns the machine ID from a status page. Every release includes this field. */
export function machineIdFieldOf(page: JsonPage): MachineId | null {
  return machineId(page["machine_id"]);
}

/** Returns null unless `page` is an object in which this field is a string. */
export function stringFieldOf(page: unknown, name: string): string | null {
  return textOrNull(asObject(page)[name]);
}

/** Returns the RFC 3339 timestamp of each entry in a list of signatures, or an empty string where it has none. */
export function signatureTimesOf(signatures: unknown): readonly string[] {
  return asArray(signatures).map((each) => stringFieldOf(each, "timestamp") ?? "");
}

/**
 * Returns true if a `/status/` page is from this implementation. Ciruela 0.6.12 has no `run` field (the incarnation
 * ID).
 */
export function isNonLegacyStatus(status: JsonPage): boolean {
  return stringFieldOf(status, "run") !== null;
}

/**
 * Characters that cannot appear in an HTTP path. Other paths are sent unescaped, because ciruela 0.6.12 does not decode
 * them.
 */
const UNSAFE_URL_CHARACTER = /[^!-~]|[#?]/u;

/** Returns the URL path of the page that lists the images in a base directory. */
export function listPagePath(base: VPath): string {
  return `/list-dir${encodeUrlPath(base)}`;
}

/** Returns the URL path of a path's version history. Older releases respond to it with 404. */
export function historyPagePath(path: VPath): string {
  return `${HISTORY_ROUTE}${encodeUrlPath(path).slice(1)}/`;
}
export const HISTORY_ROUTE = "/history/";

/** Returns the URL path of the records at or below a path. Older releases respond to it with 404. */
export function logPagePath(path: VPath): string {
  return `${LOG_ROUTE}${encodeUrlPath(path).slice(1)}/`;
}
export const LOG_ROUTE = "/log/";

export const INVENTORY_ROUTE = "/inventory/";
const liveImage = object({ path: parsed(text, parseVPath), image: imageId });
export const parseInventory = entriesOf(object({ paths: number, live: listOf(liveImage) }));

/**
 * Returns URLs that query the newest versions of `paths`, in as few batches as fit. Older releases respond with 404 or
 * 403.
 */
export function newestPagePaths(paths: readonly VPath[]): readonly string[] {
  const queries: string[] = [];
  for (const path of paths) {
    const parameter = `path=${encodeURIComponent(path).replaceAll("%2F", "/")}`;
    const last = queries.at(-1);
    if (last === undefined || last.length + parameter.length > QUERY_LENGTH_MAX) queries.push(parameter);
    else queries[queries.length - 1] = `${last}&${parameter}`;
  }
  return queries.map((query) => `${NEWEST_ROUTE}?${query}`);
}
export const NEWEST_ROUTE = "/newest/";
/**
 * Maximum length of a status page URL's query string. A server accepts only 8 KiB of request headers, which must also
 * hold the proof of the user's keys.
 */
const QUERY_LENGTH_MAX = 4_000;

/** Returns the valid virtual paths in the `path` query parameters of a request URL. */
export function parsePathParameters(target: string): readonly VPath[] {
  const parameters = target.slice(target.indexOf("?") + 1).split("&");
  return parameters.flatMap((parameter) =>
    parameter.startsWith("path=") ? (parseVPath(percentDecode(parameter.slice(5))) ?? []) : [],
  );
}

function encodeUrlPath(path: VPath): string {
  return UNSAFE_URL_CHARACTER.test(path) ? path.replace(/[^!-~]|[#?%]/gu, encodeURIComponent) : path;
}

/** Decodes percent-encoding (RFC 3986). Returns malformed input unchanged. */
export function percentDecode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** Returns the paths that the end of a URL may name. Clients percent-encode, but a name may also contain a literal `%`. */
export function pathsNamedBy(text: string): readonly VPath[] {
  const trimmed = text.replace(/\/$/, "");
  return [trimmed, percentDecode(trimmed)].flatMap((each) => parseVPath(each) ?? []);
}
