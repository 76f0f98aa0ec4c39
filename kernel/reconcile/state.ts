/**
 * State of anti-entropy: this server's digests, the peer digests that are being or have been reconciled, and the queue
 * of offers.
 */
import { setNewest } from "../bounded.ts";
import type { Version } from "../catalog/version.ts";
import { type Address, type Digest, keyOf, type MonoMs, parentOf, type UnixMs, type VPath } from "../ids.ts";
import type { Glances } from "./glances.ts";

/** Identifies one listing, as the string "DIGEST BASE_DIRECTORY". */
export type Key = string;

/** The listing key used for a version that came from a peer's `Follow` message and not from a listing. */
export const OF_FOLLOWER: Key = "";

export type Asking = {
  readonly base: VPath;
  readonly digest: Digest;
  /** Peers that have this digest. The listing is requested from the first peer. */
  readonly sources: Address[];
  /** Number of newest entries requested, or null for the full listing. */
  readonly newest: number | null;
  /** Number of offers from this listing that are still undecided. Null until the listing arrives. */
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
  attempts: number;
  since: MonoMs;
};

/** A version that a peer has and this server wants. It is submitted to admission when a download slot is free. */
export type Offer = {
  readonly path: VPath;
  readonly version: Version;
  readonly address: Address;
  readonly key: Key;
  /** True if the image is already stored, so that only signatures are added and no download is needed. */
  readonly isSignatureOnly: boolean;
};

/**
 * A reconciled digest. It expires at `until` or `recheckAt`, whichever is first. `isBehind` means that peers with this
 * digest are missing some of our versions.
 */
type Covered = { readonly until: MonoMs; readonly recheckAt: number; readonly isBehind: boolean };

/** The digest of one of our base directories, with the catalog revision and the time at which it was computed. */
type OwnDigest = { readonly digest: Digest; readonly revision: number; readonly at: UnixMs };

export type ReconcileState = {
  /** The current digest of each of our base directories. */
  readonly digests: Map<VPath, OwnDigest>;
  readonly inFlight: Map<Key, Asking>;
  readonly reconciled: Map<Key, Covered>;
  readonly partialListings: Glances;
  /** Offers that are waiting for a download slot, newest first. */
  backlog: Offer[];
  /** Paths in append-only directories where a peer has a different image. They are shown to the operator. */
  readonly conflicts: Map<VPath, { readonly ours: string; readonly theirs: string; readonly until: MonoMs }>;
  /** When we last notified each peer that it is behind, keyed by address and base directory. */
  readonly lagNotifiedAt: Map<string, MonoMs>;
  /** Snapshot taken when offers were last admitted, used to skip the backlog scan if nothing has changed. */
  lastAdmission: Admitted;
};

type Admitted = {
  readonly backlog: readonly Offer[];
  readonly catalog: number;
  readonly ended: number;
  readonly idle: number;
};

const CONTAINED_MAX = 100_000;
/** Minimum interval between notifications to a peer that it is behind in one base directory. */
export const TELL_MS = 1_000;
/** Time after which an unfinished reconciliation is abandoned, so that it can be started again. */
const ASKING_MS = 60_000;

export function createReconcile(): ReconcileState {
  return {
    digests: new Map(),
    inFlight: new Map(),
    reconciled: new Map(),
    partialListings: new Map(),
    backlog: [],
    conflicts: new Map(),
    lagNotifiedAt: new Map(),
    lastAdmission: { backlog: [], catalog: 0, ended: 0, idle: 0 },
  };
}

export function keyFor(base: VPath, digest: Digest): Key {
  return `${digest} ${base}`;
}

export function baseOfKey(key: Key): VPath {
  return key.slice(key.indexOf(" ") + 1) as VPath;
}

/**
 * Prevents a listing from being cached as reconciled after one of its offers failed temporarily, so that it is
 * requested again.
 */
export function notCovered(state: ReconcileState, key: Key): void {
  const asking = state.inFlight.get(key);
  if (asking !== undefined) asking.exact = false;
}

/**
 * Records that one of a listing's offers was accepted or rejected, and finishes the reconciliation after the last
 * offer.
 */
export function decided(state: ReconcileState, key: Key, now: MonoMs, containedMs: number): void {
  const asking = state.inFlight.get(key);
  if (asking === undefined || asking.undecided === null) return;
  asking.undecided -= 1;
  if (asking.undecided <= 0) finish(state, key, asking, now, containedMs);
}

export function finish(
  state: ReconcileState,
  key: Key,
  asking: Asking,
  now: MonoMs,
  containedMs: number,
): void {
  state.inFlight.delete(key);
  const { exact, recheckAt: heldUntil, isBehind } = asking;
  if (exact) remember(state, key, { until: (now + containedMs) as MonoMs, recheckAt: heldUntil, isBehind });
}

export function remember(state: ReconcileState, key: Key, covered: Covered): void {
  setNewest(state.reconciled, key, covered, CONTAINED_MAX);
}

/** Invalidates the reconciled digests of a base directory, for example after a download there was aborted. */
export function forgetContained(state: ReconcileState, base: VPath): void {
  forget(state, (each) => each === base);
}

/**
 * Invalidates the reconciled digests of a directory whose rules changed, since previously rejected versions may now be
 * wanted.
 */
export function forgetContainedOf(state: ReconcileState, key: string): void {
  forget(state, (base) => keyOf(base) === key);
}

/** Invalidates all reconciled digests. Called when the keys change, since rejected signatures may now be valid. */
export function forgetAllContained(state: ReconcileState): void {
  forget(state, () => true);
}

/** Discards all anti-entropy state of a directory that is no longer served. */
export function forgetBasesOf(state: ReconcileState, key: string): void {
  forgetContainedOf(state, key);
  for (const paths of [state.digests, state.conflicts, state.partialListings])
    for (const path of paths.keys()) if (keyOf(path) === key) paths.delete(path);
}

/**
 * Invalidates the matching reconciled digests and conflicts. Running reconciliations are affected too, since their
 * decisions are outdated.
 */
function forget(state: ReconcileState, isMeant: (base: VPath) => boolean): void {
  for (const key of state.reconciled.keys()) if (isMeant(baseOfKey(key))) state.reconciled.delete(key);
  for (const asking of state.inFlight.values()) if (isMeant(asking.base)) asking.exact = false;
  for (const path of state.conflicts.keys()) {
    const base = parentOf(path);
    if (base !== null && isMeant(base)) state.conflicts.delete(path);
  }
}

/** Removes expired cache entries and reconciliations that never finished. */
export function expireReconcile(state: ReconcileState, now: MonoMs): void {
  for (const [key, { until }] of state.reconciled) if (until <= now) state.reconciled.delete(key);
  for (const [path, { until }] of state.conflicts) if (until <= now) state.conflicts.delete(path);
  for (const [key, at] of state.lagNotifiedAt) if (now - at > TELL_MS) state.lagNotifiedAt.delete(key);
  const waiting = new Set(state.backlog.map((offer) => offer.key));
  for (const [key, asking] of state.inFlight) {
    if (now - asking.since > ASKING_MS && !waiting.has(key)) state.inFlight.delete(key);
  }
}
