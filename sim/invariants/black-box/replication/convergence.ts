/**
 * Checks convergence: every server must hold the winning version of each path, as computed from the upload ledger.
 *
 * A path is exempt if faults have made its winning version unobtainable.
 */
import { hasCollidingNames, hasOnlyUtf8Names } from "../../../world/disk/content/generated-trees.ts";
import { SECOND } from "../../../world/hosts/timeline.ts";
import {
  isOlderVersion,
  directoryKeyOf,
  type UploadLedger,
  pathDepthOf,
  formatUploadIds,
  isSameLedgerVersion,
  type LedgerVersion,
  type LedgerUpload,
} from "../upload-ledger.ts";
import type { DatabaseChecker } from "../storage/database-durability.ts";
import { isRejectedByCheckHook } from "../releases/hook-execution.ts";
import type { AutoCleanChecker } from "../retention/auto-clean.ts";
import type { CheckedServer, PublishedTreeChecker } from "../storage/published-trees.ts";

export type ConvergenceResult = {
  /** Describes the first server that is missing a required version, or is null if the cluster has converged. */
  readonly missing: string | null;
  /** Paths that need not converge, because no server can obtain their newest version. */
  readonly exemptions: readonly ConvergenceExemption[];
  /**
   * True if some winning version is unobtainable, whether or not it is required. Servers advertise it until they abort
   * its download.
   */
  readonly isOffered: boolean;
};

/** The reason why no server can obtain the winning version of a path. */
export type ConvergenceExemption = {
  readonly path: string;
  readonly why:
    | "never_whole" // the client exited before any server had the complete image
    | "copies_lost" // faults destroyed every copy, and the client has exited
    | "below_floor" // a newer version raised the server's floor and was then lost
    | "outside"; // only Byzantine or permanently broken servers may have the image
};

/** The state of the cluster at the time of a convergence check. */
export type ConvergenceContext = {
  readonly servers: readonly CheckedServer[];
  /** Returns true if the client of an upload has exited, and so can no longer supply its blocks. */
  readonly hasClientExited: (upload: number) => boolean;
  /** Returns true if the server rejected the upload, so its client no longer offers the image to that server. */
  readonly hasRefused: (host: string, upload: number) => boolean;
  /**
   * True once servers have had time to abort the downloads of unobtainable versions. The next-newest version must then
   * be everywhere.
   */
  readonly abandoned: boolean;
  /** True if some server is Byzantine or permanently broken, so a version that only it held may be unobtainable. */
  readonly hasExcludedServers: boolean;
  /** True if the cluster includes a 0.6.12 server, so images with non-UTF-8 file names are not replicated. */
  readonly textOnly: boolean;
  /** Current time in virtual microseconds. */
  readonly time: number;
};

/**
 * @param keepsOut returns true if the server excludes an image: its files changed during the check hook, or its canary
 *   release failed as a first version
 */
