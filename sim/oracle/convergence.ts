/**
 * Checks convergence: every server must hold the winning version of each path, as computed from the upload ledger.
 *
 * A path is exempt if faults have made its winning version unobtainable.
 */
import { hasAlikeNames, hasTextNames } from "../disk/content.ts";
import { SECOND } from "../world/timeline.ts";
import {
  isLess,
  keyOf,
  type Ledger,
  levelOf,
  printIds,
  sameVersion,
  type Signed,
  type Upload,
} from "./ledger.ts";
import type { Database } from "./database.ts";
import { isRefused } from "./hooks.ts";
import type { Retention } from "./retention.ts";
import type { Site, Trees } from "./trees.ts";

export type Convergence = {
  /** Describes the first server that is missing a required version, or is null if the cluster has converged. */
  readonly missing: string | null;
  /** All paths that are exempt from the check because their winning version is unobtainable. */
  readonly exemptions: readonly Excuse[];
  /**
   * True if some winning version is unobtainable, whether or not it is required. Servers advertise it until they abort
   * its download.
   */
  readonly isOffered: boolean;
};

/** The reason why no server can obtain the winning version of a path. */
export type Excuse = {
  readonly path: string;
  readonly why:
    | "never_whole" // the client exited before any server had the complete image
    | "copies_lost" // faults destroyed every copy, and the client has exited
    | "below_floor" // a newer version raised the server's floor and was then lost
    | "outside"; // only Byzantine or permanently broken servers may have the image
};

/** The state of the cluster at the time of a convergence check. */
export type Circumstances = {
  readonly servers: readonly Site[];
  /** Returns true if the client of an upload has exited, and so can no longer supply its blocks. */
  readonly hasClientExited: (upload: number) => boolean;
  /** Returns true if the server rejected the upload, so its client no longer offers the image to that server. */
  readonly hasRefused?: (host: string, upload: number) => boolean;
  /**
   * True once servers have had time to abort the downloads of unobtainable versions. The next-newest version must then
   * be everywhere.
   */
  readonly abandoned: boolean;
  /** True if some server is Byzantine or permanently broken, so a version that only it held may be unobtainable. */
  readonly hasExcludedServers: boolean;
  /** True if the cluster includes a 0.6.12 server, so images with non-UTF-8 file names are not replicated. */
  readonly textOnly?: boolean;
  /**
   * Returns true if the server excludes an image: its files changed during the check hook, or its canary release failed
   * as a first version.
   */
  readonly keepsOut?: (host: string, path: string, image: string) => boolean;
  /** Current time in virtual microseconds. */
  readonly time: number;
};

