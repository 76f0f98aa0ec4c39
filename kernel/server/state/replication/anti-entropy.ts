/**
 * State of anti-entropy: this server's digests, the peer digests that are being or have been reconciled, and the queue
 * of offers.
 */
import { setNewest } from "../../../core/base/bounded-map.ts";
import type { Version } from "../../../reconciliation/version.ts";
import {
  type Address,
  type Digest,
  keyOf,
  type MonoMs,
  parentOf,
  type UnixMs,
  type VPath,
} from "../../../core/model/ids.ts";
import { type CatchUpState, createCatchUpState } from "./catch-up.ts";
import { type CopySurvey, createCopySurvey } from "./copy-survey.ts";
import type { PartialListings } from "./partial-listing.ts";

/** Identifies one listing, as the string "DIGEST BASE_DIRECTORY". */
export type ListingKey = string;

/** Placeholder listing key for a version that we learned of from a peer's `Follow` message instead of a listing. */
export const FOLLOW_LISTING_KEY: ListingKey = "";

export type Reconciliation = {
  readonly base: VPath;
  readonly digest: Digest;
  /** Peers that have this digest. The listing is requested from the first peer. */
  readonly sources: Address[];
  /** For a partial listing, the number of newest entries requested. Null if the full listing was requested. */
  readonly newest: number | null;
  /**
   * Number of offers from this listing that admission has not yet accepted or rejected. Null until the listing arrives.
   */
  undecided: number | null;
  /** True if the listing matched the gossiped digest, so that the digest can be cached as reconciled afterwards. */
  exact: boolean;
  /**
   * Wall-clock time (Unix milliseconds) at which a future-dated entry of the listing becomes valid. Infinity if there
   * is none.
   */
  recheckAt: number;
  /** True if the peer is missing versions that we have. */
  isBehind: boolean;
  /** Set if the listing has a removed version, which only a peer that supports records will remove or report. */
  needsRecords?: boolean;
  attempts: number;
  since: MonoMs;
};

/** A version that a peer has and this server wants. It is submitted to admission when a download slot is free. */
export type PeerOffer = {
  readonly path: VPath;
  readonly version: Version;
  readonly address: Address;
  readonly key: ListingKey;
  /** True if the image is already stored, so that only signatures are added and no download is needed. */
  readonly isSignatureOnly: boolean;
};

/**
 * A reconciled digest. It expires at `until` or `recheckAt`, whichever is first. `isBehind` means that peers with this
 * digest are missing some of our versions.
 */
type ReconciledDigest = {
  readonly until: MonoMs;
  readonly recheckAt: number;
  readonly isBehind: boolean;
} & Pick<Reconciliation, "needsRecords">;

/** The digest of one of our base directories, with the catalog revision and the time at which it was computed. */
type OwnDigest = { readonly digest: Digest; readonly revision: number; readonly at: UnixMs };

/** A version that a peer lists and that this server does not take, for a reason that no other problem reports. */
export type Difference = Pick<PeerOffer, "version" | "address" | "key"> & {
  readonly code:
    | "peer_version_future"
    | "peer_version_deleted"
    | "peer_version_halted"
    | "peer_version_replayed";
  readonly since: MonoMs;
  readonly seenAt: MonoMs;
};

export type AntiEntropyState = {
  /** The current digest of each of our base directories. */
  readonly digests: Map<VPath, OwnDigest>;
  readonly inFlight: Map<ListingKey, Reconciliation>;
  readonly reconciled: Map<ListingKey, ReconciledDigest>;
  readonly partialListings: PartialListings;
  readonly catchUp: CatchUpState;
  readonly copySurvey: CopySurvey;
  /** Offers that are waiting for a download slot, newest first. */
  backlog: PeerOffer[];
  /** Paths in append-only directories where a peer has a different image. They are shown to the operator. */
  readonly conflicts: Map<
    VPath,
    { readonly ours: string; readonly theirs: string; readonly address: Address; readonly until: MonoMs }
  >;
  readonly differences: Map<VPath, Difference>;
  /** When we last notified each peer that it is behind, keyed by address and base directory. */
  readonly lagNotifiedAt: Map<string, MonoMs>;
  /** Snapshot taken when offers were last admitted, used to skip the backlog scan if nothing has changed. */
  lastAdmission: AdmissionSnapshot;
};

type AdmissionSnapshot = {
  readonly backlog: readonly PeerOffer[];
  readonly catalog: number;
  readonly ended: number;
  readonly idle: number;
};

export const RECONCILED_DIGESTS_MAX = 100_000;
/** Minimum interval between notifications to a peer that it is behind in one base directory. */
export const LAG_NOTICE_INTERVAL_MS = 1_000;
/** Time after which an unfinished reconciliation is abandoned, so that it can be started again. */
const RECONCILIATION_TIMEOUT_MS = 60_000;

