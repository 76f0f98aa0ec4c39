/**
 * Filters status pages for users of a closed cluster, so that they see only the directories that they may read. For
 * example, `/status/?only=site&only=blog` is restricted to those two directories.
 *
 * The filters are allowlists. A page without a filter here, and any field that a filter does not name, is available
 * only to servers and to holders of a page token.
 */
import { directoryOfProblem } from "../about.ts";
import { keyOf, type VPath } from "../ids.ts";
import { isPage, NEWEST, type Page, percentDecode } from "../page.ts";

type IsShown = (key: string) => boolean;
type Narrow = (value: unknown, isShown: IsShown) => unknown;

const ofPath = (isShown: IsShown, path: unknown): boolean =>
  typeof path === "string" && isShown(keyOf(path as VPath));

const whole: Narrow = (value) => value;
const byKey: Narrow = (value, isShown) => pick(value, isShown);
const byPath: Narrow = (value, isShown) => pick(value, (path) => ofPath(isShown, path));
const keys: Narrow = (value, isShown) => listOf(value).filter((key) => isShown(String(key)));
/** Filters a list whose rows are paths, pairs of path and image, or objects with a `path` field. */
const rows: Narrow = (value, isShown) =>
  listOf(value).filter((row) =>
    ofPath(isShown, Array.isArray(row) ? row[0] : isPage(row) ? row["path"] : row),
  );
/** Connectivity problems, which every user may see because they affect all directories and name none. */
const OF_THE_WAY = /^(?:network$|key of |connections of )/;
const problems: Narrow = (value, isShown) =>
  listOf(value).filter((row) => {
    const about = isPage(row) ? String(row["about"]) : "";
    const key = directoryOfProblem(about);
    return key === null ? OF_THE_WAY.test(about) : isShown(key);
  });

/** The status fields that clients need. */
const OF_SERVER = {
  ...unchanged("machine_id", "hostname", "run", "state", "features", "zone", "peers"),
  problems,
};
const overview = members({
  ...OF_SERVER,
  ...unchanged("version", "last_change"),
  directories: keys,
  running: rows,
  paths: byPath,
  refused: byPath,
});
const relayed = members({ ...unchanged("address", "name", "state", "heard"), page: overview });
const changes = members({ ...unchanged("last", "later"), changes: rows });

/** Filters for the pages that mention only this server's directories. */
const OF_HERE: ReadonlyMap<string, Narrow> = new Map([
  ["/status/", members({ ...OF_SERVER, after_pending: rows })],
  ["/downloading/", byPath],
  ["/base-dirs/", byPath],
  [NEWEST, byPath],
  ["/configs/", byKey],
  ["/deleted/", rows],
  ["/watching/", rows],
  ["/overview/", overview],
]);

/** Filters for the pages that may also mention directories of other servers. */
const OF_CLUSTER: ReadonlyMap<string, Narrow> = new Map<string, Narrow>([
  ["/watched/", byPath],
  ["/cluster/downloading/", eachServer(byPath)],
  ["/cluster/complete/", eachServer(rows)],
  ["/cluster/deleted/", eachServer(rows)],
  ["/cluster/watching/", eachServer(rows)],
  ["/cluster/dirs/", byPath],
  ["/cluster/configs/", eachServer(members({ configs: rows }))],
  ["/paths/", (page, isShown) => pick(page, (name) => name === "later" || ofPath(isShown, name))],
  ["/changes/", changes],
  [
    "/servers/",
    members({
      ...unchanged("now", "again_ms", "epoch", "number", "heard"),
      servers: (value, isShown) => listOf(value).map((each) => relayed(each, isShown)),
      self: overview,
    }),
  ],
]);

function unchanged(...names: readonly string[]): Readonly<Record<string, Narrow>> {
  return Object.fromEntries(names.map((name) => [name, whole]));
}

function members(known: Readonly<Record<string, Narrow>>): Narrow {
  return (page, isShown) => {
    if (!isPage(page)) return null;
    const there = Object.entries(known).filter(([name]) => page[name] !== undefined);
    return Object.fromEntries(there.map(([name, narrow]) => [name, narrow(page[name], isShown)]));
  };
}

function eachServer(narrow: Narrow): Narrow {
  return (page, isShown) =>
    Object.fromEntries(entriesOf(page).map(([machine, value]) => [machine, narrow(value, isShown)]));
}

function pick(page: unknown, isWanted: (name: string) => boolean): Page {
  return Object.fromEntries(entriesOf(page).filter(([name]) => isWanted(name)));
}

function entriesOf(value: unknown): readonly (readonly [string, unknown])[] {
  return isPage(value) ? Object.entries(value) : [];
}

function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

const ONLY = "only=";
/**
 * The parameter that carries the user's own query string. It is encoded, so that the user cannot inject further
 * directories.
 */
const ASKED = "asked=";

function partsOf(target: string): readonly [path: string, query: string] {
  const at = target.indexOf("?");
  return at < 0 ? [target, ""] : [target.slice(0, at), target.slice(at + 1)];
}

export function showsOtherServers(target: string): boolean {
  return OF_CLUSTER.has(partsOf(target)[0]);
}

/**
 * Returns the request target that restricts a page to the given directories, or null if the page cannot be filtered.
 */
export function narrowedTarget(target: string, shown: readonly string[]): string | null {
  const [path, query] = partsOf(target);
  if (shown.length === 0 || query.startsWith(ONLY) || !(OF_HERE.has(path) || OF_CLUSTER.has(path)))
    return null;
  const words = shown.map((key) => ONLY + encodeURIComponent(key));
  return `${path}?${[...words, ...(query === "" ? [] : [ASKED + encodeURIComponent(query)])].join("&")}`;
}

/** Renders the page for any request target. If the target is restricted, renders the full page and then filters it. */
export function narrowedPage(target: string, pageOf: (target: string) => unknown): unknown {
  const [path, query] = partsOf(target);
  if (!query.startsWith(ONLY)) return pageOf(target);
  const words = query.split("&");
  const valuesOf = (name: string): readonly string[] =>
    words.filter((word) => word.startsWith(name)).map((word) => percentDecode(word.slice(name.length)));
  const narrow = OF_HERE.get(path) ?? OF_CLUSTER.get(path);
  const page = narrow === undefined ? null : pageOf([path, ...valuesOf(ASKED)].join("?"));
  const shown = new Set(valuesOf(ONLY));
  return narrow === undefined || page === null ? null : narrow(page, (key) => shown.has(key));
}
