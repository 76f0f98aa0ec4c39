/**
 * Verifies Ed25519 signatures with OpenSSL on Node's thread pool, at about 10,000 per second
 * per core. Results are cached, because every peer that announces an image presents the same signatures.
 */
import { createHash, createPublicKey, type KeyObject, verify } from "node:crypto";
import type { SignatureCheck } from "../../../kernel/signatures/payload.ts";
import { startsWithSmallOrderPoint } from "../../../kernel/signatures/small-order.ts";
import { BoundedMap } from "../../process/bounded-map.ts";
import type { Verifier } from "../../runtime/ports.ts";
import { tryOr } from "../../process/io/os-error.ts";

const RESULT_CACHE_MAX = 16_384; // Result cache size. At 64 characters per entry, it uses at most 3 MiB.
const KEY_CACHE_MAX = 1_024; // Key cache size. Each directory uses only a few keys.
/** An occasional signature is verified on the calling thread, which costs less than waking another one. */
const INLINE_INTERVAL_MS = 5;
const KEY_BYTES = 32;
const SIGNATURE_BYTES = 64;

export function createVerifier(): Verifier {
  const results = new BoundedMap<boolean>(RESULT_CACHE_MAX);
  const keys = new BoundedMap<KeyObject | null>(KEY_CACHE_MAX);
  let inlineAt = 0;

  function keyOf(bytes: Uint8Array): KeyObject | null {
    const x = Buffer.from(bytes).toString("base64url");
    const cached = keys.get(x);
    if (cached !== undefined) return cached;
    const key = startsWithSmallOrderPoint(bytes) ? null : loadKey(x);
    keys.set(x, key);
    return key;
  }

  function check(item: SignatureCheck, done: (valid: boolean) => void): void {
    if (item.publicKey.length !== KEY_BYTES || item.signature.length !== SIGNATURE_BYTES) return done(false);
    const cacheKey = createHash("sha256")
      .update(item.publicKey)
      .update(item.signature)
      .update(item.payload)
      .digest("base64");
    const cached = results.get(cacheKey);
    if (cached !== undefined) return done(cached);
    const key = keyOf(item.publicKey);
    if (key === null || startsWithSmallOrderPoint(item.signature)) return done(false);
    const finish = (valid: boolean): void => {
      results.set(cacheKey, valid);
      done(valid);
    };
    const { payload, signature } = item;
    if (performance.now() < inlineAt)
      return verify(null, payload, key, signature, (error, valid) => finish(error === null && valid));
    inlineAt = performance.now() + INLINE_INTERVAL_MS;
    finish(tryOr(false, () => verify(null, payload, key, signature)));
  }

  return {
    verify(checks, done) {
      if (checks.length === 0) return done([]);
      const valid = checks.map(() => false);
      let remaining = checks.length;
      for (const [at, item] of checks.entries()) {
        check(item, (verified) => {
          valid[at] = verified;
          remaining -= 1;
          // Frames that arrived with the signature, such as a pushed index, must reach the kernel before the result.
          if (remaining === 0) queueMicrotask(() => done(valid));
        });
      }
    },
  };
}

/** Imports a public key, or returns null if it is not a point on the curve. */
function loadKey(x: string): KeyObject | null {
  return tryOr(null, () => createPublicKey({ key: { kty: "OKP", crv: "Ed25519", x }, format: "jwk" }));
}
