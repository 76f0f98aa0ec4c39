/** Whether all servers hold the calculated winner of each path, or no server can have it any more. */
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
  /** Null when every site holds what it must; else the first that does not. */
  readonly missing: string | null;
  /** Paths whose winner no server can have any more, by calculation; all of them. */
  readonly excused: readonly Excuse[];
  /** Some winner that no server can have any more, expected or not: it is offered until it is given up. */
  readonly isOffered: boolean;
};

/** Why no server can have the winner of a path. */
export type Excuse = {
  readonly path: string;
  readonly why:
    | "never_whole" // its client went before any server had all of it
    | "copies_lost" // by faults, and its client went
    | "below_floor" // something greater was here, and is lost
    | "outside"; // only servers that lie or are broken for ever may have it
};

/** How things stand when they are judged. */
export type Circumstances = {
  readonly sites: readonly Site[];
  /** A client that might still serve an upload is there no more. */
  readonly gone: (upload: number) => boolean;
  /** The server has refused the client of an upload, which offers it no more. */
  readonly hasRefused?: (host: string, upload: number) => boolean;
  /** A winner that no server can have any more excuses its path, until it is given up: then the next has to be everywhere. */
  readonly abandoned: boolean;
  /** Some server lies, or is broken for ever: no other server may have what it alone has shown. */
  readonly alone: boolean;
  /** A server of 0.6.12 is a member: an image with a name that is not UTF-8 comes to none. */
  readonly textOnly?: boolean;
  /** Files of a version were changed there during its check, or its canary release has failed without a version before. */
  readonly keepsOut?: (host: string, path: string, image: string) => boolean;
  /** Virtual microseconds. */
  readonly time: number;
};

