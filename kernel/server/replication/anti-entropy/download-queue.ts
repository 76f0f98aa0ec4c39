/**
 * The queue of offers: versions that peers have and this server wants, learned from a listing or a `FollowSubscription` message.
 * Offers wait in a backlog, newest first, and are submitted to admission as download slots become free.
 */
import {
  failedServerOf,
  offeredPlan,
  rememberOfferedPlan,
  reportRejectedCanary,
} from "../../releases/canary/commit-gate.ts";
import { type CatalogEntry, getEntry } from "../../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { compareVersions, stateOf } from "../../../reconciliation/version.ts";
import { type Config, directoryAt, type DirectoryConfig } from "../../../boundary/config.ts";
import { isRejectedByCheck } from "../../state/releases/hooks.ts";
import {
  isInRetryBackoff,
  shortenUnreportedBackoffs,
  takeExpiredBackoffs,
} from "../../state/replication/retry-backoff.ts";
import { type Download, isDownloadIdle } from "../../../block-scheduling/download-state.ts";
import { isInBulkMode, WAVE_DOWNLOADS, waveBaseOf } from "../../state/replication/bulk-mode.ts";
import {
  type Address,
  type ConnId,
  joinVPath,
  keyOf,
  levelOf,
  type MonoMs,
  nameOf,
  parentOf,
  type VPath,
} from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { validateUpload, receiveUpload } from "../admission/admission.ts";
import type { Upload } from "../../state/replication/admission.ts";
import { isInKeepList, namesKeptWithOffers } from "../../state/maintenance/retention.ts";
import { connSupports } from "../../../rpc/connections.ts";
import type { Notification } from "../../../core/wire/messages/message-types.ts";
import type { Listing } from "../../../core/wire/signed-state.ts";
import { compareListings, type ListingDecision } from "../../../reconciliation/compare-listing.ts";
import {
  recordOfferDecided,
  invalidateReconciledBase,
  type ListingKey,
  FOLLOW_LISTING_KEY,
  type PeerOffer,
  type AntiEntropyState,
} from "../../state/replication/anti-entropy.ts";
import { receivePeerRecords } from "../../records/receive-records.ts";
import { removalCauseOf } from "../../records/removal-rules.ts";
import { peerAddressOf } from "../../state/network-effects.ts";
import { noteFailedVersion } from "../../monitoring/problems/failed-versions.ts";
import { reportRejectedOffer } from "../../releases/hooks/report-failures.ts";

export const BACKLOG_MAX = 10_000;
/**
 * How long a conflict between two images is remembered. A peer that has left does not signal its end, and listings
 * that still conflict renew it much sooner.
 */
const CONFLICT_EXPIRY_MS = 3_600_000;
/**
 * Maximum number of idle downloads per directory. Beyond it, the directory's other offers are downloaded one at a time.
 */
const IDLE_PER_DIRECTORY_MAX = 128;

/** Entries of one base directory that a peer has listed or announced. */
type PeerEntries = {
  readonly base: VPath;
  readonly directory: DirectoryConfig;
  readonly listing: Listing;
  readonly address: Address;
  readonly key: ListingKey;
};

/** Returns the configured directory that a base directory belongs to, or null. */
export function directoryOfBase(config: Config, base: VPath): DirectoryConfig | null {
  const directory = directoryAt(config, base);
  return directory !== undefined && isBaseOf(directory, base) ? directory : null;
}

export function isBaseOf({ numLevels }: DirectoryConfig, base: VPath): boolean {
  return levelOf(base) === numLevels - 1;
}

/**
 * Queues the version in a peer's `FollowSubscription` message, which may arrive before the peer's upload record is durable.
 * Duplicates are ignored.
 */
export function queueAnnouncedVersion(
  node: NodeState,
  conn: ConnId,
  {
    path,
    image,
    timestamp,
    signatures,
    hasLargeBlocks,
    canary,
    records,
  }: Extract<Notification, { type: "Follow" }>,
): void {
  const address = peerAddressOf(node, conn);
  if (address === null || !connSupports(node.connections, conn, "follow")) return;
  receivePeerRecords(node, address, records);
  const version = { timestamp, image, signatures, ...(hasLargeBlocks && { hasLargeBlocks }) };
  const isSame = (each: Upload | PeerOffer): boolean =>
    each.path === path && compareVersions(each.version, version) === 0;
  for (const upload of node.admission.uploads.values()) if (isSame(upload)) return;
  if (canary !== undefined) rememberOfferedPlan(node, path, version, canary);
  const { backlog } = node.antiEntropy;
  const base = parentOf(path);
  const directory = base === null ? null : directoryOfBase(node.config, base);
  if (base === null || directory === null || backlog.length >= BACKLOG_MAX || backlog.some(isSame)) return;
  const name = nameOf(path);
  const peerEntries: PeerEntries = {
    base,
    directory,
    listing: [[name, stateOf(version)]],
    address,
    key: FOLLOW_LISTING_KEY,
  };
  enqueueOffers(node.antiEntropy, offersOf(node, peerEntries, [[name, getEntry(node.catalog, path)]]).offers);
}

