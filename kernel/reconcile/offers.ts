/**
 * The queue of offers: versions that peers have and this server wants, learned from a listing or a `Follow` message.
 * Offers wait in a backlog, newest first, and are submitted to admission as download slots become free.
 */
import { endedBy, offeredPlan, planOffered, refusedOffered } from "../canary/plans.ts";
import { type Entry, getEntry } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import { compareVersions, stateOf } from "../catalog/version.ts";
import { type Config, directoryAt, type DirectoryConfig } from "../config.ts";
import { isAvoided, takeUnavoided } from "../downloads/avoided.ts";
import { type Download, isIdle } from "../fetch/state.ts";
import { isPeersHost } from "../gossip/view.ts";
import { isRefused } from "../hooks/owed.ts";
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
} from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { admit, receive } from "../publish/publish.ts";
import type { Upload } from "../publish/state.ts";
import { isListed, keptIn } from "../retention/state.ts";
import { proofOf, speaks } from "../rpc/links.ts";
import { mayTakeNews } from "../trust/following.ts";
import type { Notification } from "../wire/message.ts";
import type { Listing } from "../wire/signed-state.ts";
import { compareListings, type Decision } from "./compare.ts";
import { decided, forgetContained, type Key, OF_FOLLOWER, type Offer, type ReconcileState } from "./state.ts";

export const BACKLOG_MAX = 10_000;
/**
 * How long a conflict between two images is remembered. Nothing signals its end, but listings that still conflict renew
 * it much sooner.
 */
const CONFLICT_MS = 3_600_000;
/**
 * Maximum number of idle downloads per directory. Beyond it, the directory's other offers are downloaded one at a time.
 */
const IDLE_OF_KEY_MAX = 128;

