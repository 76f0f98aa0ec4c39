/** State of the initial catch-up, which `replication/anti-entropy/catch-up.ts` tracks for the `/caught-up` probe. */
import type { Address, Digest, MonoMs, VPath } from "../../../core/model/ids.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";

/** The digests that one peer has reported since this server started. */
export type PeerReport = {
  /** The peer's latest digest of each base directory in which this server may still be missing a version. */
  readonly unmatched: Map<VPath, Digest>;
  /** True once the peer has reported all of its base directories. */
  isComplete: boolean;
  seenAt: MonoMs;
  /** When we last requested the peer's digests because they do not fit into one gossip packet. */
  requestedAt: MonoMs | null;
  /** By directory, the keys whose signatures the peer accepts. Requested only if we reject one of its versions. */
  keys: ReadonlyMap<string, readonly string[]> | null;
  keysRequestedAt: MonoMs | null;
};

export type MissingVersion = { readonly path: VPath; readonly version: VersionRank };

export type CatchUpState = {
  isDone: boolean;
  /** The paths and uncompared base directories that we still wait for. Null until the peers have reported; then it only shrinks. */
  awaited: ReadonlySet<VPath> | null;
  /** When we began to wait for the peers that have not reported. Null before the first gossip round. */
  waitingSince: MonoMs | null;
  /** When the first peer's listings count as compared. Null while there are peers and none has reported, even after the catch-up. */
  comparedAt: MonoMs | null;
  /** The size of the peer list when the catch-up ended. */
  listedCount: number;
  readonly reports: Map<Address, PeerReport>;
  /** The versions that we were missing when we compared a listing, by listing key. */
  readonly missing: Map<string, readonly MissingVersion[]>;
  /** The peers' versions that none of our keys has signed, as `PATH IMAGE TIMESTAMP`. */
  readonly unsigned: Set<string>;
  /** The versions that the catch-up has skipped because their keys are revoked. */
  readonly skipped: Map<VPath, MissingVersion>;
};

export function createCatchUpState(): CatchUpState {
  return {
    isDone: false,
    awaited: null,
    waitingSince: null,
    comparedAt: null,
    listedCount: 0,
    reports: new Map(),
    missing: new Map(),
    unsigned: new Set(),
    skipped: new Map(),
  };
}

/** The largest listing. */
const UNSIGNED_MAX = 100_000;

/** Records that none of our keys has signed a peer's version. */
export function recordUnsignedVersion({ isDone, unsigned }: CatchUpState, missing: MissingVersion): void {
  if (!isDone && unsigned.size < UNSIGNED_MAX) unsigned.add(unsignedKeyOf(missing));
}

/** Forgets the rejections in one directory, or in all, because their signatures will be verified again. */
export function forgetUnsignedVersions({ unsigned }: CatchUpState, key: string | null = null): void {
  for (const each of unsigned) if (key === null || each.startsWith(`/${key}/`)) unsigned.delete(each);
}

export function isUnsigned({ unsigned }: CatchUpState, missing: MissingVersion): boolean {
  return unsigned.has(unsignedKeyOf(missing));
}

function unsignedKeyOf({ path, version }: MissingVersion): string {
  return `${path} ${version.image} ${version.timestamp}`;
}
