/**
 * Tracks the initial catch-up for the `/caught-up` probe, with which a load balancer keeps traffic away from a new or
 * restarted server until it has the cluster's current data.
 *
 *   peers report their digests -> each digest equals ours, or we have committed everything in its listing -> caught up
 *
 * The result is latched. Otherwise every deployment would take all servers out of service at the same moment.
 *
 * A reconciled digest alone proves nothing, because its versions may have been rejected here or may still be downloading.
 * Two new servers could also agree with each other, so a server without data waits for every peer. A server that has
 * data stops waiting for unreachable peers, because stale files are better than none.
 *
 * A version that was signed with a revoked key is skipped (`revoked-versions.ts`), if the server holds an older one.
 *
 * This module mostly observes gossip and polls. It requests the digests of a peer that has too many for a packet.
 */
import { directoryAt } from "../../../boundary/config.ts";
import { utf8Length } from "../../../core/base/text.ts";
import {
  type Address,
  compareVPath,
  type Digest,
  type MonoMs,
  parentOf,
  type VPath,
} from "../../../core/model/ids.ts";
import type { PeerListEntry } from "../../../gossip/peer-table.ts";
import { compareVersions, type VersionRank } from "../../../reconciliation/version.ts";
import { addressesOfServers, isOwnPeerEntry } from "../../cluster/membership/roster.ts";
import { awaitsDeletionOfTree } from "../../maintenance/scrub/unrecorded-trees.ts";
import { awaitedServers, canaryOf } from "../../releases/canary/commit-gate.ts";
import type { NodeState } from "../../state/node-state.ts";
import { isRejectedByCheck } from "../../state/releases/hooks.ts";
import { type ListingKey, listingKeyOf, type PeerOffer } from "../../state/replication/anti-entropy.ts";
import {
  forgetUnsignedVersions,
  isUnsigned,
  type MissingVersion,
  type PeerReport,
} from "../../state/replication/catch-up.ts";
import { removalCauseOf } from "../../records/removal-rules.ts";
import { ownDigest } from "./digests.ts";
import { isBaseOf } from "./download-queue.ts";
import { isRevoked, requestPeerKeys } from "./revoked-versions.ts";
import { requestPage } from "../../state/network-effects.ts";
import { expectedVersionAt, listedVersionAt, pathStateAt } from "../../state/path-state.ts";
import { beginJoinIfEmpty } from "./join.ts";
import { countStoredPaths } from "../../state/path-inventory.ts";

/** Number of peers to compare with. In a larger cluster, the first to report stand for those with the same directories. */
const COMPARED_PEERS_MAX = 8;
/** A server that has data waits this long for a minority of unreachable peers. */
const MINORITY_TIMEOUT_MS = 10_000;
/** A server that has data waits this long for a majority. A peer that is silent for this long no longer counts. */
const MAJORITY_TIMEOUT_MS = 60_000;
/** The time that a peer's listings may take to arrive after its first digests. */
const COMPARISON_MS = 10_000;
const DIGEST_REQUEST_INTERVAL_MS = 20_000;
const DIGEST_REFRESH_INTERVAL_MS = 60_000;
/** Digests get up to half of a gossip packet, so a list that is shorter than this was not cut off. */
const COMPLETE_DIGESTS_BYTES = 400;
const DIGEST_ENTRY_BYTES = 40;

type PeerDigests = Iterable<readonly [VPath, Digest]>;

/** Records the digests in a gossip packet, which holds all of the peer's digests only if they are few. */
export function recordGossipedDigests(
  node: NodeState,
  address: Address,
  digests: ReadonlyMap<VPath, Digest>,
): void {
  noteReport(node);
  if (node.antiEntropy.catchUp.isDone) return;
  let bytes = 0;
  for (const base of digests.keys()) bytes += utf8Length(base) + DIGEST_ENTRY_BYTES;
  const isComplete = digests.size < node.config.limits.baseDirsInPacketMax && bytes < COMPLETE_DIGESTS_BYTES;
  const report = recordDigests(node, address, digests, isComplete);
  if (report === null || isComplete) return;
  // Only a complete list shows that the peer has dropped a base directory, as after the abort of its only download.
  const mayBeStale = report.unmatched.size > 0 && node.downloads.running.size === 0;
  if (report.isComplete && !mayBeStale) return;
  const intervalMs = report.isComplete ? DIGEST_REFRESH_INTERVAL_MS : DIGEST_REQUEST_INTERVAL_MS;
  if (report.requestedAt !== null && node.now.mono - report.requestedAt < intervalMs) return;
  report.requestedAt = node.now.mono;
  requestPage(node, { kind: "page", address }, "/base-dirs/");
}

