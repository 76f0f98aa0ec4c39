/** Which version of a path is the newest, and how far it has come. */
import type { Overview, Running, Version } from "./answers.ts";
import type { Server } from "./server.ts";

export type Spread = {
  readonly path: string;
  /** The version with the last signature that a server shows, or that a server fetches and no check has refused. */
  readonly image: string;
  readonly signed: number | null;
  readonly holders: readonly Server[];
  /** Servers that fetch it, and how much of it they have. */
  readonly fetching: readonly (readonly [server: Server, share: number])[];
  /** Why a server that has all of it does not show it. */
  readonly hold: Running | null;
  /** Servers of the directory with another version or none. */
  readonly lacking: readonly Server[];
  /** Servers that have not been asked for this path yet. */
  readonly unasked: readonly Server[];
  /** Servers of 0.6.12, which do not tell their versions. */
  readonly untold: readonly Server[];
  /** This version or a newer one, and the servers whose check has refused it. */
  readonly refusal: { readonly image: string; readonly servers: readonly Server[] } | null;
};

/** @param listed  the version in the list of paths, which is known before any server was asked for this path */
export function spreadOf(servers: readonly Server[], path: string, listed: Version | null): Spread {
  const directory = path.split("/")[1] ?? "";
  const overviews = servers.flatMap(({ overview }) => overview ?? []);
  const newest = newestOf(overviews, path, listed);
  const image = newest?.image ?? "";
  const holders: Server[] = [];
  const fetching: (readonly [Server, number])[] = [];
  let hold: Running | null = null;
  const lacking: Server[] = [];
  const unasked: Server[] = [];
  const untold: Server[] = [];
  for (const server of servers) {
    const { overview, state } = server;
    const isConcerned =
      overview === null || overview.directories.length === 0 || overview.directories.includes(directory);
    if (!isConcerned) continue;
    const running = overview?.running.find((each) => each.path === path && each.image === image);
    if (running !== undefined && (running.waitsFor.length > 0 || running.isChecked)) hold ??= running;
    if (image !== "" && overview?.paths.get(path)?.image === image) holders.push(server);
    else if (running !== undefined) fetching.push([server, running.share]);
    // A silent server has it only if it has said so.
    else if (state === "silent" || overview?.paths.has(path) === true) lacking.push(server);
    else (overview?.run === "" ? untold : unasked).push(server);
  }
  const refusal = refusalOf(servers, path, newest);
  return {
    path,
    image,
    signed: newest?.signed ?? null,
    holders,
    fetching,
    hold,
    lacking,
    unasked,
    untold,
    refusal,
  };
}

/** While some servers were not asked, a count of all would say that they lack it. */
export function spreadWords({ holders, fetching, lacking, unasked, untold }: Spread): string {
  const known = holders.length + fetching.length + lacking.length;
  if (unasked.length > 0)
    return holders.length === 0 ? "not polled yet" : `on ${holders.length}, ${unasked.length} not polled yet`;
  const words = [
    known === 0 ? "" : `on ${holders.length} of ${known}`,
    untold.length === 0 ? "" : `${untold.length} unknown`,
  ];
  return words.filter((each) => each !== "").join(", ");
}

function newestOf(overviews: readonly Overview[], path: string, listed: Version | null): Version | null {
  const shown = lastSigned([listed, ...overviews.map(({ paths }) => paths.get(path))]);
  const refused = overviews.flatMap((overview) => overview.refused.get(path) ?? []);
  const coming = overviews.flatMap(({ running, paths }) => {
    const download = running.find((each) => each.path === path);
    if (download === undefined || refused.some((each) => isRefusedBy(download, each))) return [];
    return [{ download, replaces: paths.get(path) }];
  });
  const newest = lastSigned([
    shown,
    ...coming.map(({ download }) => (download.signed === null ? null : download)),
  ]);
  // Earlier releases tell no time of a download: it is newer than the version that its own server shows.
  const undated = coming.find(
    ({ download, replaces }) =>
      download.signed === null && (replaces === undefined || replaces?.image === newest?.image),
  );
  return undated?.download ?? newest;
}

/** With a newer signature an image is another version. */
function isRefusedBy({ image, signed }: Version, refused: Version): boolean {
  return image === refused.image && (signed ?? 0) <= (refused.signed ?? 0);
}

function refusalOf(servers: readonly Server[], path: string, newest: Version | null): Spread["refusal"] {
  const last = lastSigned(servers.map(({ overview }) => overview?.refused.get(path)));
  if (last === null || (last.signed ?? 0) < (newest?.signed ?? 0)) return null;
  const { image } = last;
  return { image, servers: servers.filter(({ overview }) => overview?.refused.get(path)?.image === image) };
}

/** As servers decide it: by the time, then by the image id. */
function lastSigned(versions: readonly (Version | null | undefined)[]): Version | null {
  let last: Version | null = null;
  for (const each of versions) {
    if (each == null) continue;
    const later: number = last === null ? 1 : (each.signed ?? 0) - (last.signed ?? 0);
    if (later > 0 || (later === 0 && each.image > (last?.image ?? ""))) last = each;
  }
  return last;
}