/** Entries of one base directory that a peer has listed or announced. */
type Named = {
  readonly base: VPath;
  readonly directory: DirectoryConfig;
  readonly listing: Listing;
  readonly address: Address;
  readonly key: Key;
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
 * Queues the version in a peer's `Follow` message, which may arrive before the peer's upload record is durable.
 * Duplicates are ignored.
 */
export function newsCame(
  node: NodeState,
  conn: ConnId,
  { path, image, timestamp, signatures, canary }: Extract<Notification, { type: "Follow" }>,
): void {
  const address = node.connections.conns.get(conn)?.address;
  if (address === undefined || !isPeersHost(node.gossip.view, address) || !speaks(node.connections, conn, "follow"))
    return;
  if (proofOf(node.connections, conn)?.by === "cluster" && !mayTakeNews(node, address)) return;
  const version = { timestamp, image, signatures };
  const isSame = (each: Upload | Offer): boolean =>
    each.path === path && compareVersions(each.version, version) === 0;
  for (const upload of node.admission.uploads.values()) if (isSame(upload)) return;
  if (canary !== undefined) planOffered(node, path, version, canary);
  const { backlog } = node.antiEntropy;
  const base = parentOf(path);
  const directory = base === null ? null : directoryOfBase(node.config, base);
  if (base === null || directory === null || backlog.length >= BACKLOG_MAX || backlog.some(isSame)) return;
  const name = nameOf(path);
  const named: Named = { base, directory, listing: [[name, stateOf(version)]], address, key: OF_FOLLOWER };
  enqueue(node.antiEntropy, offersOf(node, named, [[name, getEntry(node.catalog, path)]]).offers);
}

/** Compares a peer's entries with our entries (`here`), and returns the decisions and the resulting offers. */
export function offersOf(
  node: NodeState,
  named: Named,
  here: readonly (readonly [name: string, entry: Entry])[],
): { readonly decisions: readonly Decision[]; readonly offers: readonly Offer[] } {
  const latest = node.now.wall + node.config.limits.futureSkewMs;
  const decisions = compareListings(here, named.listing, (name) => {
    const path = `${named.base}/${name}` as VPath;
    return {
      appendOnly: named.directory.appendOnly,
      latest,
      sparse: rareAt(node.catalog.sparse, path),
      isOnKeepList: () => isListed(node.retention, path),
      hasNoSource: () => (node.downloads.running.get(path)?.sourceLostSince ?? null) !== null,
    };
  });
  const isWanted = wantedIn(node, named, decisions);
  const offers = decisions.flatMap((decision) => {
    const offer = offerOf(node, named, decision);
    return offer !== null && (offer.isSignatureOnly || isWanted(decision)) ? [offer] : [];
  });
  return { decisions, offers };
}

/** Returns a filter that rejects images that were removed, or that retention would remove as soon as they arrived. */
function wantedIn(
  node: NodeState,
  { base, directory, listing }: Named,
  decisions: readonly Decision[],
): (decision: Decision) => boolean {
  const offers = new Set(decisions.filter(({ kind }) => kind === "take").map(({ name }) => name));
  const offered = listing
    .filter(([name]) => offers.has(name))
    .map(([name, { signatures }]) => ({
      name,
      since: signatures.reduce((least, { timestamp }) => Math.min(least, timestamp), Infinity),
    }));
  const isCleaned = directory.autoClean && offered.length > 0;
  const kept = isCleaned ? keptIn(node.retention, base, directory, node, offered) : null;
  return (decision) =>
    decision.kind === "take" && decision.isAcceptable && (kept === null || kept.has(decision.name));
}

function offerOf(node: NodeState, { base, address, key }: Named, decision: Decision): Offer | null {
  const path = joinVPath(base, decision.name);
  if (path === null) return null;
  switch (decision.kind) {
    case "take":
      return { path, version: decision.theirs, address, key, isSignatureOnly: decision.present };
    case "keep":
      if (decision.conflict) {
        const until = (node.now.mono + CONFLICT_MS) as MonoMs;
        const { ours, theirs } = decision;
        node.antiEntropy.conflicts.set(path, { ours: ours.image, theirs: theirs.image, until });
      }
      if (decision.newSignatures.length === 0) return null;
      return { path, version: { ...decision.theirs, signatures: decision.newSignatures }, address, key, isSignatureOnly: true };
    default:
      return null;
  }
}

export function enqueue(state: ReconcileState, offers: readonly Offer[]): void {
  state.backlog = [...state.backlog, ...offers].toSorted(
    (a, b) => b.version.timestamp - a.version.timestamp || (a.path < b.path ? -1 : 1),
  );
}

/**
 * Reconciles base directories again when an image's retry backoff expires, since their listings were processed without
 * that image.
 */
export function offerAgain(node: NodeState): void {
  const bases = new Set<VPath>();
  for (const path of takeUnavoided(node.downloads, node.now.mono)) {
    // Clear the problem. It is reported again if the next attempt fails too.
    if (!node.downloads.running.has(path) && !node.problems.expiring.has(`download ${path}`))
      problem(node, `download ${path}`, null);
    const base = parentOf(path);
    if (base !== null) bases.add(base);
  }
  for (const base of bases) forgetContained(node.antiEntropy, base);
}

/**
 * Submits queued offers to admission, up to the limits on concurrent downloads. Each directory may always run one. Idle
 * downloads do not count towards the limits. Otherwise a few signed images without a source, a peer that lists images
 * but does not serve them, or an unresponsive client could delay newer images for minutes each.
 */
export function admitOffers(node: NodeState): void {
  if (node.antiEntropy.backlog.length === 0) return;
  // The backlog may hold 10,000 offers, so scan it only if something has changed since the last scan.
  const { lastAdmission: admitted } = node.antiEntropy;
  const catalog = node.catalog.revision;
  const ended = node.admission.nextTicket - node.admission.uploads.size;
  const { downloadsInflightMax, downloadsPerBaseMax, pendingUploadsMax, requestMs } = node.config.limits;
  const idle = new Set<Download>();
  for (const each of node.downloads.running.values())
    if (isIdle(each, node.now.mono - requestMs)) idle.add(each);
  const isOld = admitted.backlog !== node.antiEntropy.backlog || admitted.catalog !== catalog;
  if (!isOld && admitted.ended === ended && admitted.idle === idle.size) return;
  const idleOfKey = new Map<string, number>();
  for (const { path } of idle) add(idleOfKey, keyOf(path));
  const ofKey = new Map<string, number>();
  const ofBase = new Map<VPath | null, number>();
  let running = 0;
  const count = (path: VPath): void => {
    running += 1;
    add(ofKey, keyOf(path));
    add(ofBase, parentOf(path));
  };
  for (const each of node.downloads.running.values()) if (!idle.has(each)) count(each.path);
  for (const { origin, path } of node.admission.uploads.values()) if (origin.kind === "peer") count(path);
  const hasPlace = (path: VPath): boolean => {
    const key = keyOf(path);
    if (!ofKey.has(key)) return true;
    if (running >= downloadsInflightMax || (idleOfKey.get(key) ?? 0) >= IDLE_OF_KEY_MAX) return false;
    return (ofBase.get(parentOf(path)) ?? 0) < downloadsPerBaseMax;
  };
  const isUnwanted = ({ path, version }: Offer): boolean =>
    isAvoided(node.downloads, path, version, node.now.mono) ||
    isRefused(node, path, version) ||
    endedBy(node, path, version) !== null;
  let pending = node.admission.uploads.size;
  const allows = (offer: Offer): boolean => {
    if (isUnwanted(offer)) return true; // it is dropped immediately and needs no slot
    if (pending >= pendingUploadsMax / 2) return false;
    // A newer image reuses the slot of the running download that it supersedes, which may have no source any more.
    const needsPlace = !offer.isSignatureOnly && !node.downloads.running.has(offer.path);
    if (needsPlace && !hasPlace(offer.path)) return false;
    // An invalid offer must not take a slot, because it starts no download whose end would release the slot.
    if (admit(node, uploadOf(node, offer)).kind === "refused") return true;
    if (needsPlace) count(offer.path);
    pending += 1;
    return true;
  };
  const offers: Offer[] = [];
  const rest: Offer[] = [];
  for (const offer of node.antiEntropy.backlog) (allows(offer) ? offers : rest).push(offer);
  node.antiEntropy.backlog = rest;
  node.antiEntropy.lastAdmission = { backlog: rest, catalog, ended, idle: idle.size };
  for (const offer of offers) {
    const { path, version, key } = offer;
    if (isUnwanted(offer)) {
      decided(node.antiEntropy, key, node.now.mono, node.config.limits.containedMs);
      if (isRefused(node, path, version)) refusedOffered(node, path, version);
      continue;
    }
    receive(node, uploadOf(node, offer));
  }
}

function uploadOf(node: NodeState, { path, version, address, key }: Offer): Upload {
  const canary = offeredPlan(node, path, version);
  const origin = { kind: "peer", address, listing: key } as const;
  return { origin, path, mode: "replace", version, ...(canary === undefined ? {} : { canary }) };
}

function add<Key>(counts: Map<Key, number>, key: Key): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}