export function createAntiEntropyState(): AntiEntropyState {
  return {
    digests: new Map(),
    inFlight: new Map(),
    reconciled: new Map(),
    partialListings: new Map(),
    catchUp: createCatchUpState(),
    copySurvey: createCopySurvey(),
    backlog: [],
    conflicts: new Map(),
    differences: new Map(),
    lagNotifiedAt: new Map(),
    lastAdmission: { backlog: [], catalog: 0, ended: 0, idle: 0 },
  };
}

export function listingKeyOf(base: VPath, digest: Digest): ListingKey {
  return `${digest} ${base}`;
}

export function baseOfKey(key: ListingKey): VPath {
  return key.slice(key.indexOf(" ") + 1) as VPath;
}

/**
 * Prevents a listing from being cached as reconciled after one of its offers failed temporarily, so that it is
 * requested again.
 */
export function markListingIncomplete(state: AntiEntropyState, key: ListingKey): void {
  const reconciliation = state.inFlight.get(key);
  if (reconciliation !== undefined) reconciliation.exact = false;
}

/**
 * Records that one of a listing's offers was accepted or rejected, and finishes the reconciliation after the last
 * offer.
 */
export function recordOfferDecided(
  state: AntiEntropyState,
  key: ListingKey,
  now: MonoMs,
  containedMs: number,
): void {
  const reconciliation = state.inFlight.get(key);
  if (reconciliation === undefined || reconciliation.undecided === null) return;
  reconciliation.undecided -= 1;
  if (reconciliation.undecided <= 0) finishReconciliation(state, key, reconciliation, now, containedMs);
}

export function finishReconciliation(
  state: AntiEntropyState,
  key: ListingKey,
  reconciliation: Reconciliation,
  now: MonoMs,
  containedMs: number,
): void {
  state.inFlight.delete(key);
  const { exact, recheckAt, isBehind, needsRecords } = reconciliation;
  const until = (now + containedMs) as MonoMs;
  if (exact)
    cacheReconciledDigest(state, key, { until, recheckAt, isBehind, ...(needsRecords && { needsRecords }) });
}

export function cacheReconciledDigest(
  state: AntiEntropyState,
  key: ListingKey,
  entry: ReconciledDigest,
): void {
  setNewest(state.reconciled, key, entry, RECONCILED_DIGESTS_MAX);
}

/**
 * Forgets which peer digests of a base directory were reconciled, so that their listings are fetched again, for example
 * after an aborted download.
 */
export function invalidateReconciledBase(state: AntiEntropyState, base: VPath): void {
  invalidate(state, (each) => each === base);
}

/**
 * Invalidates the reconciled digests of a directory whose rules changed, since previously rejected versions may now be
 * wanted.
 */
export function invalidateReconciledDirectory(state: AntiEntropyState, key: string): void {
  invalidate(state, (base) => keyOf(base) === key);
}

/**
 * Forgets all reconciled peer digests, so that listings are fetched again. Called when the upload keys change, since
 * rejected signatures may now be valid.
 */
export function invalidateAllReconciled(state: AntiEntropyState): void {
  invalidate(state, () => true);
}

/** Discards all anti-entropy state of a directory that is no longer served. */
export function discardAntiEntropyState(state: AntiEntropyState, key: string): void {
  invalidateReconciledDirectory(state, key);
  for (const paths of [state.digests, state.conflicts, state.differences, state.partialListings])
    for (const path of paths.keys()) if (keyOf(path) === key) paths.delete(path);
}

/**
 * Invalidates the matching reconciled digests and conflicts. Running reconciliations are affected too, since their
 * decisions are outdated.
 */
function invalidate(state: AntiEntropyState, matches: (base: VPath) => boolean): void {
  for (const key of state.reconciled.keys()) if (matches(baseOfKey(key))) state.reconciled.delete(key);
  for (const reconciliation of state.inFlight.values())
    if (matches(reconciliation.base)) reconciliation.exact = false;
  for (const path of state.conflicts.keys()) {
    const base = parentOf(path);
    if (base !== null && matches(base)) state.conflicts.delete(path);
  }
}

/** Removes expired cache entries and reconciliations that never finished. */
export function expireAntiEntropy(state: AntiEntropyState, now: MonoMs): void {
  for (const [key, { until }] of state.reconciled) if (until <= now) state.reconciled.delete(key);
  for (const [path, { until }] of state.conflicts) if (until <= now) state.conflicts.delete(path);
  for (const [key, at] of state.lagNotifiedAt)
    if (now - at > LAG_NOTICE_INTERVAL_MS) state.lagNotifiedAt.delete(key);
  const waiting = new Set(state.backlog.map((offer) => offer.key));
  for (const [key, reconciliation] of state.inFlight) {
    if (now - reconciliation.since > RECONCILIATION_TIMEOUT_MS && !waiting.has(key))
      state.inFlight.delete(key);
  }
}
