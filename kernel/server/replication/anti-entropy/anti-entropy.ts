/**
 * Anti-entropy: brings this server up to date when a peer gossips a different digest for a base directory.
 *
 *   digest differs -> fetch listing -> compare entries -> queue newer versions -> digest reconciled
 *
 * Reconciliation only pulls. If the peer is the one that is behind, we send it our digest so that it starts its own
 * pull. Reconciled digests are cached for `containedMs`; otherwise a lagging peer would trigger a fetch in every gossip
 * round. For long listings, we request the newest entries first (`replication/partial-listing.ts`).
 *
 * A listing is untrusted input. This module only queues candidates (`download-queue.ts`), and `admission/admission.ts` verifies
 * their signatures before any download starts. `docs/dev/architecture.md` traces a digest from the datagram to the
 * download.
 */
import { hasOverdueCanary, recordListedPlans } from "../../releases/canary/commit-gate.ts";
import { advertisedHeadAt, type CatalogEntry } from "../../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { directoryAt } from "../../../boundary/config.ts";
import { supportsFeature } from "../../../core/features/feature.ts";
import { peersOf, unresponsiveAddressesOf, peerAt } from "../../../gossip/peer-table.ts";
import { type Address, type Digest, parseDigest, parseVPath, type VPath } from "../../../core/model/ids.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import {
  isJsonObject,
  streamPageFields,
  parseJsonPage,
  stringFieldOf,
} from "../../../boundary/status/status-page-parser.ts";
import { sample } from "../../../core/base/prng.ts";
import { reportLevelMismatch } from "../../monitoring/problems/image-problems.ts";
import type { Request, Response } from "../../../core/wire/messages/message-types.ts";
import type { Listing } from "../../../core/wire/signed-state.ts";
import { digestOfListing, encodeListing } from "../../../core/wire/files/state-file.ts";
import type { ListingDecision } from "../../../reconciliation/compare-listing.ts";
import { recordComparedListing, recordPolledDigests } from "./catch-up.ts";
import { reviewConflicts } from "./conflicts.ts";
import { DIGEST_INLINE_BYTES, ownDigest } from "./digests.ts";
import {
  chooseListingRequest,
  recordFullComparison,
  clearPartialListings,
} from "../../state/replication/partial-listing.ts";
import { BACKLOG_MAX, directoryOfBase, enqueueOffers, isBaseOf, offersOf } from "./download-queue.ts";
import {
  baseOfKey,
  finishReconciliation,
  type ListingKey,
  listingKeyOf,
  LAG_NOTICE_INTERVAL_MS,
} from "../../state/replication/anti-entropy.ts";
import { receivePeerRecords } from "../../records/receive-records.ts";
import { handlePeerLogDigest, requestLogComparison } from "../../records/reconcile-logs.ts";
import { forgetHolder, recordHolder } from "../../maintenance/scrub/missing-paths.ts";
import { requestPage, sendGossip, sendPeerRequest } from "../../state/network-effects.ts";
import { forgetDifferences, hasRecords, recordDifferences } from "./differences.ts";
import { listingOfResponse } from "../../cluster/membership/large-blocks.ts";

export const RECONCILIATIONS_MAX = 64;
/** Number of entries requested in a partial listing, as a fraction of the limit `longListingEntries`. */
const PARTIAL_LISTING_FRACTION = 1 / 4;
export const SOURCES_MAX = 8;
const ATTEMPTS_MAX = 3;
const PEERS_PER_POLL = 3;
/** A `/base-dirs/` response larger than this is parsed one field at a time. */
const WHOLE_PARSE_BYTES_MAX = 1024 * 1024;

/**
 * Polls a few configured peers for their base directory digests. Runs at startup, periodically, and when no gossip
 * arrives.
 */
export function pollPeerDigests(node: NodeState): void {
  const candidates = [...unresponsiveAddressesOf(node.gossip.view), ...peersOf(node.gossip.view)];
  const addresses = candidates.map((peer) => peer.address);
  // A running peer that sends us no gossip is reached only by polls, and a sample of a large cluster would rarely include it.
  const tcpOnly = [...node.gossip.view.listed.values()].flatMap(({ address, probes }) =>
    probes?.reported === "tcp_only" ? [address] : [],
  );
  for (const address of new Set(
    [addresses, tcpOnly].flatMap((each) => sample(node.runtime.prng, each, PEERS_PER_POLL)),
  ))
    requestPage(node, { kind: "page", address }, "/base-dirs/");
}

/** Handles a peer's `/base-dirs/` response, which has the form `{"/dir": {"hash": "..."}, ...}`. */
export function readBaseDirsPage(node: NodeState, address: Address, body: Uint8Array): void {
  const digests = parseBaseDirsPage(body);
  recordPolledDigests(node, address, digests);
  for (const [path, digest] of digests) handlePeerDigest(node, path, digest, address);
  // The page omits a base directory whose last path was deleted, so no listing would bring us the digest of the peer's log.
  const listed = new Set(digests.map(([base]) => base));
  if ([...node.catalog.bases.keys()].some((base) => !listed.has(base))) requestLogComparison(node, address);
}

