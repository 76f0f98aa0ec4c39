/**
 * Determines which of a user's trusted keys have signed a version. The signature checks themselves run outside the
 * kernel.
 */
import type { SignatureCheck } from "./payload.ts";
import { fromHex } from "../core/base/text.ts";
import type { PublicKey } from "./public-key.ts";

export type TrustedSigners = {
  readonly keys: readonly PublicKey[];
  /**
   * Expiry times (Unix time in ms) of the keys that have an `expiry-time`. Signatures with later timestamps are
   * invalid.
   */
  readonly ends?: ReadonlyMap<PublicKey, number>;
};

/** Returns one signature check for every combination of trusted key and signature, grouped by key. */
export function signatureChecksFor(
  { keys }: TrustedSigners,
  payload: Uint8Array,
  signatures: readonly Uint8Array[],
): readonly SignatureCheck[] {
  return keys.flatMap((key) =>
    signatures.map((signature) => ({ payload, signature, publicKey: fromHex(key) })),
  );
}

export type SignerMatches = {
  readonly signers: readonly PublicKey[];
  /** Keys that did sign the version, but with a timestamp after their expiry. */
  readonly expired: readonly PublicKey[];
};

/** Returns the keys that signed a version, given the results (`holds`) of the checks from `signatureChecksFor`. */
export function findSigners(
  { keys, ends }: TrustedSigners,
  timestamp: number,
  holds: readonly boolean[],
): SignerMatches {
  const checksPerKey = keys.length === 0 ? 0 : holds.length / keys.length;
  const all = keys.filter((_, at) => holds.slice(at * checksPerKey, (at + 1) * checksPerKey).includes(true));
  const isExpired = (key: PublicKey): boolean => timestamp > (ends?.get(key) ?? Infinity);
  return { signers: all.filter((key) => !isExpired(key)), expired: all.filter(isExpired) };
}
