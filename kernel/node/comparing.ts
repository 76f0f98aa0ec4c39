/** Between reconciliation and the rest of the node: digests of our own, listings of others, and what is taken from them. */
import { unreachable } from "../assert.ts";
import { revisionOf, takeDirty, takeReceded } from "../catalog/catalog.ts";
import { listingBytes } from "../catalog/listings.ts";
import { speaksFeature } from "../features/feature.ts";
import { agree } from "../gossip/state.ts";
import { sendTo, sendWave, watchesWithin } from "../gossip/rounds.ts";
import { peersOf, strangersOf } from "../gossip/view.ts";
import {
  type Address,
  type Digest,
  type MonoMs,
  type VPath,
  keyOf,
  parentOf,
  parseDigest,
  parseVPath,
} from "../ids.ts";
import { isPage, membersOf, pageOf, textIn } from "../page.ts";
import { sample } from "../prng.ts";
import { admit, receive } from "../publish/publish.ts";
import type { Upload } from "../publish/state.ts";
import {
  type ReconcileOut,
  type ReconcileView,
  type Take,
  decided,
  forgetContained,
  heardDigest,
  letIn,
  listingFailed,
  nextTakes,
  ownDigestChanged,
  putDigest,
} from "../reconcile/reconcile.ts";
import { isListed, keptIn } from "../retention/retention.ts";
import { ask, connectionTo } from "../rpc/links.ts";
import { type Download, isIdle } from "../fetch/state.ts";
import { digestOf, digestOfListing } from "../wire/state-file.ts";
import { endedBy, hasWaited, offeredPlan, refusedOffered } from "../canary/plans.ts";
import { isRefused } from "../hooks/owed.ts";
import { isAvoided, takeUnavoided } from "../downloads/avoided.ts";
import { levelsDiffer } from "../problems/texts.ts";
import { type NodeState, type Tag, trace } from "./state.ts";
import { problem } from "../problems/state.ts";
import { operation } from "../operations.ts";

export const DIGEST_INLINE_BYTES = 64 * 1024;

const POLLS_AT_ONCE = 3;
/** A longer page is read member by member. */
const PAGE_AT_ONCE_BYTES = 1024 * 1024;

/** Asks configured peers for their base directories: at the start, when no peer is heard, and now and then. */
export function poll(node: NodeState, silent: boolean): void {
  const { limits } = node.config;
  node.life.pollAt = (node.now.mono + (silent ? limits.silenceMs : limits.listingIntervalMs)) as MonoMs;
  const places = [...strangersOf(node.gossip.view), ...peersOf(node.gossip.view)];
  const addresses = places.map((place) => place.address);
  for (const address of sample(node.life.prng, addresses, POLLS_AT_ONCE)) {
    const op = operation(node.life.operations, { kind: "page", address });
    node.out.push({ kind: "http_get", op, address, path: "/base-dirs/" });
  }
}

/** `{"/dir": {"hash": "..."}, ...}` */
export function readBaseDirsPage(node: NodeState, address: Address, body: Uint8Array): void {
  for (const [path, digest] of parseBaseDirsPage(body)) {
    reconcileOuts(node, heardDigest(node.reconcile, path, digest, address, reconcileView(node)));
  }
}

export function parseBaseDirsPage(body: Uint8Array): readonly (readonly [VPath, Digest])[] {
  const found: (readonly [VPath, Digest])[] = [];
  const members = body.length > PAGE_AT_ONCE_BYTES ? membersOf(body) : Object.entries(pageOf(body) ?? {});
  for (const [key, value] of members) {
    const path = parseVPath(key);
    const digest = isPage(value) ? parseDigest(textIn(value, "hash") ?? "") : null;
    if (path !== null && digest !== null) found.push([path, digest]);
  }
  return found;
}

