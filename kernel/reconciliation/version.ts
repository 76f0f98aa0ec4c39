/**
 * Versions and their ordering (last writer wins).
 *
 * A version consists of a timestamp, an image and the signatures made at exactly that timestamp. Versions are ordered
 * by timestamp and then by image ID. Merging takes the maximum, so it is associative, commutative and idempotent:
 * servers that trust the same keys and have received the same uploads agree, whatever the order of arrival.
 *
 * Signatures with older timestamps are discarded, because keeping them would make merging depend on the order.
 */
import type { ImageId } from "../core/model/ids.ts";
import { compareBytes, compareText } from "../core/base/text.ts";
import { type Provenance, type SignedState, provenanceOf } from "../core/wire/signed-state.ts";

export type Version = Provenance & {
  /** Signing time, in milliseconds since the Unix epoch. */
  readonly timestamp: number;
  readonly image: ImageId;
  /** Between 1 and `VERSION_SIGNATURES_MAX` distinct signatures of 64 bytes each, in byte order. */
  readonly signatures: readonly Uint8Array[];
};

/** The fields that determine the order of two versions. */
export type VersionRank = Pick<Version, "timestamp" | "image">;

/** Maximum number of signatures per version, which is the same as the limit for an upload. */
export const VERSION_SIGNATURES_MAX = 16;

/**
 * Returns the version that a signed state claims: its latest timestamp and up to `VERSION_SIGNATURES_MAX` signatures
 * made at that time. Returns null if the state has no signatures.
 *
 * The result is unverified. Verify each signature before merging, or forged signatures could displace genuine ones.
 */
export function versionOf(state: SignedState): Version | null {
  if (state.signatures.length === 0) return null;
  const timestamp = state.signatures.reduce((latest, each) => Math.max(latest, each.timestamp), 0);
  const latestSignatures = state.signatures.filter((each) => each.timestamp === timestamp);
  return {
    timestamp,
    image: state.image,
    signatures: normaliseSignatures(latestSignatures.map((each) => each.bytes)),
    ...provenanceOf(state),
  };
}

/** Converts a version to the form used in state files and listings. */
export function stateOf(version: Version): SignedState {
  const { image, timestamp, signatures } = version;
  return { image, signatures: signatures.map((bytes) => ({ timestamp, bytes })), ...provenanceOf(version) };
}

/** Returns the version with the block size that its index has. */
export function withLargeBlocks<T extends Provenance>(version: T, isLarge: boolean): T {
  const { hasLargeBlocks: _, ...rest } = version;
  return { ...rest, ...(isLarge && { hasLargeBlocks: true }) } as T;
}

/**
 * Returns a negative number if `b` wins, and 0 if the versions are equal. Image IDs are lowercase hex, which sorts like
 * bytes.
 */
export function compareVersions(a: VersionRank, b: VersionRank): number {
  return a.timestamp - b.timestamp || compareText(a.image, b.image);
}

/**
 * Returns the greater version, or the union of the signatures if the versions are equal. All signatures must be
 * verified.
 */
export function mergeVersions(a: Version, b: Version): Version {
  const order = compareVersions(a, b);
  if (order !== 0) return order > 0 ? a : b;
  return { ...a, signatures: normaliseSignatures([...a.signatures, ...b.signatures]) };
}

/**
 * Sorts and deduplicates signatures. Keeps the smallest if there are too many, so that arrival order does not matter.
 */
function normaliseSignatures(signatures: readonly Uint8Array[]): readonly Uint8Array[] {
  const sorted = signatures.toSorted(compareBytes);
  const distinct = sorted.filter((each, at) => at === 0 || compareBytes(each, sorted[at - 1] ?? each) !== 0);
  return distinct.slice(0, VERSION_SIGNATURES_MAX);
}

/** An `append` upload only creates its path. A `replace` upload may also replace the version there. */
export type UploadMode = "append" | "replace";

/** Returns only the fields that order versions. */
export function rankOf({ timestamp, image }: VersionRank): VersionRank {
  return { timestamp, image };
}

/** Returns the rank of the newest version, or null if all are null. */
export function newestOf(versions: readonly (VersionRank | null)[]): VersionRank | null {
  const [newest] = versions.filter((each) => each !== null).toSorted((a, b) => compareVersions(b, a));
  return newest === undefined ? null : rankOf(newest);
}
