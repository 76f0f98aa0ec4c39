/**
 * Memoised hashing and signing, shared by all simulated hosts.
 *
 * Digests and signatures are pure functions of their input, so sharing the cache does not affect a run. The primitives
 * may come from a different library than the kernel's, provided that the results are identical.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import { sha512_256 } from "@noble/hashes/sha2.js";
import type { SignatureCheck } from "../../../kernel/signatures/payload.ts";
import type { Digest } from "../../../kernel/core/model/ids.ts";
import type { HashName } from "../../../kernel/core/index/packed.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { publicKeyOf, signWithSeed, verifySignature } from "../../../kernel/signatures/verify.ts";
import { toHex } from "../../../kernel/core/base/text.ts";
import { createByteInterner, type ByteInterner } from "./byte-interning.ts";
import { getOrCreate } from "../../invariants/tables.ts";

const CACHE_ENTRIES_MAX = 20_000;

/** The underlying cryptographic functions. A faster platform library can replace the portable default. */
export type CryptoPrimitives = {
  /** Returns the 32-byte BLAKE2b-256 hash. */
  blake2b(bytes: Uint8Array): Uint8Array;
  /** Returns the 32-byte SHA-512/256 hash. */
  sha512(bytes: Uint8Array): Uint8Array;
  /** Verifies an Ed25519 signature in strict mode. The key must be one that `parsePublicKey` accepts. */
  verify(key: PublicKey, payload: Uint8Array, signature: Uint8Array): boolean;
  /** Returns an Ed25519 signature. `secret` is the 32-byte seed of the private key. */
  sign(secret: Uint8Array, payload: Uint8Array): Uint8Array;
  publicKeyOf(secret: Uint8Array): PublicKey;
};

export const PORTABLE_PRIMITIVES: CryptoPrimitives = {
  blake2b: (bytes) => blake2b(bytes, { dkLen: 32 }),
  sha512: sha512_256,
  verify: verifySignature,
  sign: signWithSeed,
  publicKeyOf: (secret) => publicKeyOf(secret) as PublicKey,
};

export type Crypto = Pick<ByteInterner, "shared" | "pack" | "unpack"> & {
  /** Returns the BLAKE2b-256 hash in hexadecimal. */
  digest(bytes: Uint8Array): Digest;
  /** Returns a 32-byte hash. The array is shared, so callers must not modify it. */
  digestBytes(algorithm: HashName, bytes: Uint8Array): Uint8Array;
  verify(check: SignatureCheck): boolean;
  sign(secret: Uint8Array, payload: Uint8Array): Uint8Array;
  publicKeyOf(secret: Uint8Array): PublicKey;
  /** Returns a new instance with the same primitives and empty caches. */
  afresh(): Crypto;
};

export function createCrypto(primitives: CryptoPrimitives = PORTABLE_PRIMITIVES): Crypto {
  const verdicts = createBoundedCache<boolean>();
  const signatures = createBoundedCache<Uint8Array>();
  const publicKeys = createBoundedCache<PublicKey>();
  const interner = createByteInterner({
    "blake2b/256": (bytes) => primitives.blake2b(bytes),
    "sha512/256": (bytes) => primitives.sha512(bytes),
  });

  return {
    ...interner,
    digest: (bytes) => toHex(interner.digest("blake2b/256", bytes)) as Digest,
    digestBytes: (algorithm, bytes) => interner.digest(algorithm, bytes),
    verify({ payload, signature, publicKey }) {
      const key = toHex(publicKey) as PublicKey;
      return verdicts(`${key} ${toHex(signature)} ${toHex(payload)}`, () =>
        primitives.verify(key, payload, signature),
      );
    },
    sign: (secret, payload) =>
      signatures(`${toHex(secret)} ${toHex(payload)}`, () => primitives.sign(secret, payload)),
    publicKeyOf: (secret) => publicKeys(toHex(secret), () => primitives.publicKeyOf(secret)),
    afresh: () => createCrypto(primitives),
  };
}

/** Creates a memoisation cache with string keys. The whole cache is cleared when it reaches `CACHE_ENTRIES_MAX` entries. */
function createBoundedCache<T>(): (name: string, compute: () => T) => T {
  const cache = new Map<string, T>();
  return (name, compute) => {
    if (cache.size >= CACHE_ENTRIES_MAX) cache.clear();
    return getOrCreate(cache, name, compute);
  };
}
