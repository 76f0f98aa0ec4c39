/**
 * Filters status pages for users of a closed cluster, so that they see only the directories that they may read. For
 * example, `/status/?only=site&only=blog` is restricted to those two directories.
 *
 * The filters are allowlists. A page without a filter here, and any field that a filter does not name, is available
 * only to servers and to holders of a page token.
 */
import { DIAGNOSTICS_ROUTE } from "../../../boundary/status/diagnostics-page.ts";
import { directoryOfProblem, isOfKind, type ProblemKind } from "../../../boundary/status/problem-catalog.ts";
import { keyOf, type VPath } from "../../../core/model/ids.ts";
import {
  INVENTORY_ROUTE,
  isJsonObject,
  NEWEST_ROUTE,
  type JsonPage,
  percentDecode,
} from "../../../boundary/status/status-page-parser.ts";
import { asArray } from "../../../boundary/status/json-values.ts";

type DirectoryPredicate = (key: string) => boolean;
type PageFilter = (value: unknown, isVisible: DirectoryPredicate) => unknown;

const isPathVisible = (isVisible: DirectoryPredicate, path: unknown): boolean =>
  typeof path === "string" && isVisible(keyOf(path as VPath));

const keepAll: PageFilter = (value) => value;
const byKey: PageFilter = (value, isVisible) => pick(value, isVisible);
const byPath: PageFilter = (value, isVisible) => pick(value, (path) => isPathVisible(isVisible, path));
const keys: PageFilter = (value, isVisible) => asArray(value).filter((key) => isVisible(String(key)));
/** Filters a list whose rows are paths, pairs of path and image, or objects with a `path` field. */
const rows: PageFilter = (value, isVisible) =>
  asArray(value).filter((row) =>
    isPathVisible(isVisible, Array.isArray(row) ? row[0] : isJsonObject(row) ? row["path"] : row),
  );
/** The problems that every user may see because they affect all directories and name none. */
const SHARED_KINDS: readonly ProblemKind[] = [
  "applied configuration",
  "network",
  "refused connections",
  "key of ADDRESS",
  "connections of ADDRESS",
];
const problems: PageFilter = (value, isVisible) =>
  asArray(value).filter((row) => {
    const about = isJsonObject(row) ? String(row["about"]) : "";
    const key = directoryOfProblem(about);
    return key === null ? isOfKind(about, SHARED_KINDS) : isVisible(key);
  });

/** The fields of a status page that clients need, and that are therefore shown to every user. */
const SERVER_FIELDS = {
  ...unchanged("machine_id", "hostname", "run", "state", "features", "zone", "peers"),
  problems,
};
const overview = objectFilter({
  ...SERVER_FIELDS,
  ...unchanged("version", "last_change"),
  directories: keys,
  running: rows,
  paths: byPath,
  refused: byPath,
});
const relayed = objectFilter({ ...unchanged("address", "name", "state", "heard"), page: overview });
const diagnostics = objectFilter({
  ...unchanged(
    "hostname",
    "machine_id",
    "version",
    "hasher",
    "mode",
    "fingerprint",
    "now",
    "generation",
    "peers",
  ),
  directories: byKey,
});
const changes = objectFilter({ ...unchanged("last", "later"), changes: rows });

/** Filters for the pages that mention only this server's directories. */
const LOCAL_PAGES: ReadonlyMap<string, PageFilter> = new Map([
  [
    "/status/",
    objectFilter({
      ...SERVER_FIELDS,
      after_pending: rows,
      free_bytes: byKey,
      datagrams_refused: objectFilter(unchanged("from")),
    }),
  ],
  ["/downloading/", byPath],
  ["/base-dirs/", byPath],
  [NEWEST_ROUTE, byPath],
  ["/configs/", byKey],
  [INVENTORY_ROUTE, byKey],
  ["/deleted/", rows],
  ["/watching/", rows],
  ["/overview/", overview],
  [DIAGNOSTICS_ROUTE, diagnostics],
]);