/** Compares a peer's entries with our entries (`local`), and returns the decisions and the resulting offers. */
export function offersOf(
  node: NodeState,
  peerEntries: PeerEntries,
  local: readonly (readonly [name: string, entry: CatalogEntry])[],
): { readonly decisions: readonly ListingDecision[]; readonly offers: readonly PeerOffer[] } {
  const latest = node.now.wall + node.config.limits.futureSkewMs;
  const decisions = compareListings(local, peerEntries.listing, (name) => {
    const path = `${peerEntries.base}/${name}` as VPath;
    return {
      appendOnly: peerEntries.directory.appendOnly,
      latest,
      sparse: sparseMetadataAt(node.catalog.sparse, path),
      isOnKeepList: () => isInKeepList(node.retention, path),
      hasNoSource: () => (node.downloads.running.get(path)?.sourceLostSince ?? null) !== null,
    };
  });
  const isWanted = wantedFilter(node, peerEntries, decisions);
  const offers = decisions.flatMap((decision) => {
    const offer = offerOf(node, peerEntries, decision);
    if (offer === null || removalCauseOf(node, offer.path, offer.version) !== null) return [];
    return offer.isSignatureOnly || isWanted(decision) ? [offer] : [];
  });
  return { decisions, offers };
}

/** Returns a filter that rejects images that were removed, or that retention would remove as soon as they arrived. */
function wantedFilter(
  node: NodeState,
  { base, directory, listing }: PeerEntries,
  decisions: readonly ListingDecision[],
): (decision: ListingDecision) => boolean {
  const offers = new Set(decisions.filter(({ kind }) => kind === "take").map(({ name }) => name));
  const offered = listing
    .filter(([name]) => offers.has(name))
    .map(([name, { signatures }]) => ({
      name,
      since: signatures.reduce((least, { timestamp }) => Math.min(least, timestamp), Infinity),
    }));
  const isAutoCleaned = directory.autoClean && offered.length > 0;
  const survivors = isAutoCleaned
    ? namesKeptWithOffers(node.retention, base, directory, node, offered)
    : null;
  return (decision) =>
    decision.kind === "take" && decision.isAcceptable && (survivors === null || survivors.has(decision.name));
}

function offerOf(
  node: NodeState,
  { base, address, key }: PeerEntries,
  decision: ListingDecision,
): PeerOffer | null {
  const path = joinVPath(base, decision.name);
  if (path === null) return null;
  switch (decision.kind) {
    case "take":
      return { path, version: decision.theirs, address, key, isSignatureOnly: decision.present };
    case "keep":
      if (decision.conflict) {
        const until = (node.now.mono + CONFLICT_EXPIRY_MS) as MonoMs;
        const { ours, theirs } = decision;
        node.antiEntropy.conflicts.set(path, { ours: ours.image, theirs: theirs.image, address, until });
      }
      if (decision.newSignatures.length === 0) return null;
      return {
        path,
        version: { ...decision.theirs, signatures: decision.newSignatures },
        address,
        key,
        isSignatureOnly: true,
      };
    default:
      return null;
  }
}

export function enqueueOffers(state: AntiEntropyState, offers: readonly PeerOffer[]): void {
  state.backlog = [...state.backlog, ...offers].toSorted(
    (a, b) => b.version.timestamp - a.version.timestamp || (a.path < b.path ? -1 : 1),
  );
}

/**
 * Reconciles base directories again when an image's retry backoff expires, since their listings were processed without
 * that image.
 */
export function retryAfterBackoff(node: NodeState): void {
  shortenUnreportedBackoffs(node.downloads, node.now.mono, (path) =>
    node.problems.list.has(`download ${path}`),
  );
  const bases = new Set<VPath>();
  for (const path of takeExpiredBackoffs(node.downloads, node.now.mono)) {
    // Clear this path's download problem. It is reported again if the next attempt fails too.
    if (!node.downloads.running.has(path) && !node.problems.expiring.has(`download ${path}`))
      setProblem(node, `download ${path}`, null);
    const base = parentOf(path);
    if (base !== null) bases.add(base);
  }
  for (const base of bases) invalidateReconciledBase(node.antiEntropy, base);
}

/**
 * Submits queued offers to admission, up to the limits on concurrent downloads. Each directory may always run one. Idle
 * downloads do not count towards the limits. Otherwise a few signed images without a source, a peer that lists images
 * but does not serve them, or an unresponsive client could delay newer images for minutes each.
 */