export function parseBaseDirsPage(body: Uint8Array): readonly (readonly [VPath, Digest])[] {
  const found: (readonly [VPath, Digest])[] = [];
  const fields =
    body.length > WHOLE_PARSE_BYTES_MAX ? streamPageFields(body) : Object.entries(parseJsonPage(body) ?? {});
  for (const [key, value] of fields) {
    const path = parseVPath(key);
    const digest = isJsonObject(value) ? parseDigest(stringFieldOf(value, "hash") ?? "") : null;
    if (path !== null && digest !== null) found.push([path, digest]);
  }
  return found;
}

/** Handles a peer's digest of a base directory, and requests its listing if the digest is new to us. */
export function handlePeerDigest(node: NodeState, base: VPath, digest: Digest, address: Address): void {
  const state = node.antiEntropy;
  const directory = directoryAt(node.config, base);
  if (directory === undefined) return;
  const own = ownDigest(node, base);
  if (own === digest) clearPartialListings(state.partialListings, base, digest, address);
  if (own === digest) reviewConflicts(node, base, [address]);
  if (own === digest) forgetDifferences(node, base, address);
  if (own === null || (own === digest && !hasOverdueCanary(node, base))) return;
  if (!isBaseOf(directory, base)) return reportLevelMismatch(node, directory, { base, address });
  const key = listingKeyOf(base, digest);
  const reconciled = state.reconciled.get(key);
  const isCached =
    reconciled !== undefined && reconciled.until > node.now.mono && reconciled.recheckAt > node.now.wall;
  if (isCached && (reconciled.needsRecords !== true || hasRecords(node, address))) {
    clearPartialListings(state.partialListings, base, digest, address);
    if (reconciled.isBehind) notifyLaggingPeer(node, base, address);
    return;
  }
  const known = state.inFlight.get(key);
  if (known !== undefined) {
    if (known.sources.length < SOURCES_MAX && !known.sources.includes(address)) known.sources.push(address);
    return;
  }
  if (state.inFlight.size >= RECONCILIATIONS_MAX || state.backlog.length >= BACKLOG_MAX) return;
  // Keep only one listing request in flight per base directory, because its response may make requests to other peers
  // unnecessary.
  for (const each of state.inFlight.values()) if (each.base === base && each.undecided === null) return;
  const { limits } = node.config;
  const isLong = own !== digest && entriesIn(node, base).size >= limits.longListingEntries;
  const requestKind = isLong
    ? chooseListingRequest(
        state.partialListings,
        { base, digest, address },
        supportsPartialListing(node, address),
        node.now.mono,
        limits,
      )
    : "whole";
  if (requestKind === "none") return;
  const newest =
    requestKind === "newest" ? Math.ceil(limits.longListingEntries * PARTIAL_LISTING_FRACTION) : null;
  state.inFlight.set(key, {
    base,
    digest,
    sources: [address],
    newest,
    undecided: null,
    exact: false,
    recheckAt: Infinity,
    isBehind: false,
    attempts: 1,
    since: node.now.mono,
  });
  requestListing(node, key, address, newest);
}

function entriesIn({ catalog }: NodeState, base: VPath): ReadonlyMap<string, CatalogEntry> {
  return catalog.bases.get(base)?.entries ?? new Map();
}

/**
 * Returns true if both sides support partial listings. Until a connection is open, the peer's gossiped features are
 * used.
 */
function supportsPartialListing({ connections, gossip, config }: NodeState, address: Address): boolean {
  const conn = connections.dialled.get(address);
  const connection = conn === undefined ? undefined : connections.conns.get(conn);
  const side = connection?.open === true ? connection : (peerAt(gossip.view, address) ?? undefined);
  return supportsFeature(config, "short-listings") && supportsFeature(side, "short-listings");
}

/**
 * Sends our digest to a peer that is behind, so that it requests our listing. Rate-limited per peer and base directory.
 */
function notifyLaggingPeer(node: NodeState, base: VPath, address: Address): void {
  const key = `${address} ${base}`;
  const notifiedAt = node.antiEntropy.lagNotifiedAt.get(key);
  if (notifiedAt !== undefined && node.now.mono - notifiedAt < LAG_NOTICE_INTERVAL_MS) return;
  node.antiEntropy.lagNotifiedAt.set(key, node.now.mono);
  const peer = peerAt(node.gossip.view, address);
  const digest = ownDigest(node, base);
  if (peer !== null && digest !== null)
    sendGossip(node, peer, { type: "Reconcile", path: base, digest, watches: new Map() });
}

function requestListing(node: NodeState, key: ListingKey, address: Address, newest: number | null): void {
  const base = baseOfKey(key);
  const request: Request = {
    type: "GetBaseDir",
    path: base,
    ...(newest === null ? {} : { part: { newest } }),
  };
  if (sendPeerRequest(node, address, request, { kind: "listing", key }))
    logEvent(node, "listing_asked", { base, address });
  else retryListingRequest(node, key);
}