export function judgeConvergence(
  ledger: Ledger,
  trees: Trees,
  retention: Retention,
  database: Pick<Database, "floorAt" | "isPromised">,
  {
    sites,
    gone,
    hasRefused = () => false,
    abandoned,
    alone,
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
      // Servers with a check have the greatest version that it lets in, the others the greatest of all.
      const [checked, others] = [true, false].map((has) =>
        sites.filter(({ hooks }) => (hooks !== null && hooks.check !== null) === has),
      );
      judgeAt(path, wanted, checked ?? []);
      judgeAt(path, here, others ?? []);
    }
  }
  return { missing, excused, isOffered };

  /** @param group  servers that have to agree */
  function judgeAt(path: string, here: readonly Upload[], group: readonly Site[]): void {
    if (group.length === 0) return;
    const isHeld = (id: number): boolean =>
      sites.some(({ host, key, levels }) => {
        const { ids, spoilt } = trees.shownAt(host, path);
        return (
          ids.includes(id) &&
          !spoilt &&
          trees.isReadable(host) &&
          key === keyOf(path) &&
          levels === levelOf(path)
        );
      });
    // Its client is there, and of no use: some servers have refused it, and the others do not know that their copy is damaged.
    const isShutOut = (id: number): boolean =>
      sites.some(({ host }) => hasRefused(host, id)) &&
      sites.some(({ host }) => trees.shownAt(host, path).ids.includes(id)) &&
      sites.every(({ host }) => hasRefused(host, id) || trees.shownAt(host, path).ids.includes(id));
    // The servers that accepted it never had it all, and its client is gone: no server can have it.
    // Of what came before a winner that is lost itself, the copies were replaced by it.
    const lost = (id: number): boolean =>
      (gone(id) || isShutOut(id)) && (!trees.isSafe(id) || alone || abandoned) && !isHeld(id);
    // What only others have accepted need not get here.
    const isKnown = (id: number): boolean =>
      sites.some(({ host }) => ledger.accepted.get(id)?.has(host) === true);
    // From an old copy of its images a server offers none that it has replaced by a newer one since.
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
    // An image that a server has removed by the rules is expected of no server, lost or not.
    const wanted = isWanted(path, winner, winning.some(isHeld));
    if (winning.every(lost) && wanted) {
      const isWhole = winning.some((id) => trees.wasWhole(id));
      const isSafe = winning.some((id) => trees.isSafe(id));
      const why = isSafe ? "outside" : isWhole ? "copies_lost" : "never_whole";
      excused.push({ path, why });
      return;
    }
    // Only servers that are configured for such paths, and let the winner's key write, have to have it.
    const keys = here.filter(({ id }) => winning.includes(id)).map(({ key }) => key);
    const holders = group.filter(
      (site) =>
        site.key === keyOf(path) &&
        site.levels === levelOf(path) &&
        !(site.folds && here.some(({ id, content }) => winning.includes(id) && hasAlikeNames(content))) &&
        keys.some((each) => site.takes(each, winner?.timestamp ?? 0)) &&
        // A first image takes the place of nothing, also not of what others have put there.
        !((site.append || site.isChanged) && trees.isBlocked(site, path)) &&
        !isAmongOtherLevels(site, path) &&
        keepsOut?.(site.host, path, winner?.image ?? "") !== true &&
        (winner?.timestamp ?? 0) <= site.wall() + FUTURE_MS, // before its time no server may take it
    );
    const below = new Set<string>();
    for (const site of wanted ? holders : []) {
      const lack = lackOf(site, path, winner);
      if (lack === null) continue;
      if (isBelowFloor(site, path, winner)) below.add(site.host);
      else missing ??= lack;
    }
    if (below.size > 0) excused.push({ path, why: "below_floor" });
    // Append-only conflicts stay, for the operator to resolve.
    const held = (wanted ? holders : [])
      .filter((site) => !below.has(site.host) && (!(site.append || site.isChanged) || here.length === 1))
      .map(({ host }) => trees.shownAt(host, path).ids)
      // A server that had no check for a while has what that refuses.
      .filter((ids) => ids.length === 0 || here.some(({ id }) => ids.includes(id)));
    const apart = held.find((each) => !each.some((id) => held[0]?.includes(id)));
    // What is in the way of the next one stays where it is, too.
    const stuck = abandoned && here.some(({ id }) => lost(id));
    if (apart !== undefined && !stuck)
      missing ??= `${path} is ${printIds(held[0] ?? [])} on one server and ${printIds(apart)} on another`;
  }

  /**
   * No server has removed the winner, or would: one that has removed or hidden it does not offer it to the others. A keep list brings it
   * back from a server that holds it.
   */
  function isWanted(path: string, winner: Signed | null, isHeld: boolean): boolean {
    if (winner === null || sites.every(({ clean }) => clean === null)) return true;
    const isGone = ({ host }: Site): boolean =>
      retention.hasRemoved(host, path, winner) && !(isHeld && retention.wantsBack(host, path, winner, time));
    return !sites.some((site) => isGone(site) || retention.isUnwanted(site, path, winner.image, time));
  }

  /** Images from before `num-levels` was changed are kept, as are promises of them: nothing comes into them, or in their place. */
  function isAmongOtherLevels(site: Site, path: string): boolean {
    const { host, key, isChanged } = site;
    const others = isChanged ? ledger.pathsBelow(key).filter((each) => each !== path) : [];
    return others.some(
      (each) =>
        (each.startsWith(`${path}/`) || path.startsWith(`${each}/`)) &&
        (trees.shownAt(host, each).ids.length > 0 || database.isPromised(site, each)),
    );
  }

  /** A server takes nothing that is smaller than what it has committed there. */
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

/** A signature further ahead of a server's clock is refused. */
export const FUTURE_MS = 300_000;

/** Gossip rounds within which everyone holds the winner after the faults ended: the promise of the project. */
export function roundsToConverge(nodes: number, baseDirectories: number): number {
  let log2 = 0;
  while (2 ** log2 < nodes) log2 += 1;
  return 6 + 2 * log2 + Math.ceil(baseDirectories / 10);
}

/** Microseconds for `bytes` to each of `nodes` servers one after the other, on the slowest line. */
export function transferMicros(bytes: number, nodes: number, bitsPerSecond: number): number {
  return Math.ceil((bytes * 8 * nodes * SECOND) / bitsPerSecond);
}