/** Records the digests on a peer's `/base-dirs/` page. */
export function recordPolledDigests(node: NodeState, address: Address, digests: PeerDigests): void {
  noteReport(node);
  if (!node.antiEntropy.catchUp.isDone) recordDigests(node, address, digests, true);
}

function noteReport({ antiEntropy, now }: NodeState): void {
  antiEntropy.catchUp.comparedAt ??= (now.mono + COMPARISON_MS) as MonoMs;
}

function recordDigests(
  node: NodeState,
  address: Address,
  digests: PeerDigests,
  isComplete: boolean,
): PeerReport | null {
  const { reports } = node.antiEntropy.catchUp;
  const entry = node.gossip.view.listed.get(address);
  if (entry === undefined) return null;
  const isSampleFull = !reports.has(address) && reports.size >= COMPARED_PEERS_MAX;
  if (isSampleFull && !hasAnyOf(entry, uncomparedDirectories(node))) return null;
  const report: PeerReport = reports.get(address) ?? {
    unmatched: new Map(),
    isComplete: false,
    seenAt: node.now.mono,
    requestedAt: null,
    keys: null,
    keysRequestedAt: null,
  };
  reports.set(address, report);
  report.seenAt = node.now.mono;
  const isFirst = isComplete && !report.isComplete;
  const awaited = new Set(isComplete ? report.unmatched.keys() : []);
  let hasOtherLevels = false;
  for (const [base, digest] of digests) {
    const directory = directoryAt(node.config, base);
    if (directory === undefined) continue;
    awaited.delete(base);
    if (!isBaseOf(directory, base)) hasOtherLevels = true;
    // A base directory that has matched once stays matched, so that frequent deployments cannot delay us for ever.
    else if (isFirst || report.unmatched.has(base)) report.unmatched.set(base, digest);
  }
  for (const base of awaited) report.unmatched.delete(base); // The peer no longer has this base directory.
  // We cannot replicate from a peer that has another `num-levels`, so it counts as unreachable.
  if (isFirst) report.isComplete = !hasOtherLevels;
  return report;
}

/** Returns our directories that none of the reporting peers is configured for. */
function uncomparedDirectories({ antiEntropy, directories, gossip }: NodeState): readonly VPath[] {
  const reporters = Array.from(antiEntropy.catchUp.reports.keys(), (address) =>
    gossip.view.listed.get(address),
  );
  return [...directories.paths].filter((path) => !reporters.some((entry) => hasAnyOf(entry, [path])));
}

function hasAnyOf(entry: PeerListEntry | undefined, directories: readonly VPath[]): boolean {
  return directories.some((path) => entry?.currentPeer?.configs.has(path) === true);
}

/** Records which versions of a peer's listing this server is missing. */
export function recordComparedListing(
  node: NodeState,
  key: ListingKey,
  offers: readonly PeerOffer[],
  restorable: readonly MissingVersion[],
): void {
  const { catchUp } = node.antiEntropy;
  if (catchUp.isDone) return;
  const missing = offers.flatMap(({ path, version, isSignatureOnly }) =>
    isSignatureOnly ? [] : [{ path, version: { image: version.image, timestamp: version.timestamp } }],
  );
  if (missing.length + restorable.length === 0) catchUp.missing.delete(key);
  else catchUp.missing.set(key, [...missing, ...restorable]);
}