export function refreshDigests(node: NodeState): void {
  for (const base of takeDirty(node.catalog)) {
    if (!node.directories.paths.has(`/${keyOf(base)}` as VPath)) continue; // of a directory that has gone
    const revision = revisionOf(node.catalog, base);
    const { bytes, sameSince } = listingBytes(node.catalog, base, node.config.limits.longListingEntries);
    const known = node.reconcile.digests.get(base);
    // A commit leaves the listing as it was.
    if (known?.revision === sameSince) setOwnDigest(node, base, known.digest, revision);
    else if (bytes.length <= DIGEST_INLINE_BYTES) setOwnDigest(node, base, digestOf(bytes), revision);
    // These bytes change only with the revision, and the digest of an old revision is dropped.
    else
      node.out.push({
        kind: "digest",
        op: operation(node.life.operations, { kind: "own_digest", base, revision }),
        bytes,
      });
  }
}

export function setOwnDigest(node: NodeState, base: VPath, digest: Digest, revision: number): void {
  if (revisionOf(node.catalog, base) !== revision) return; // a newer one is on its way
  const before = node.reconcile.digests.get(base);
  putDigest(node.reconcile, base, { digest, revision, at: node.now.wall });
  agree(node.gossip, null);
  const receded = takeReceded(node.catalog, base);
  if (before?.digest === digest) return;
  if (receded) {
    forgetContained(node.reconcile, base); // what we had is news again
  } else if (before !== undefined) {
    ownDigestChanged(node.reconcile, base, before.digest, node.now.mono, node.config.limits.containedMs);
  }
  const watches = watchesWithin(node.gossip.view, base, node.watch.paths.keys());
  sendWave(
    node.gossip.view,
    base,
    { type: "Reconcile", path: base, digest, watches },
    node.life.prng,
    node.out,
  );
}

export function ownDigest(node: NodeState, base: VPath): Digest | null {
  const known = node.reconcile.digests.get(base);
  if (known === undefined) return revisionOf(node.catalog, base) === 0 ? EMPTY_DIGEST : null;
  return known.digest;
}

const EMPTY_DIGEST = digestOfListing([]);

export function reconcileView(node: NodeState): ReconcileView {
  return {
    config: node.config,
    catalog: node.catalog,
    now: node.now,
    ownDigest: (base) => ownDigest(node, base),
    isAlone: (path) => (node.downloads.running.get(path)?.aloneSince ?? null) !== null,
    isListed: (path) => isListed(node.retention, path),
    hasWaited: (base) => hasWaited(node, base),
    givesNewest: (address) => givesNewest(node, address),
    keptWith: (base, directory, offered) =>
      keptIn(node.retention, base, directory, { catalog: node.catalog, now: node.now }, offered),
  };
}

/** Before a connection is open its packets tell: a server without the feature would answer with the whole listing. */
function givesNewest({ links, gossip, config }: NodeState, address: Address): boolean {
  const conn = links.dialled.get(address);
  const line = conn === undefined ? undefined : links.conns.get(conn);
  const side = line?.open === true ? line : (gossip.view.listed.get(address)?.occupant ?? undefined);
  return speaksFeature(config, "short-listings") && speaksFeature(side, "short-listings");
}

export function reconcileOuts(node: NodeState, outs: readonly ReconcileOut[]): void {
  for (const each of outs) {
    switch (each.kind) {
      case "ask_listing": {
        const conn = connectionTo(node.links, each.address, node.now.mono, node.out);
        const until = (node.now.mono + node.config.limits.requestMs) as MonoMs;
        const tag: Tag = { kind: "listing", key: each.key };
        const part = each.newest === null ? {} : { part: { newest: each.newest } };
        if (
          conn === null ||
          !ask(node.links, conn, { type: "GetBaseDir", path: each.base, ...part }, until, tag, node.out)
        ) {
          reconcileOuts(node, listingFailed(node.reconcile, each.key));
        } else trace(node, "listing_asked", { base: each.base, address: each.address });
        break;
      }
      case "tell_behind": {
        const peer = node.gossip.view.listed.get(each.address)?.occupant ?? null;
        const digest = ownDigest(node, each.base);
        if (peer === null || digest === null) break;
        sendTo(
          node.gossip.view,
          peer,
          { type: "Reconcile", path: each.base, digest, watches: new Map() },
          node.out,
        );
        break;
      }
      case "other_levels":
        levelsDiffer(node, each.directory, each);
        break;
      default:
        unreachable(each);
    }
  }
}

