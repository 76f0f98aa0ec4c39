/**
 * The HTTP protocol for relayed status pages, shared by clients and servers.
 *
 *   client -> relay    /relay/?to=ADDRESS&machine=ID&page=PAGE&page=PAGE
 *   relay  -> target   PAGE                            in plaintext, without credentials, if the client used plain HTTP
 *                      /as-user/?key=HEX&page=PAGE     over TLS, with the cluster key, if the client used TLS
 *
 * The relay never decides what a user may see. The target applies its own rules to the keys that the user has proved to the relay.
 * Only the pages in `isRelayable` can be requested. Neither route is among them, so requests cannot be chained.
 */
import {
  type Address,
  type MachineId,
  parseMachineId,
  parseVPath,
  type UnixMs,
  type VPath,
} from "../../core/model/ids.ts";
import { DIAGNOSTICS_ROUTE } from "./diagnostics-page.ts";
import { at, number, object, oneOf, optional, parsed, text, transform } from "./json-values.ts";
import { HISTORY_ROUTE, isJsonObject, type JsonPage, percentDecode } from "./status-page-parser.ts";
import type { PublicKey } from "../../signatures/public-key.ts";

/** Response header that carries the responder's machine ID. Every server that sends it also supports relaying. */
export const MACHINE_HEADER = "ciruela-machine";

const RELAY_ROUTE = "/relay/?";
const AS_USER_ROUTE = "/as-user/?";
/**
 * URL path of the status page on which a server reports the image that it would confirm (for `--confirm`) at a virtual
 * path.
 */
export const CONFIRMATION_ROUTE = "/confirmation/";

const PAGES_PER_REQUEST_MAX = 16;
/**
 * Maximum length of a relay URL's query string. A server accepts only 8 KiB of request headers, which must also hold
 * the proof of the user's keys.
 */
const QUERY_LENGTH_MAX = 4_000;
/**
 * How long a relay waits for the target, on first and on repeated attempts. Both are below the client's extended
 * timeout.
 */
const RELAY_TIMEOUT_MS = 1_500;
const RELAY_RETRY_TIMEOUT_MS = 2_500;

const RELAYABLE_PAGES = [
  "/status/",
  "/peers/",
  "/configs/",
  "/cluster/configs/",
  "/downloading/",
  "/base-dirs/",
  DIAGNOSTICS_ROUTE,
];
const RELAYABLE_PREFIXES = ["/list-dir/", HISTORY_ROUTE, CONFIRMATION_ROUTE];

/**
 * The server whose pages the relay should fetch. The relay connects to `address` if that is in its peer list, and
 * otherwise finds the server by its machine ID.
 */
export type RelayTarget = { readonly address: Address | null; readonly machine: MachineId | null };

export type RelayRequest = RelayTarget & {
  readonly pages: readonly string[];
  /** True if an earlier attempt failed, which makes the relay use a longer timeout. */
  readonly isRetry: boolean;
};

/** Metadata of an HTTP response. `status` is the HTTP status code, and is absent if no response arrived. */
export type ResponseInfo = {
  readonly status?: number;
  /** The responder's machine ID, from `MACHINE_HEADER`. Older servers do not send it. */
  readonly machine?: MachineId;
  readonly timedOut?: true;
};

/** The outcome of a request for one page, direct or relayed. `page` is null unless the status is 200. */
export type PageResponse = ResponseInfo & { readonly page: JsonPage | null; readonly date?: UnixMs };

