/** Which of the keys that a user trusts have signed a version. The checks themselves are made outside of the kernel. */
import type { SignatureCheck } from "./payload.ts";
import { fromHex } from "../text.ts";
import type { PublicKey } from "./public-key.ts";

export type Signers = {
  readonly keys: readonly PublicKey[];
  /** Of those with an `expiry-time`, in milliseconds since 1970: what they have signed for later does not count. */
  readonly ends?: ReadonlyMap<PublicKey, number>;
};

/** Every key with every signature, key by key. */
export function checksBy(
  { keys }: Signers,
  payload: Uint8Array,
  signatures: readonly Uint8Array[],
): readonly SignatureCheck[] {
  return keys.flatMap((key) =>
    signatures.map((signature) => ({ payload, signature, publicKey: fromHex(key) })),
  );
}

export type SignedBy = {
  readonly signers: readonly PublicKey[];
  /** Have signed, after their date. */
  readonly expired: readonly PublicKey[];
};

/** @param holds  the answers to `checksBy` */
export function signedBy({ keys, ends }: Signers, timestamp: number, holds: readonly boolean[]): SignedBy {
  const width = keys.length === 0 ? 0 : holds.length / keys.length;
  const all = keys.filter((_, at) => holds.slice(at * width, (at + 1) * width).includes(true));
  const isExpired = (key: PublicKey): boolean => timestamp > (ends?.get(key) ?? Infinity);
  return { signers: all.filter((key) => !isExpired(key)), expired: all.filter(isExpired) };
}