export function checkConvergence(
  ledger: UploadLedger,
  trees: PublishedTreeChecker,
  retention: AutoCleanChecker,
  database: Pick<DatabaseChecker, "floorAt" | "isPromised">,
  keepsOut: (host: string, path: string, image: string) => boolean,
  { servers, hasClientExited, hasRefused, abandoned, hasExcludedServers, time, textOnly }: ConvergenceContext,
): ConvergenceResult {
  const exemptions: ConvergenceExemption[] = [];
  let missing: string | null = null;
  let isOffered = false;
  const paths = [...new Set([...ledger.uploads.values()].map((upload) => upload.path))];
  for (const path of paths) {
    const uploads = ledger.uploadsAt(path).filter(({ content }) => !textOnly || hasOnlyUtf8Names(content));
    const wanted = uploads.filter(
      ({ content }) => !servers.some((server) => isRejectedByCheckHook(server, content)),
    );
    if (wanted.length === uploads.length) checkPath(path, uploads, servers);
    else {
      // Servers with a check hook must hold the newest version that the hook accepts, and other servers the newest
      // version overall.
      const hasCheck = ({ hooks }: CheckedServer): boolean => hooks?.check != null;
      const unchecked = servers.filter((server) => !hasCheck(server));
      checkPath(path, wanted, servers.filter(hasCheck));
      checkPath(path, uploads, unchecked);
    }
  }
  return { missing, exemptions, isOffered };

  /** Checks one path. `group` lists the servers that must agree on it. */
  function checkPath(path: string, uploads: readonly LedgerUpload[], group: readonly CheckedServer[]): void {
    if (group.length === 0) return;
    const isHeld = (id: number): boolean =>
      servers.some(({ host, key, levels }) => {
        const { ids, isCorrupted } = trees.shownAt(host, path);
        return (
          ids.includes(id) &&
          !isCorrupted &&
          trees.isReadable(host) &&
          key === directoryKeyOf(path) &&
          levels === pathDepthOf(path)
        );
      });
    // A running client cannot supply its image if some servers rejected the upload and the others do not know that
    // their own copy is damaged.
    const isShutOut = (id: number): boolean =>
      servers.some(({ host }) => hasRefused(host, id)) &&
      servers.some(({ host }) => trees.shownAt(host, path).ids.includes(id)) &&
      servers.every(({ host }) => hasRefused(host, id) || trees.shownAt(host, path).ids.includes(id));
    // A version is lost if its client cannot supply it and no server holds an intact copy. An older version is lost too
    // if all its copies were replaced by a newer one.
    const lost = (id: number): boolean =>
      (hasClientExited(id) || isShutOut(id)) &&
      (!trees.isSafe(id) || hasExcludedServers || abandoned) &&
      !isHeld(id);
    // The cluster must converge on an upload only if one of the checked servers has accepted it.
    const isKnown = (id: number): boolean => servers.some(({ host }) => ledger.hasAccepted(host, id));
    // A server whose images were restored from a backup does not offer a version that it had already replaced with a
    // newer one.
    const isSuperseded = (id: number): boolean => {
      const holders = servers.filter(({ host }) => trees.shownAt(host, path).ids.includes(id));
      const version = ledger.signed.get(id) ?? null;
      return holders.length > 0 && holders.every((server) => isBelowFloor(server, path, version));
    };
    const ids = uploads
      .map(({ id }) => id)
      .filter((id) => isKnown(id) && !(abandoned && (lost(id) || isSuperseded(id))));
    if (ids.length === 0) return;
    const winner = ledger.versionOf(ids);
    const winning = ids.filter((id) => isSameLedgerVersion(ledger.signed.get(id) ?? null, winner));
    isOffered ||= winning.every(lost);
    // An image that a server has legitimately removed is not required on any server, whether or not it is lost.
    const wanted = isWanted(path, winner, winning.some(isHeld));
    if (winning.every(lost) && wanted) {
      const isWhole = winning.some((id) => trees.wasEverComplete(id));
      const isSafe = winning.some((id) => trees.isSafe(id));
      const why = isSafe ? "outside" : isWhole ? "copies_lost" : "never_whole";
      exemptions.push({ path, why });
      return;
    }
    // Require the winning version only on servers that are configured for this path and that trust its signing key.
    const keys = uploads.filter(({ id }) => winning.includes(id)).map(({ key }) => key);
    const holders = group.filter(
      (server) =>
        server.key === directoryKeyOf(path) &&
        server.levels === pathDepthOf(path) &&
        !(
          server.isCaseInsensitive &&
          uploads.some(({ id, content }) => winning.includes(id) && hasCollidingNames(content))
        ) &&
        keys.some((each) => server.takes(each, winner?.timestamp ?? 0)) &&
        // In append-only mode, an image never replaces anything, not even a directory that another program created.
        !((server.append || server.isChanged) && trees.isBlocked(server, path)) &&
        !isAmongOtherLevels(server, path) &&
        !keepsOut(server.host, path, winner?.image ?? "") &&
        (winner?.timestamp ?? 0) <= server.wall() + FUTURE_SIGNATURE_MAX_MS, // a server rejects signatures from the future
    );
    const below = new Set<string>();
    for (const server of wanted ? holders : []) {
      const missingVersion = describeMissing(server, path, winner);
      if (missingVersion === null) continue;
      if (isBelowFloor(server, path, winner)) below.add(server.host);
      else missing ??= missingVersion;
    }
    if (below.size > 0) exemptions.push({ path, why: "below_floor" });
    // In append-only mode, servers may hold different images at one path until the operator resolves the conflict.
    const held = (wanted ? holders : [])
      .filter(
        (server) => !below.has(server.host) && (!(server.append || server.isChanged) || uploads.length === 1),
      )
      .map(({ host }) => trees.shownAt(host, path).ids)
      // Skip a server that had no check hook for a while, and in that time committed a version that the hook rejects.
      .filter((ids) => ids.length === 0 || uploads.some(({ id }) => ids.includes(id)));
    const differing = held.find((each) => !each.some((id) => held[0]?.includes(id)));
    // An incomplete version that no source can supply may block later ones, so servers may be left with different older
    // versions.
    const stuck = abandoned && uploads.some(({ id }) => lost(id));
    if (differing !== undefined && !stuck)
      missing ??= `${path} is ${formatUploadIds(held[0] ?? [])} on one server and ${formatUploadIds(differing)} on another`;
  }

  /**
   * Returns true unless some server has removed the winning version or would remove it, because such a server does not
   * offer it to its peers. A keep list restores a removed version if another server still holds it.
   */
  function isWanted(path: string, winner: LedgerVersion | null, isHeld: boolean): boolean {
    if (winner === null || servers.every(({ clean }) => clean === null)) return true;
    const isGone = ({ host }: CheckedServer): boolean =>
      retention.hasRemoved(host, path, winner) && !(isHeld && retention.wantsBack(host, path, winner, time));
    return !servers.some(
      (server) => isGone(server) || retention.isUnwanted(server, path, winner.image, time),
    );
  }

  /**
   * Returns true if an image or pending upload from an earlier `num-levels` setting lies above or below `path`, and so
   * blocks it.
   */
  function isAmongOtherLevels(server: CheckedServer, path: string): boolean {
    const { host, key, isChanged } = server;
    const others = isChanged ? ledger.pathsBelow(key).filter((each) => each !== path) : [];
    return others.some(
      (each) =>
        (each.startsWith(`${path}/`) || path.startsWith(`${each}/`)) &&
        (trees.shownAt(host, each).ids.length > 0 || database.isPromised(server, each)),
    );
  }

  /** Returns true if the server has committed a newer version at this path before, and so rejects `winner`. */
  function isBelowFloor(server: CheckedServer, path: string, winner: LedgerVersion | null): boolean {
    const floor = database.floorAt(server, path);
    return floor !== null && winner !== null && floor.image !== winner.image && isOlderVersion(winner, floor);
  }

  function describeMissing(
    { host, append, isChanged }: CheckedServer,
    path: string,
    winner: LedgerVersion | null,
  ): string | null {
    const { ids } = trees.shownAt(host, path);
    if (append || isChanged) return ids.length > 0 ? null : `${host} has nothing at ${path}`;
    const present = ledger.versionOf(ids);
    if (winner === null || (present !== null && !isOlderVersion(present, winner))) return null;
    const best = `${winner.image.slice(0, 8)} signed at ${winner.timestamp}`;
    return `${host} has ${formatUploadIds(ids)} at ${path}, but the winning version is ${best}`;
  }
}

/** A server rejects a signature that is further ahead of its clock than this. */
export const FUTURE_SIGNATURE_MAX_MS = 300_000;

/**
 * Returns the guaranteed number of gossip rounds within which all servers hold the winning version after the last
 * fault.
 */
export function roundsToConverge(nodes: number, baseDirectories: number): number {
  return 6 + 2 * Math.ceil(Math.log2(nodes)) + Math.ceil(baseDirectories / 10);
}

/** Returns the microseconds needed to send `bytes` to `nodes` servers in sequence over the slowest link. */
export function transferMicros(bytes: number, nodes: number, bitsPerSecond: number): number {
  return Math.ceil((bytes * 8 * nodes * SECOND) / bitsPerSecond);
}
