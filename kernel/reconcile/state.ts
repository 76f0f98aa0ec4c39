/** Digests of base directories, a server's own and those of its peers, and the offers that wait. */
import { setNewest } from "../bounded.ts";
import type { Version } from "../catalog/version.ts";
import { type Address, type Digest, keyOf, type MonoMs, parentOf, type UnixMs, type VPath } from "../ids.ts";
import type { Glances } from "./glances.ts";

/** A base directory with one digest, as text: what is asked for, covered, and counted. */
export type Key = string;

/** In place of a listing's key, for a version that a follower has named. */
export const OF_FOLLOWER: Key = "";

export type Asking = {
  readonly base: VPath;
  readonly digest: Digest;
  /** Peers that have this digest, first the one that is asked. */
  readonly sources: Address[];
  /** So many of the newest entries are asked for; null: all entries. */
  readonly newest: number | null;
  /** Offers of its listing that are not decided yet; null until there is a listing. */
  open: number | null;
  /** The listing had the digest that was gossiped, so all of it is covered in the end. */
  exact: boolean;
  /** Wall clock, milliseconds since 1970, from which something of it is believed that is signed for later; Infinity. */
  heldUntil: number;
  /** It lacks something of ours. */
  isBehind: boolean;
  attempts: number;
  since: MonoMs;
};

/** A version that a peer has, and that this server wants. It becomes an upload when its download may run. */
export type Offer = {
  readonly path: VPath;
  readonly version: Version;
  readonly address: Address;
  readonly key: Key;
  /** Nothing to fetch: only signatures of a stored image. */
  readonly light: boolean;
};

/** A digest is covered before `until` and `heldUntil`. `isBehind`: a peer with this digest lacks something of ours. */
type Covered = { readonly until: MonoMs; readonly heldUntil: number; readonly isBehind: boolean };

/** `at`: when it was computed. */
type OwnDigest = { readonly digest: Digest; readonly revision: number; readonly at: UnixMs };

export type ReconcileState = {
  /** Of our own base directories. */
  readonly digests: Map<VPath, OwnDigest>;
  readonly asking: Map<Key, Asking>;
  readonly contained: Map<Key, Covered>;
  readonly glances: Glances;
  /** Offers that wait for downloads to end, newest first. */
  backlog: Offer[];
  /** Append-only directories with two images at one name, for the operator. */
  readonly conflicts: Map<VPath, { readonly ours: string; readonly theirs: string; readonly until: MonoMs }>;
  /** When we last told a peer that it is behind. */
  readonly toldAt: Map<string, MonoMs>;
  /** What there was when offers were last let in. */
  admitted: Admitted;
};

type Admitted = {
  readonly backlog: readonly Offer[];
  readonly catalog: number;
  readonly ended: number;
  readonly idle: number;
};

const CONTAINED_MAX = 100_000;
/** One peer is told at most so often that it is behind in one base directory. */
export const TELL_MS = 1_000;
/** A question without an end is given up, so that it can be asked again. */
const ASKING_MS = 60_000;

export function createReconcile(): ReconcileState {
  return {
    digests: new Map(),
    asking: new Map(),
    contained: new Map(),
    glances: new Map(),
    backlog: [],
    conflicts: new Map(),
    toldAt: new Map(),
    admitted: { backlog: [], catalog: 0, ended: 0, idle: 0 },
  };
}

export function keyFor(base: VPath, digest: Digest): Key {
  return `${digest} ${base}`;
}

export function baseOfKey(key: Key): VPath {
  return key.slice(key.indexOf(" ") + 1) as VPath;
}

/** An offer could not be taken just now: the listing is not remembered, so that it is asked for again. */
export function notCovered(state: ReconcileState, key: Key): void {
  const asking = state.asking.get(key);
  if (asking !== undefined) asking.exact = false;
}

/** An offer has been decided: accepted or refused. */
export function decided(state: ReconcileState, key: Key, now: MonoMs, containedMs: number): void {
  const asking = state.asking.get(key);
  if (asking === undefined || asking.open === null) return;
  asking.open -= 1;
  if (asking.open <= 0) finish(state, key, asking, now, containedMs);
}

export function finish(
  state: ReconcileState,
  key: Key,
  asking: Asking,
  now: MonoMs,
  containedMs: number,
): void {
  state.asking.delete(key);
  const { exact, heldUntil, isBehind } = asking;
  if (exact) remember(state, key, { until: (now + containedMs) as MonoMs, heldUntil, isBehind });
}

export function remember(state: ReconcileState, key: Key, covered: Covered): void {
  setNewest(state.contained, key, covered, CONTAINED_MAX);
}

/** A download of this base directory was given up: what was thought to be covered is not. */
export function forgetContained(state: ReconcileState, base: VPath): void {
  forget(state, (each) => each === base);
}

/** The rules of a directory have changed: what was refused from listings before may be wanted now. */
export function forgetContainedOf(state: ReconcileState, key: string): void {
  forget(state, (base) => keyOf(base) === key);
}

/** What no key had signed may be signed by a new one. */
export function forgetAllContained(state: ReconcileState): void {
  forget(state, () => true);
}

/** A directory is not served any more. */
export function forgetBasesOf(state: ReconcileState, key: string): void {
  forgetContainedOf(state, key);
  for (const paths of [state.digests, state.conflicts, state.glances])
    for (const path of paths.keys()) if (keyOf(path) === key) paths.delete(path);
}

/** Also for a listing whose offers are still being taken: its other offers were judged by facts that have changed. */
function forget(state: ReconcileState, isMeant: (base: VPath) => boolean): void {
  for (const key of state.contained.keys()) if (isMeant(baseOfKey(key))) state.contained.delete(key);
  for (const asking of state.asking.values()) if (isMeant(asking.base)) asking.exact = false;
  for (const path of state.conflicts.keys()) {
    const base = parentOf(path);
    if (base !== null && isMeant(base)) state.conflicts.delete(path);
  }
}

/** Drops what is past, and questions that never ended. */
export function expireReconcile(state: ReconcileState, now: MonoMs): void {
  for (const [key, { until }] of state.contained) if (until <= now) state.contained.delete(key);
  for (const [path, { until }] of state.conflicts) if (until <= now) state.conflicts.delete(path);
  for (const [key, at] of state.toldAt) if (now - at > TELL_MS) state.toldAt.delete(key);
  const waiting = new Set(state.backlog.map((offer) => offer.key));
  for (const [key, asking] of state.asking) {
    if (now - asking.since > ASKING_MS && !waiting.has(key)) state.asking.delete(key);
  }
}