/** What was given up a while ago may be offered again: listings that were covered without it are not. */
export function takeAgain(node: NodeState): void {
  const bases = new Set<VPath>();
  for (const path of takeUnavoided(node.downloads, node.now.mono)) {
    // If it is so still, it is told again.
    if (!node.downloads.running.has(path) && !node.problems.sightings.has(`download ${path}`))
      problem(node, `download ${path}`, null);
    const base = parentOf(path);
    if (base !== null) bases.add(base);
  }
  for (const base of bases) forgetContained(node.reconcile, base);
}

/** Downloads of one key that get nothing: beyond it those of others go on there one by one. */
const IDLE_OF_KEY_MAX = 128;

/**
 * Offers of listings become uploads, as far as downloads may run; one of each key always may. Idle downloads keep no place:
 * otherwise a few signed images without a holder, a peer that lists them and gives none, or a client that does not answer,
 * would hold up newer images for minutes each.
 */
export function admitTakes(node: NodeState): void {
  if (node.reconcile.backlog.length === 0) return;
  // Ten thousand may wait: they are looked at only when something has come or ended since the last look.
  const { admitted } = node.reconcile;
  const catalog = node.catalog.revision;
  const ended = node.publish.nextTicket - node.publish.uploads.size;
  const { downloadsInflightMax, downloadsPerBaseMax, pendingUploadsMax, requestMs } = node.config.limits;
  const idle = new Set<Download>();
  for (const each of node.downloads.running.values())
    if (isIdle(each, node.now.mono - requestMs)) idle.add(each);
  const isOld = admitted.backlog !== node.reconcile.backlog || admitted.catalog !== catalog;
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
  for (const { origin, path } of node.publish.uploads.values()) if (origin.kind === "peer") count(path);
  const hasPlace = (path: VPath): boolean => {
    const key = keyOf(path);
    if (!ofKey.has(key)) return true;
    if (running >= downloadsInflightMax || (idleOfKey.get(key) ?? 0) >= IDLE_OF_KEY_MAX) return false;
    return (ofBase.get(parentOf(path)) ?? 0) < downloadsPerBaseMax;
  };
  const isUnwanted = ({ path, version }: Take): boolean =>
    isAvoided(node.downloads, path, version, node.now.mono) ||
    isRefused(node, path, version) ||
    endedBy(node, path, version) !== null;
  let pending = node.publish.uploads.size;
  const allows = (take: Take): boolean => {
    if (isUnwanted(take)) return true; // it is decided at once, and takes the place of none that waits
    if (pending >= pendingUploadsMax / 2) return false;
    // A newer image takes the place of the download that runs: the older one may have no holder any more.
    const needsPlace = !take.light && !node.downloads.running.has(take.path);
    if (needsPlace && !hasPlace(take.path)) return false;
    // No download would end for it, so nothing would give its place to the next offer.
    if (admit(node, uploadOf(node, take)).kind === "refused") return true;
    if (needsPlace) count(take.path);
    pending += 1;
    return true;
  };
  const takes = nextTakes(node.reconcile, allows);
  letIn(node.reconcile, { backlog: node.reconcile.backlog, catalog, ended, idle: idle.size });
  for (const take of takes) {
    const { path, version, key } = take;
    if (isUnwanted(take)) {
      decided(node.reconcile, key, node.now.mono, node.config.limits.containedMs);
      if (isRefused(node, path, version)) refusedOffered(node, path, version);
      continue;
    }
    receive(node, uploadOf(node, take));
  }
}

function uploadOf(node: NodeState, { path, version, address, key }: Take): Upload {
  const canary = offeredPlan(node, path, version);
  const origin = { kind: "peer", address, listing: key } as const;
  return { origin, path, mode: "replace", version, ...(canary === undefined ? {} : { canary }) };
}

function add<Key>(counts: Map<Key, number>, key: Key): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}