export function admitOffers(node: NodeState): void {
  if (node.antiEntropy.backlog.length === 0) return;
  // An offer may depend on records that are about to arrive: the policy and the hooks need them, or its path was deleted.
  if (
    (node.records.verifying > 0 && node.now.mono < node.records.offersHeldUntil) ||
    (node.records.reconciliation !== null && !node.antiEntropy.catchUp.isDone)
  )
    return;
  // The backlog may hold 10,000 offers, so scan it only if something has changed since the last scan.
  const { lastAdmission } = node.antiEntropy;
  const catalog = node.catalog.revision;
  const ended = node.admission.nextTicket - node.admission.uploads.size;
  const { downloadsInflightMax, downloadsPerBaseMax, pendingUploadsMax, requestMs } = node.config.limits;
  const idle = new Set<Download>();
  for (const each of node.downloads.running.values())
    if (isDownloadIdle(each, node.now.mono - requestMs)) idle.add(each);
  const hasChanged = lastAdmission.backlog !== node.antiEntropy.backlog || lastAdmission.catalog !== catalog;
  if (!hasChanged && lastAdmission.ended === ended && lastAdmission.idle === idle.size) return;
  const idleByKey = new Map<string, number>();
  for (const { path } of idle) increment(idleByKey, keyOf(path));
  const activeByKey = new Map<string, number>();
  const activeByBase = new Map<VPath | null, number>();
  let running = 0;
  const count = (path: VPath): void => {
    running += 1;
    increment(activeByKey, keyOf(path));
    increment(activeByBase, parentOf(path));
  };
  for (const each of node.downloads.running.values()) if (!idle.has(each)) count(each.path);
  for (const { sender, path } of node.admission.uploads.values()) if (sender.kind === "peer") count(path);
  const waveBase = running <= WAVE_DOWNLOADS / 4 ? waveBaseOf(node) : null;
  const hasSlot = (path: VPath): boolean => {
    const key = keyOf(path);
    if (!activeByKey.has(key)) return true;
    if (running >= downloadsInflightMax || (idleByKey.get(key) ?? 0) >= IDLE_PER_DIRECTORY_MAX) return false;
    const base = parentOf(path);
    return (activeByBase.get(base) ?? 0) < (base === waveBase ? WAVE_DOWNLOADS : downloadsPerBaseMax);
  };
  const isUnwanted = ({ path, version }: PeerOffer): boolean =>
    isInRetryBackoff(node.downloads, path, version, node.now.mono) ||
    isRejectedByCheck(node, path, version) ||
    failedServerOf(node, path, version) !== null;
  let pending = node.admission.uploads.size;
  /** A listing whose base directory has no free slot. A long backlog consists mostly of its offers. */
  let blocked: ListingKey | null = null;
  const shouldDequeue = (offer: PeerOffer): boolean => {
    // An offer for a path that is already downloading needs no new download slot. It takes over the slot of the
    // download that it supersedes, which may have no source any more.
    const needsSlot = !offer.isSignatureOnly && !node.downloads.running.has(offer.path);
    if (needsSlot && offer.key === blocked) return false;
    if (isUnwanted(offer)) return true; // it is dropped immediately and needs no slot
    if (pending >= pendingUploadsMax / 2) return false;
    if (needsSlot && !hasSlot(offer.path)) {
      if (offer.key !== FOLLOW_LISTING_KEY && isInBulkMode(node)) blocked = offer.key;
      return false;
    }
    // An invalid offer must not take a slot, because it starts no download whose end would release the slot.
    if (validateUpload(node, uploadOf(node, offer)).kind === "refused") return true;
    if (needsSlot) count(offer.path);
    pending += 1;
    return true;
  };
  const offers: PeerOffer[] = [];
  const remaining: PeerOffer[] = [];
  for (const offer of node.antiEntropy.backlog) (shouldDequeue(offer) ? offers : remaining).push(offer);
  node.antiEntropy.backlog = remaining;
  node.antiEntropy.lastAdmission = { backlog: remaining, catalog, ended, idle: idle.size };
  for (const offer of offers) {
    const { path, version, key } = offer;
    if (isUnwanted(offer)) {
      recordOfferDecided(node.antiEntropy, key, node.now.mono, node.config.limits.containedMs);
      if (isRejectedByCheck(node, path, version)) {
        reportRejectedCanary(node, path, version);
        reportRejectedOffer(node, path);
        noteFailedVersion(node, path, version);
      }
      continue;
    }
    receiveUpload(node, uploadOf(node, offer));
  }
}

function uploadOf(node: NodeState, { path, version, address, key }: PeerOffer): Upload {
  const canary = offeredPlan(node, path, version);
  const sender = { kind: "peer", address, listing: key } as const;
  return { sender, path, mode: "replace", version, ...(canary === undefined ? {} : { canary }) };
}

function increment<Key>(counts: Map<Key, number>, key: Key): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}