/** Ends the catch-up once nothing is left to wait for. Called once per gossip round. */
export function updateCatchUp(node: NodeState): void {
  const { catchUp, reconciled, inFlight } = node.antiEntropy;
  const { listed } = node.gossip.view;
  if (catchUp.comparedAt === null && node.auth.isPeerListResolved)
    if ([...addressesOfServers(node)].every(({ isDelisted }) => isDelisted))
      catchUp.comparedAt = node.now.mono;
  // A package starts the server before the operator has listed its peers, so an empty server starts again when they appear.
  if (catchUp.isDone && countStoredPaths(node) === 0 && listed.size > catchUp.listedCount) {
    catchUp.isDone = false;
    catchUp.awaited = null;
    catchUp.waitingSince = null;
    beginJoinIfEmpty(node);
  }
  if (catchUp.isDone) return;
  catchUp.waitingSince ??= node.now.mono;
  const downloading = downloadingPaths(node);
  const incomplete = new Set(downloading.map(parentOf));
  const awaited = new Set(downloading);
  for (const [address, report] of catchUp.reports) {
    const { unmatched, seenAt } = report;
    for (const [base, digest] of unmatched) {
      const missing = missingVersionsIn(node, base, digest);
      if (missing?.some((each) => isUnsigned(catchUp, each))) requestPeerKeys(node, address, report);
      const blocking = missing?.filter(
        (each) => storedVersionAt(node, each.path) === null || !isRevoked(node, report, each),
      );
      for (const { path } of blocking ?? [{ path: base }]) awaited.add(path);
      if (blocking?.length !== 0 || incomplete.has(base)) continue;
      for (const each of missing ?? []) catchUp.skipped.set(each.path, each);
      unmatched.delete(base);
    }
    const entry = listed.get(address);
    const isGone = entry === undefined || entry.isDelisted || isOwnPeerEntry(node, entry);
    if (!isGone && (unmatched.size === 0 || node.now.mono - seenAt < MAJORITY_TIMEOUT_MS)) continue;
    catchUp.reports.delete(address);
    // Give other peers the chance to report the versions that this one had.
    if (unmatched.size > 0) catchUp.waitingSince = node.now.mono;
  }
  for (const key of catchUp.missing.keys())
    if (!reconciled.has(key) && !inFlight.has(key)) catchUp.missing.delete(key);
  if (catchUpObstacleOf(node, false) === null)
    catchUp.awaited = intersect(catchUp.awaited ?? awaited, awaited);
  if (catchUpObstacleOf(node) !== null) return;
  catchUp.awaited = new Set();
  catchUp.isDone = true;
  catchUp.listedCount = listed.size;
  if (catchUp.reports.size > 0) catchUp.comparedAt = node.now.mono;
  catchUp.reports.clear();
  catchUp.missing.clear();
  forgetUnsignedVersions(catchUp);
}

/** Intersects two sets in which a base directory stands for all of its paths. */
function intersect(a: ReadonlySet<VPath>, b: ReadonlySet<VPath>): ReadonlySet<VPath> {
  const isInBoth = (path: VPath): boolean =>
    [a, b].every((set) => set.has(path) || set.has(parentOf(path) ?? path));
  return new Set([...a, ...b].filter(isInBoth));
}

/** Returns the paths that our digests count as present, although they are still downloading. A repair delays nothing. */
function downloadingPaths(node: NodeState): readonly VPath[] {
  return [...node.downloads.running.values()].flatMap(({ path, pending }) => {
    const canary = canaryOf(node, path, pending);
    const isHeldBack = canary !== null && awaitedServers(node, canary).length > 0;
    const stored = storedVersionAt(node, path);
    const isServed = stored !== null && (isHeldBack || stored.image === pending.image);
    return isServed || listedVersionAt(node, path) === null ? [] : [path];
  });
}

/** Returns the versions of a peer's listing that we have not committed, or null if we cannot tell yet. */
function missingVersionsIn(node: NodeState, base: VPath, digest: Digest): readonly MissingVersion[] | null {
  if (directoryAt(node.config, base) === undefined || ownDigest(node, base) === digest) return [];
  const key = listingKeyOf(base, digest);
  // A finite `recheckAt` means that the listing has a version that our clock does not accept yet.
  if (node.antiEntropy.reconciled.get(key)?.recheckAt !== Infinity) return null;
  return (node.antiEntropy.catchUp.missing.get(key) ?? []).filter((each) => !hasCommitted(node, each));
}

/** A peer's version that this server has not taken, and why. */
export type RejectedPath = { readonly path: VPath; readonly cause: string };

