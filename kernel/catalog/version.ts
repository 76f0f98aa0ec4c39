/**
 * The winner rule. A version of a path is (timestamp, image, the signatures made at exactly that timestamp); the
 * winner is the maximum of (timestamp, image id as bytes). Merging is then associative, commutative and idempotent:
 * servers with equal keys that have heard the same uploads agree, whatever the order of arrival.
 *
 * Signatures of older timestamps are not kept: with them, merging would depend on the order.
 */
import type { ImageId } from "../ids.ts";
import { compareBytes, compareText } from "../text.ts";
import type { SignedState, Signing } from "../wire/signed-state.ts";

export type Version = {
  /** Milliseconds since 1970. */
  readonly timestamp: number;
  readonly image: ImageId;
  /** 64 bytes each, sorted by bytes, without equals, 1 to `VERSION_SIGNATURES_MAX`. */
  readonly signatures: readonly Uint8Array[];
  /** Of an image that was signed before: how it came first, as far as this server knows. Never part of a listing. */
  readonly first?: Signing;
};

/** What decides between two versions. */
export type Rank = Pick<Version, "timestamp" | "image">;

/** As many as an upload may be signed with. */
export const VERSION_SIGNATURES_MAX = 16;

/**
 * The version that a state claims: its largest timestamp and the signatures made then, at most
 * `VERSION_SIGNATURES_MAX`; null without a signature. A claim until each signature was verified: only verified ones
 * may be merged, so that made-up signatures never push out real ones.
 */
export function versionOf(state: SignedState): Version | null {
  if (state.signatures.length === 0) return null;
  const timestamp = state.signatures.reduce((most, each) => Math.max(most, each.timestamp), 0);
  const made = state.signatures.filter((each) => each.timestamp === timestamp);
  const version = { timestamp, image: state.image, signatures: smallest(made.map((each) => each.bytes)) };
  return state.first === undefined ? version : { ...version, first: state.first };
}

/** What a version looks like in a state file and in a listing. */
export function stateOf({ image, timestamp, signatures, first }: Version): SignedState {
  const state = { image, signatures: signatures.map((bytes) => ({ timestamp, bytes })) };
  return first === undefined ? state : { ...state, first };
}

/** An image that is signed again still knows how it came first. */
export function signedAgain(before: Version | null, after: Version): Version {
  if (before?.image !== after.image) return after;
  const { timestamp, signatures } = before.first ?? before;
  return timestamp < (after.first ?? after).timestamp
    ? { ...after, first: { timestamp, signatures } }
    : after;
}

/**
 * Whether a version is the way back from another one: it is signed for the very next moment. Canary releases and `ciruela release
 * stop` do that, and all other uploads leave that moment free, so each server knows a version that was taken back.
 */
export function takesBack(version: Rank, before: Rank): boolean {
  return version.timestamp === before.timestamp + WAY_BACK_MS && version.image !== before.image;
}
export const WAY_BACK_MS = 1;

/**
 * When an upload is signed: now, but later than the newest version and the way back from it. The millisecond is even, so that of two
 * uploads that do not know of each other neither looks like the way back from the other.
 */
export function freeMoment(now: number, newest: number): number {
  const least = newest + WAY_BACK_MS + 1;
  return Math.max(now - (now % 2), least + (least % 2));
}

/** Negative when `b` wins, 0 when both are the same version. Lowercase hex orders as its bytes do. */
export function compareVersions(a: Rank, b: Rank): number {
  return a.timestamp - b.timestamp || compareText(a.image, b.image);
}

/** The greater version; of one version, its signatures from both sides. All given signatures were verified. */
export function mergeVersions(a: Version, b: Version): Version {
  const order = compareVersions(a, b);
  if (order !== 0) return order > 0 ? a : b;
  return { ...a, signatures: smallest([...a.signatures, ...b.signatures]) };
}

/** Sorted, without equals. Of too many the smallest are kept, so that the order of arrival does not matter. */
function smallest(signatures: readonly Uint8Array[]): readonly Uint8Array[] {
  const sorted = signatures.toSorted(compareBytes);
  const distinct = sorted.filter((each, at) => at === 0 || compareBytes(each, sorted[at - 1] ?? each) !== 0);
  return distinct.slice(0, VERSION_SIGNATURES_MAX);
}

/** An `append` upload only creates its path. A `replace` upload may also replace the version there. */
export type UploadMode = "append" | "replace";