/** Filters for the pages that may also mention directories of other servers. */
const CLUSTER_PAGES: ReadonlyMap<string, PageFilter> = new Map<string, PageFilter>([
  ["/watched/", byPath],
  ["/cluster/downloading/", eachServer(byPath)],
  ["/cluster/complete/", eachServer(rows)],
  ["/cluster/deleted/", eachServer(rows)],
  ["/cluster/watching/", eachServer(rows)],
  ["/cluster/dirs/", byPath],
  ["/cluster/configs/", eachServer(objectFilter({ configs: rows }))],
  ["/paths/", (page, isVisible) => pick(page, (name) => name === "later" || isPathVisible(isVisible, name))],
  ["/changes/", changes],
  [
    "/servers/",
    objectFilter({
      ...unchanged("now", "again_ms", "epoch", "number", "heard"),
      servers: (value, isVisible) => asArray(value).map((each) => relayed(each, isVisible)),
      self: overview,
    }),
  ],
]);

function unchanged(...names: readonly string[]): Readonly<Record<string, PageFilter>> {
  return Object.fromEntries(names.map((name) => [name, keepAll]));
}

function objectFilter(filters: Readonly<Record<string, PageFilter>>): PageFilter {
  return (page, isVisible) => {
    if (!isJsonObject(page)) return null;
    const present = Object.entries(filters).filter(([name]) => page[name] !== undefined);
    return Object.fromEntries(present.map(([name, filter]) => [name, filter(page[name], isVisible)]));
  };
}

function eachServer(filter: PageFilter): PageFilter {
  return (page, isVisible) =>
    Object.fromEntries(entriesOf(page).map(([machine, value]) => [machine, filter(value, isVisible)]));
}

function pick(page: unknown, isWanted: (name: string) => boolean): JsonPage {
  return Object.fromEntries(entriesOf(page).filter(([name]) => isWanted(name)));
}

function entriesOf(value: unknown): readonly (readonly [string, unknown])[] {
  return isJsonObject(value) ? Object.entries(value) : [];
}

const ONLY_PARAM = "only=";
/**
 * The parameter that carries the user's own query string. It is encoded, so that the user cannot inject further
 * directories.
 */
const USER_QUERY_PARAM = "asked=";

function splitTarget(target: string): readonly [path: string, query: string] {
  const at = target.indexOf("?");
  return at < 0 ? [target, ""] : [target.slice(0, at), target.slice(at + 1)];
}

export function showsOtherServers(target: string): boolean {
  return CLUSTER_PAGES.has(splitTarget(target)[0]);
}

/**
 * Returns the request target that restricts a page to the given directories, or null if the page cannot be filtered.
 */
export function restrictTarget(target: string, visibleKeys: readonly string[]): string | null {
  const [path, query] = splitTarget(target);
  if (
    visibleKeys.length === 0 ||
    query.startsWith(ONLY_PARAM) ||
    !(LOCAL_PAGES.has(path) || CLUSTER_PAGES.has(path))
  )
    return null;
  const params = visibleKeys.map((key) => ONLY_PARAM + encodeURIComponent(key));
  return `${path}?${[...params, ...(query === "" ? [] : [USER_QUERY_PARAM + encodeURIComponent(query)])].join("&")}`;
}

/** Renders the page for any request target. If the target is restricted, renders the full page and then filters it. */
export function renderFilteredPage(target: string, pageOf: (target: string) => unknown): unknown {
  const [path, query] = splitTarget(target);
  if (!query.startsWith(ONLY_PARAM)) return pageOf(target);
  const params = query.split("&");
  const valuesOf = (name: string): readonly string[] =>
    params.filter((param) => param.startsWith(name)).map((param) => percentDecode(param.slice(name.length)));
  const filter = LOCAL_PAGES.get(path) ?? CLUSTER_PAGES.get(path);
  const page = filter === undefined ? null : pageOf([path, ...valuesOf(USER_QUERY_PARAM)].join("?"));
  const visibleKeys = new Set(valuesOf(ONLY_PARAM));
  return filter === undefined || page === null ? null : filter(page, (key) => visibleKeys.has(key));
}