export function judgeConvergence(
  ledger: Ledger,
  trees: Trees,
  retention: Retention,
  database: Pick<Database, "floorAt" | "isPromised">,
  {
    servers: sites,
    hasClientExited: gone,
    hasRefused = () => false,
    abandoned,
    hasExcludedServers: alone,
    time,
    textOnly = false,
    keepsOut,
  }: Circumstances,
): Convergence {
  const excused: Excuse[] = [];
  let missing: string | null = null;
  let isOffered = false;
  const paths = [...new Set([...ledger.uploads.values()].map((upload) => upload.path))];
  for (const path of paths) {
    const here = ledger.uploadsAt(path).filter(({ content }) => !textOnly || hasTextNames(content));
    const wanted = here.filter(({ content }) => !sites.some((site) => isRefused(site, content)));
    if (wanted.length === here.length) judgeAt(path, here, sites);
    else {
      // Servers with a check hook must hold the newest version that the hook accepts, and other servers the newest
      // version overall.
      const [checked, others] = [true, false].map((has) =>
        sites.filter(({ hooks }) => (hooks !== null && hooks.check !== null) === has),
      );
      judgeAt(path, wanted, checked ?? []);
      judgeAt(path, here, others ?? []);
    }
  }
  return { missing, exemptions: excused, isOffered };

  /** Checks one path. `group` lists the servers that must agree on it. */
  function judgeAt(path: string, here: readonly Upload[], group: readonly Site[]): void {
    if (group.length === 0) return;
    const isHeld = (id: number): boolean =>
      sites.some(({ host, key, levels }) => {
        const { ids, isCorrupted: spoilt } = trees.shownAt(host, path);
        return (
          ids.includes(id) &&
          !spoilt &&
          trees.isReadable(host) &&
          key === keyOf(path) &&
          levels === levelOf(path)
        );
      });
    // The client is running but cannot help: some servers rejected its upload, and the others do not know that their
    // copy is damaged.
    const isShutOut = (id: number): boolean =>
      sites.some(({ host }) => hasRefused(host, id)) &&
      sites.some(({ host }) => trees.shownAt(host, path).ids.includes(id)) &&
      sites.every(({ host }) => hasRefused(host, id) || trees.shownAt(host, path).ids.includes(id));
    // A version is lost if its client cannot supply it and no server holds an intact copy. This includes older versions
    // whose copies were replaced by a winner that was then lost.
    const lost = (id: number): boolean =>
      (gone(id) || isShutOut(id)) && (!trees.isSafe(id) || alone || abandoned) && !isHeld(id);
    // An upload is required only if one of the checked servers has accepted it.
    const isKnown = (id: number): boolean =>
      sites.some(({ host }) => ledger.accepted.get(id)?.has(host) === true);
    // A server whose images were restored from a backup does not offer a version that it had already replaced with a
    // newer one.
    const isOvertaken = (id: number): boolean => {
      const holders = sites.filter(({ host }) => trees.shownAt(host, path).ids.includes(id));
      const version = ledger.signed.get(id) ?? null;
      return holders.length > 0 && holders.every((site) => isBelowFloor(site, path, version));
    };
    const ids = here
      .map(({ id }) => id)
      .filter((id) => isKnown(id) && !(abandoned && (lost(id) || isOvertaken(id))));
    if (ids.length === 0) return;
    const winner = ledger.versionOf(ids);
    const winning = ids.filter((id) => sameVersion(ledger.signed.get(id) ?? null, winner));
    isOffered ||= winning.every(lost);
    // An image that a server has legitimately removed is not required on any server, whether or not it is lost.
    const wanted = isWanted(path, winner, winning.some(isHeld));
    if (winning.every(lost) && wanted) {
      const isWhole = winning.some((id) => trees.wasEverComplete(id));
      const isSafe = winning.some((id) => trees.isSafe(id));
      const why = isSafe ? "outside" : isWhole ? "copies_lost" : "never_whole";
      excused.push({ path, why });
      return;
    }
    // Require the winning version only on servers that are configured for this path and that trust its signing key.
    const keys = here.filter(({ id }) => winning.includes(id)).map(({ key }) => key);
    const holders = group.filter(
      (site) =>
        site.key === keyOf(path) &&
        site.levels === levelOf(path) &&
        !(site.isCaseInsensitive && here.some(({ id, content }) => winning.includes(id) && hasAlikeNames(content))) &&
        keys.some((each) => site.takes(each, winner?.timestamp ?? 0)) &&
        // In append-only mode, an image never replaces anything, not even a directory that another program created.
        !((site.append || site.isChanged) && trees.isBlocked(site, path)) &&
        !isAmongOtherLevels(site, path) &&
        keepsOut?.(site.host, path, winner?.image ?? "") !== true &&
        (winner?.timestamp ?? 0) <= site.wall() + FUTURE_MS, // a server rejects signatures from the future
    );
    const below = new Set<string>();
    for (const site of wanted ? holders : []) {
      const lack = lackOf(site, path, winner);
      if (lack === null) continue;
      if (isBelowFloor(site, path, winner)) below.add(site.host);
      else missing ??= lack;
    }
    if (below.size > 0) excused.push({ path, why: "below_floor" });
    // Conflicts in append-only mode persist until the operator resolves them.
    const held = (wanted ? holders : [])
      .filter((site) => !below.has(site.host) && (!(site.append || site.isChanged) || here.length === 1))
      .map(({ host }) => trees.shownAt(host, path).ids)
      // Skip a server that committed a rejected version while it temporarily had no check hook.
      .filter((ids) => ids.length === 0 || here.some(({ id }) => ids.includes(id)));
    const apart = held.find((each) => !each.some((id) => held[0]?.includes(id)));
    // A lost version can block the next one, so servers may keep different older versions.
    const stuck = abandoned && here.some(({ id }) => lost(id));
    if (apart !== undefined && !stuck)
      missing ??= `${path} is ${printIds(held[0] ?? [])} on one server and ${printIds(apart)} on another`;
  }

  /**
   * Returns true unless some server has removed the winning version or would remove it, because such a server does not
   * offer it to its peers. A keep list restores a removed version if another server still holds it.
   */
  function isWanted(path: string, winner: Signed | null, isHeld: boolean): boolean {
    if (winner === null || sites.every(({ clean }) => clean === null)) return true;
    const isGone = ({ host }: Site): boolean =>
      retention.hasRemoved(host, path, winner) && !(isHeld && retention.wantsBack(host, path, winner, time));
    return !sites.some((site) => isGone(site) || retention.isUnwanted(site, path, winner.image, time));
  }

  /**
   * Returns true if an image or pending upload from an earlier `num-levels` setting lies above or below `path`, and so
   * blocks it.
   */
  function isAmongOtherLevels(site: Site, path: string): boolean {
    const { host, key, isChanged } = site;
    const others = isChanged ? ledger.pathsBelow(key).filter((each) => each !== path) : [];
    return others.some(
      (each) =>
        (each.startsWith(`${path}/`) || path.startsWith(`${each}/`)) &&
        (trees.shownAt(host, each).ids.length > 0 || database.isPromised(site, each)),
    );
  }

  /** Returns true if the server has committed a newer version at this path before, and so rejects `winner`. */
  function isBelowFloor(site: Site, path: string, winner: Signed | null): boolean {
    const floor = database.floorAt(site, path);
    return floor !== null && winner !== null && floor.image !== winner.image && isLess(winner, floor);
  }

  function lackOf({ host, append, isChanged }: Site, path: string, winner: Signed | null): string | null {
    const { ids } = trees.shownAt(host, path);
    if (append || isChanged) return ids.length > 0 ? null : `${host} has nothing at ${path}`;
    const present = ledger.versionOf(ids);
    if (winner === null || (present !== null && !isLess(present, winner))) return null;
    const best = `${winner.image.slice(0, 8)} signed at ${winner.timestamp}`;
    return `${host} has ${printIds(ids)} at ${path}, but the winning version is ${best}`;
  }
}

/** A server rejects a signature that is further ahead of its clock than this. */
export const FUTURE_MS = 300_000;

/**
 * Returns the guaranteed number of gossip rounds within which all servers hold the winning version after the last
 * fault.
 */
export function roundsToConverge(nodes: number, baseDirectories: number): number {
  let log2 = 0;
  while (2 ** log2 < nodes) log2 += 1;
  return 6 + 2 * log2 + Math.ceil(baseDirectories / 10);
}

/** Returns the microseconds needed to send `bytes` to `nodes` servers in sequence over the slowest link. */
export function transferMicros(bytes: number, nodes: number, bitsPerSecond: number): number {
  return Math.ceil((bytes * 8 * nodes * SECOND) / bitsPerSecond);
}
