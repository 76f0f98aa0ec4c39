/** Determines the newest version of a path, and how far it has propagated through the cluster. */
import type { ServerOverview, ActiveDownload, VersionInfo } from "./response-parser.ts";
import type { ServerInfo } from "./server-info.ts";

export type RolloutStatus = {
  readonly path: string;
  /**
   * The most recently signed image that some server serves, or is downloading without any `check` hook having rejected
   * it.
   */
  readonly image: string;
  readonly signed: number | null;
  readonly holders: readonly ServerInfo[];
  /** The servers that are downloading this version, with their progress from 0 to 1. */
  readonly fetching: readonly (readonly [server: ServerInfo, share: number])[];
  /** A finished download that is waiting for its `check` hook or for canary servers, if there is one. */
  readonly hold: ActiveDownload | null;
  /** The servers that host this base directory but have a different version of the path, or none. */
  readonly behind: readonly ServerInfo[];
  /** The servers that have not been polled for this path yet. */
  readonly unpolled: readonly ServerInfo[];
  /** The servers that run 0.6.12, which does not report its versions. */
  readonly unreported: readonly ServerInfo[];
  /**
   * Set if `check` hooks have rejected this version or a newer one: the rejected image and the servers that rejected
   * it.
   */
  readonly refusal: { readonly image: string; readonly servers: readonly ServerInfo[] } | null;
};

/**
 * Computes a path's rollout status. `listed` is its version in the path list, which is known before any server is
 * polled.
 */
export function rolloutStatusOf(
  servers: readonly ServerInfo[],
  path: string,
  listed: VersionInfo | null,
): RolloutStatus {
  const directory = path.split("/")[1] ?? "";
  const overviews = servers.flatMap(({ overview }) => overview ?? []);
  const newest = newestOf(overviews, path, listed);
  const image = newest?.image ?? "";
  const holders: ServerInfo[] = [];
  const fetching: (readonly [ServerInfo, number])[] = [];
  let hold: ActiveDownload | null = null;
  const behind: ServerInfo[] = [];
  const unpolled: ServerInfo[] = [];
  const unreported: ServerInfo[] = [];
  for (const server of servers) {
    const { overview, state } = server;
    const hostsDirectory =
      overview === null || overview.directories.length === 0 || overview.directories.includes(directory);
    if (!hostsDirectory) continue;
    const running = overview?.running.find((each) => each.path === path && each.image === image);
    if (running !== undefined && (running.waitsFor.length > 0 || running.isBeingChecked)) hold ??= running;
    if (image !== "" && overview?.paths.get(path)?.image === image) holders.push(server);
    else if (running !== undefined) fetching.push([server, running.progress]);
    // An unreachable server counts as having the version only if it reported so earlier.
    else if (state === "silent" || overview?.paths.has(path) === true) behind.push(server);
    else (overview?.run === "" ? unreported : unpolled).push(server);
  }
  const refusal = refusalOf(servers, path, newest);
  return {
    path,
    image,
    signed: newest?.signed ?? null,
    holders,
    fetching,
    hold,
    behind,
    unpolled,
    unreported,
    refusal,
  };
}

/**
 * Formats the server count. The total is omitted until all are polled, since it would imply that the rest are behind.
 */
export function formatRolloutCount({
  holders,
  fetching,
  behind,
  unpolled,
  unreported,
}: RolloutStatus): string {
  const known = holders.length + fetching.length + behind.length;
  if (unpolled.length > 0)
    return holders.length === 0
      ? "not polled yet"
      : `on ${holders.length}, ${unpolled.length} not polled yet`;
  const words = [
    known === 0 ? "" : `on ${holders.length} of ${known}`,
    unreported.length === 0 ? "" : `${unreported.length} unknown`,
  ];
  return words.filter((each) => each !== "").join(", ");
}

function newestOf(
  overviews: readonly ServerOverview[],
  path: string,
  listed: VersionInfo | null,
): VersionInfo | null {
  const served = newestVersion([listed, ...overviews.map(({ paths }) => paths.get(path))]);
  const refused = overviews.flatMap((overview) => overview.refused.get(path) ?? []);
  const incoming = overviews.flatMap(({ running, paths }) => {
    const download = running.find((each) => each.path === path);
    if (download === undefined || refused.some((each) => isRefusedBy(download, each))) return [];
    return [{ download, replaces: paths.get(path) }];
  });
  const newest = newestVersion([
    served,
    ...incoming.map(({ download }) => (download.signed === null ? null : download)),
  ]);
  // Older releases do not report the timestamp of a version that they are downloading. Assume that it is newer than the
  // version that the same server has committed.
  const undated = incoming.find(
    ({ download, replaces }) =>
      download.signed === null && (replaces === undefined || replaces?.image === newest?.image),
  );
  return undated?.download ?? newest;
}

/**
 * Returns true if a rejection applies to this version. The same image with a newer signature is a different version.
 */
function isRefusedBy({ image, signed }: VersionInfo, refused: VersionInfo): boolean {
  return image === refused.image && (signed ?? 0) <= (refused.signed ?? 0);
}

function refusalOf(
  servers: readonly ServerInfo[],
  path: string,
  newest: VersionInfo | null,
): RolloutStatus["refusal"] {
  const last = newestVersion(servers.map(({ overview }) => overview?.refused.get(path)));
  if (last === null || (last.signed ?? 0) < (newest?.signed ?? 0)) return null;
  const { image } = last;
  return { image, servers: servers.filter(({ overview }) => overview?.refused.get(path)?.image === image) };
}

/** Returns the newest version by the rule that servers use: by timestamp, then by image ID. */
function newestVersion(versions: readonly (VersionInfo | null | undefined)[]): VersionInfo | null {
  let last: VersionInfo | null = null;
  for (const each of versions) {
    if (each == null) continue;
    const later: number = last === null ? 1 : (each.signed ?? 0) - (last.signed ?? 0);
    if (later > 0 || (later === 0 && each.image > (last?.image ?? ""))) last = each;
  }
  return last;
}
