/**
 * Conflict resolution: decides whether a candidate version replaces the one at its path.
 *
 * The same rule applies whether a client uploads the version, a peer lists it, or start-up finds it on disk. The
 * greater version wins (`version.ts` defines the order), so servers with the same configuration converge regardless of
 * the order in which versions arrive.
 */
import { type CatalogEntry, headOf } from "./catalog.ts";
import type { SparseMetadata } from "./sparse-metadata.ts";
import { compareVersions, type VersionRank, type Version } from "./version.ts";

export type ResolutionRules = {
  readonly appendOnly: boolean;
  /** Latest acceptable signing time (Unix time in ms). Later timestamps are rejected as being in the future. */
  readonly latest: number;
  readonly sparse: SparseMetadata;
  /** Returns true if the keep list names the path, which allows a removed version to be restored. */
  readonly isOnKeepList: () => boolean;
  /** Returns true if the pending upload at the path has no client or server left to download from. */
  readonly hasNoSource: () => boolean;
};

export type ConflictResolution =
  /** The candidate is the same image as our version, signed at the same time or later. */
  | { readonly kind: "same"; readonly ours: Version }
  /**
   * The candidate version wins. If `isCommitted` is true, it is already on disk, and we only need to cancel the
   * download of a competing version.
   */
  | { readonly kind: "newer"; readonly ours: Version | null; readonly isCommitted: boolean }
  | { readonly kind: "older"; readonly ours: Version }
  /** The directory is append-only and already has a different image at this path. */
  | { readonly kind: "conflict"; readonly ours: Version }
  /** The candidate's timestamp is too far in the future. */
  | { readonly kind: "future" }
  /** The path's tombstone (`removed`) or high-water mark (`past`) rejects the candidate as a replay. */
  | { readonly kind: "unwelcome"; readonly why: "removed" | "past" };

/** Compares a candidate version with the catalog entry at its path. */
export function resolveConflict(
  entry: CatalogEntry,
  candidate: Version,
  rules: ResolutionRules,
): ConflictResolution {
  const ours = headOf(entry);
  const order = ours === null ? 1 : compareVersions(candidate, ours);
  if (ours !== null && order === 0) return { kind: "same", ours };
  if (candidate.timestamp > rules.latest) return { kind: "future" };
  if (ours !== null && ours.image !== candidate.image && rules.appendOnly) {
    const supersedesOrphan = entry.committed === null && order > 0 && rules.hasNoSource();
    if (!supersedesOrphan) return { kind: "conflict", ours };
  }
  if (ours !== null && order < 0) return { kind: "older", ours };
  if (ours !== null && ours.image === candidate.image) return { kind: "same", ours };
  if (entry.committed?.image === candidate.image) return { kind: "newer", ours, isCommitted: true };
  const why = replayReason(ours, candidate, rules);
  return why === null ? { kind: "newer", ours, isCommitted: false } : { kind: "unwelcome", why };
}

/**
 * Replay protection: returns why an old signature must not be accepted again, or null. The tombstone applies if the
 * path is empty, and also if a backup or another program has restored a version that the tombstone covers. That
 * restored version is left in place.
 */
function replayReason(
  ours: Version | null,
  candidate: VersionRank,
  rules: ResolutionRules,
): "removed" | "past" | null {
  const tombstoneApplies = ours === null || isTombstoned(rules.sparse, ours, rules.isOnKeepList);
  if (tombstoneApplies && isTombstoned(rules.sparse, candidate, rules.isOnKeepList)) return "removed";
  return isDowngrade(rules.sparse, candidate) ? "past" : null;
}

/**
 * Returns true if the tombstone covers `version`. The removed version itself is allowed if the keep list names its
 * path.
 */
export function isTombstoned(
  { floor }: SparseMetadata,
  version: VersionRank,
  isOnKeepList: () => boolean,
): boolean {
  if (floor === null) return false;
  const order = compareVersions(version, floor);
  return order < 0 || (order === 0 && !isOnKeepList());
}

/** Returns true if `version` would be a downgrade: a different, newer image was already published at this path. */
export function isDowngrade({ published }: SparseMetadata, version: VersionRank): boolean {
  return published !== null && published.image !== version.image && compareVersions(version, published) < 0;
}