/** Retries a failed listing request with the next peer that has the same digest. */
export function retryListingRequest(node: NodeState, key: ListingKey): void {
  const state = node.antiEntropy;
  const reconciliation = state.inFlight.get(key);
  if (reconciliation === undefined || reconciliation.undecided !== null) return;
  const before = reconciliation.sources.shift();
  if (reconciliation.sources.length === 0 && before !== undefined && reconciliation.attempts < ATTEMPTS_MAX)
    reconciliation.sources.push(before);
  const [address] = reconciliation.sources;
  if (address === undefined || reconciliation.attempts >= ATTEMPTS_MAX) {
    state.inFlight.delete(key);
    return;
  }
  reconciliation.attempts += 1;
  requestListing(node, key, address, reconciliation.newest);
}

/** Handles a peer's listing response. Hashing a long listing is delegated to the adapter. */
export function handleListingResponse(node: NodeState, key: ListingKey, response: Response): void {
  if (response.type !== "GetBaseDir") return retryListingRequest(node, key);
  const [listing, { canaries }] = [listingOfResponse(response), response];
  if (canaries !== undefined) recordListedPlans(node, baseOfKey(key), listing, canaries);
  for (const address of node.antiEntropy.inFlight.get(key)?.sources.slice(0, 1) ?? []) {
    receivePeerRecords(node, address, response.records);
    handlePeerLogDigest(node, address, response.log);
  }
  const bytes = encodeListing(listing);
  if (bytes.length <= DIGEST_INLINE_BYTES)
    return processListing(node, key, listing, digestOfListing(listing));
  const op = registerOperation(node.runtime.operations, { kind: "listing_digest", key, listing });
  node.effects.push({ kind: "digest", op, bytes });
}

/**
 * Compares a received listing and queues its newer versions. Entries are signed individually, so an unexpected digest
 * does not matter.
 */
export function processListing(node: NodeState, key: ListingKey, listing: Listing, digest: Digest): void {
  const state = node.antiEntropy;
  const reconciliation = state.inFlight.get(key);
  const [address] = reconciliation?.sources ?? [];
  if (reconciliation === undefined || address === undefined || reconciliation.undecided !== null) return;
  const directory = directoryOfBase(node.config, reconciliation.base);
  if (directory === null) {
    state.inFlight.delete(key);
    return;
  }
  reconciliation.exact = digest === reconciliation.digest;
  const { base } = reconciliation;
  const entries = entriesIn(node, base);
  const isWhole = reconciliation.newest === null || reconciliation.exact;
  if (isWhole) forgetHolder(node, base, address);
  const restorable = recordHolder(node, base, address, listing);
  const local = isWhole ? [...entries] : listing.flatMap(([name]) => entryOf(entries, name));
  const { decisions, offers } = offersOf(node, { base, directory, listing, address, key }, local);
  if (isWhole) reviewConflicts(node, base, reconciliation.sources, decisions);
  reconciliation.needsRecords = recordDifferences(
    node,
    { base, directory, address, key, isWhole },
    decisions,
  );
  recordComparedListing(node, key, offers, restorable);
  const validFrom = ({ theirs }: Extract<ListingDecision, { kind: "future" }>): number =>
    theirs.timestamp - node.config.limits.futureSkewMs;
  // If an entry's timestamp is too far in the future, fetch the listing again once it becomes acceptable. This uses the
  // wall clock, so it also works if the clock is adjusted.
  for (const decision of decisions)
    if (decision.kind === "future")
      reconciliation.recheckAt = Math.min(reconciliation.recheckAt, validFrom(decision));
  const behind = decisions.some(
    ({ kind, name }) => kind === "yield" && isListed(node, reconciliation.base, name),
  );
  // If the peer's digest still differs after we have pulled its versions, the peer is behind, unless we only skipped
  // entries with future timestamps.
  reconciliation.isBehind = behind || reconciliation.recheckAt === Infinity;
  if (isWhole) {
    const missingCount = entries.size - listing.length;
    const isFarBehind = offers.length === 0 && missingCount >= node.config.limits.longListingEntries;
    recordFullComparison(
      state.partialListings,
      { base, digest, address },
      isFarBehind ? entries.size : 0,
      node.now.mono,
    );
  }
  const capacity = BACKLOG_MAX - state.backlog.length;
  if (offers.length > capacity) reconciliation.exact = false;
  const queued = offers.slice(0, capacity);
  reconciliation.undecided = queued.length;
  enqueueOffers(state, queued);
  if (reconciliation.undecided === 0)
    finishReconciliation(state, key, reconciliation, node.now.mono, node.config.limits.containedMs);
  if (behind) notifyLaggingPeer(node, base, address);
}

function entryOf(
  entries: ReadonlyMap<string, CatalogEntry>,
  name: string,
): (readonly [string, CatalogEntry])[] {
  const entry = entries.get(name);
  return entry === undefined ? [] : [[name, entry]];
}

function isListed({ catalog }: NodeState, base: VPath, name: string): boolean {
  const path = `${base}/${name}` as VPath;
  return !sparseMetadataAt(catalog.sparse, path).isHidden && advertisedHeadAt(catalog, path) !== null;
}
