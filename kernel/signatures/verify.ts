/**
 * Ed25519 signatures, with the strict verification rules of RFC 8032. The daemon may substitute a faster, equivalent
 * verifier.
 */
import * as ed25519 from "@noble/ed25519";
import { sha512 } from "@noble/hashes/sha2.js";
import { assert } from "../core/base/assert.ts";
import { fromHex, toHex } from "../core/base/text.ts";
import type { PublicKey } from "./public-key.ts";

ed25519.hashes.sha512 = sha512; // the library's synchronous API needs a hash function to be supplied

export function verifySignature(key: PublicKey, payload: Uint8Array, signature: Uint8Array): boolean {
  return signature.length === 64 && ed25519.verify(signature, payload, fromHex(key), { zip215: false });
}

/** Signs with a 32-byte secret seed. Only for the simulator and tests; real keys are in key files or agents. */
export function signWithSeed(seed: Uint8Array, payload: Uint8Array): Uint8Array {
  assert(seed.length === 32, "a seed is 32 bytes");
  return ed25519.sign(payload, seed);
}

/** Derives the public key of a secret seed, as 64 lowercase hex digits. */
export function publicKeyOf(seed: Uint8Array): string {
  return toHex(ed25519.getPublicKey(seed));
}