function isRelayable(page: string): boolean {
  if (RELAYABLE_PAGES.includes(page) || /^\/inventory\/\?image=(?:[0-9a-f]|&image=)*$/.test(page))
    return true;
  const prefix = RELAYABLE_PREFIXES.find((each) => page.startsWith(each));
  if (prefix === undefined || /[^!-~]|[#?]/.test(page)) return false;
  const path = page.slice(prefix.length - 1).replace(/\/$/, "");
  return parseVPath(path) !== null || parseVPath(percentDecode(path)) !== null;
}

export function confirmationPagePath(path: VPath): string {
  return `${CONFIRMATION_ROUTE}${encodeValue(path).slice(1)}/`;
}

/** Returns the longest prefix of `pages` that fits into one relay request. The result always has at least one page. */
export function firstBatch(pages: readonly string[]): readonly string[] {
  let length = 0;
  return pages.slice(0, PAGES_PER_REQUEST_MAX).filter((page, at) => {
    length += `&page=${encodeValue(page)}`.length;
    return at === 0 || length <= QUERY_LENGTH_MAX;
  });
}

export function printRelayRequest({ address, machine, pages, isRetry }: RelayRequest): string {
  const parameters = [
    ...(address === null ? [] : [`to=${encodeValue(address)}`]),
    ...(machine === null ? [] : [`machine=${machine}`]),
    ...(isRetry ? ["retry=1"] : []),
    ...pages.map((page) => `page=${encodeValue(page)}`),
  ];
  return RELAY_ROUTE + parameters.join("&");
}

export function isRelayRequest(url: string): boolean {
  return url.startsWith(RELAY_ROUTE);
}

/**
 * Parses a relay URL. Returns null if it names no page, more than `PAGES_PER_REQUEST_MAX` pages, or a page that may not
 * be relayed.
 */
export function parseRelayRequest(url: string): RelayRequest | null {
  const pages = isRelayRequest(url) ? valuesOf(url, "page") : [];
  if (pages.length === 0 || pages.length > PAGES_PER_REQUEST_MAX || !pages.every(isRelayable)) return null;
  return {
    address: (valuesOf(url, "to")[0] as Address | undefined) ?? null,
    machine: parseMachineId(valuesOf(url, "machine")[0] ?? ""),
    pages,
    isRetry: valuesOf(url, "retry").length > 0,
  };
}

export function relayTimeoutMs({ isRetry }: RelayRequest): number {
  return isRetry ? RELAY_RETRY_TIMEOUT_MS : RELAY_TIMEOUT_MS;
}

/**
 * A request for a status page that a server makes on behalf of a user. `keys` are the SSH keys that the user has
 * authenticated with.
 */
export type DelegatedRequest = { readonly keys: readonly PublicKey[]; readonly page: string };

export function printDelegatedRequest({ keys, page }: DelegatedRequest): string {
  return AS_USER_ROUTE + [...keys.map((key) => `key=${key}`), `page=${encodeValue(page)}`].join("&");
}

export function parseDelegatedRequest(url: string): DelegatedRequest | null {
  const [page] = url.startsWith(AS_USER_ROUTE) ? valuesOf(url, "page") : [];
  if (page === undefined || !isRelayable(page)) return null;
  const keys = valuesOf(url, "key").filter((key) => /^[0-9a-f]{64}$/.test(key));
  return { keys: keys as PublicKey[], page };
}

/** Builds the body of the relay's response, with one entry for each requested page, in order. */
export function printRelayResponse(responses: readonly PageResponse[]): JsonPage {
  return {
    responses: responses.map(({ status, machine, date, timedOut, page }) => ({
      status: status ?? null,
      machine_id: machine ?? null,
      date: date ?? null,
      timed_out: timedOut === true,
      page,
    })),
  };
}

const parseRelayedPage = object({
  page: (page) => (isJsonObject(page) ? page : null),
  status: optional(number),
  date: optional(transform(number, (date) => date as UnixMs)),
  machine: at("machine_id", optional(parsed(text, parseMachineId))),
  timedOut: optional(oneOf([true])),
});

/** Parses the body of a relay's response. Returns null unless it has exactly `count` entries. */
export function parseRelayResponse(body: JsonPage | null, count: number): readonly PageResponse[] | null {
  const entries: unknown = body?.["responses"];
  if (!Array.isArray(entries) || entries.length !== count || !entries.every(isJsonObject)) return null;
  return entries.map(parseRelayedPage);
}

function encodeValue(text: string): string {
  return encodeURIComponent(text).replaceAll("%2F", "/");
}

function valuesOf(url: string, name: string): readonly string[] {
  return url
    .slice(url.indexOf("?") + 1)
    .split("&")
    .filter((parameter) => parameter.startsWith(`${name}=`))
    .map((parameter) => percentDecode(parameter.slice(name.length + 1)));
}