/** Returns the paths that the catch-up has skipped, or that block it until an operator intervenes. */
export function rejectedPathsOf(node: NodeState): readonly RejectedPath[] {
  const { reports, missing, skipped } = node.antiEntropy.catchUp;
  const causes = new Map<VPath, string>();
  for (const each of skipped.values())
    if (!hasCommitted(node, each)) causes.set(each.path, `skipped, because ${REVOKED_CAUSE}`);
  for (const report of reports.values())
    for (const [base, digest] of report.unmatched)
      for (const each of missing.get(listingKeyOf(base, digest)) ?? []) {
        const cause = hasCommitted(node, each) ? null : causeOf(node, report, each);
        if (cause !== null) causes.set(each.path, cause);
      }
  return Array.from(causes, ([path, cause]) => ({ path, cause })).toSorted((a, b) =>
    compareVPath(a.path, b.path),
  );
}

const REVOKED_CAUSE = "it was signed with a revoked key: deploy it again with a valid key";

function causeOf(node: NodeState, report: PeerReport, missing: MissingVersion): string | null {
  const { path, version } = missing;
  if (isRevoked(node, report, missing)) return REVOKED_CAUSE;
  if (isUnsigned(node.antiEntropy.catchUp, missing))
    return "this server does not accept the key that signed it: give all servers the same deploy keys, or remove a revoked key from all of them";
  if (isRejectedByCheck(node, path, version)) return "the `check` hook of this server rejected it";
  return node.problems.list.has(`download ${path}`) ? "its download is failing: see `ciruela status`" : null;
}

/** The catch-up compares records. Whether an unverified tree fails the probe is decided in `verified-copies.ts`. */
function storedVersionAt(node: NodeState, path: VPath): VersionRank | null {
  return pathStateAt(node, path).kind === "missing" ? null : expectedVersionAt(node, path);
}

function hasCommitted(node: NodeState, { path, version }: MissingVersion): boolean {
  if (removalCauseOf(node, path, version) !== null) return true; // There is nothing to wait for.
  const committed = storedVersionAt(node, path);
  return committed !== null && (committed.image === version.image || compareVersions(committed, version) > 0);
}

/** Describes what the catch-up is waiting for, or returns null. The text names no path or server, because it is public. */
export function catchUpObstacleOf(node: NodeState, needsAllPaths = true): string | null {
  const { reports, waitingSince } = node.antiEntropy.catchUp;
  if (node.directories.states.size > 0) return "a base directory cannot be read yet";
  if (needsAllPaths && [...reports.values()].some(({ unmatched }) => unmatched.size > 0))
    return "other servers have versions that this server does not have yet";
  const isDeleted = (path: VPath): boolean => {
    const held = storedVersionAt(node, path);
    return held !== null && removalCauseOf(node, path, held) === "path_deleted";
  };
  if (
    needsAllPaths &&
    (node.records.reconciliation !== null ||
      [...node.records.removable].some(isDeleted) ||
      awaitsDeletionOfTree(node))
  )
    return "other servers have records that this server has not applied yet";
  const identityOf = (entry: PeerListEntry | undefined) => entry?.lastMachine ?? entry?.address;
  const reporters = new Set(
    [...reports].flatMap(([address, { isComplete }]) =>
      isComplete ? [identityOf(node.gossip.view.listed.get(address))] : [],
    ),
  );
  const peers = [...addressesOfServers(node)].filter(({ isDelisted }) => !isDelisted);
  const reported = peers.filter((entry) => reporters.has(identityOf(entry))).length;
  const expected = peers.length + (node.auth.isPeerListResolved ? 0 : 1);
  const uncompared = uncomparedDirectories(node);
  const hasFullSample =
    reports.size >= COMPARED_PEERS_MAX &&
    [...reports.values()].every(({ isComplete }) => isComplete) &&
    !peers.some((entry) => hasAnyOf(entry, uncompared));
  if (reported >= expected || hasFullSample) return null;
  const hasMajority = 2 * (reported + 1) > expected + 1;
  const waitedMs = node.runtime.clock.mono - (waitingSince ?? node.runtime.clock.mono);
  const hasData = countStoredPaths(node) > 0 && (!needsAllPaths || downloadingPaths(node).length === 0);
  if (hasData && waitedMs >= (hasMajority ? MINORITY_TIMEOUT_MS : MAJORITY_TIMEOUT_MS)) return null;
  return `${expected - reported} of the listed servers have not reported their versions yet`;
}
