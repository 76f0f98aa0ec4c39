/**
 * Verifies Ed25519 signatures with OpenSSL on Node's thread pool, never on the main thread, at about 10,000 per second
 * per core. Results are cached, because every peer that announces an image presents the same signatures.
 */
import { createHash, createPublicKey, type KeyObject, verify } from "node:crypto";
import type { SignatureCheck } from "../kernel/signature/payload.ts";
import { BoundedMap } from "./bounded-map.ts";
import type { Verifier } from "./port.ts";

const ANSWERS_MAX = 65_536; // Result cache size. At 64 characters per entry, it uses at most 10 MiB.
const KEYS_MAX = 1_024; // Key cache size. Each directory uses only a few keys.
const KEY_BYTES = 32;
const SIGNATURE_BYTES = 64;

export function createVerifier(): Verifier {
  const answers = new BoundedMap<boolean>(ANSWERS_MAX);
  const keys = new BoundedMap<KeyObject | null>(KEYS_MAX);

  function keyOf(bytes: Uint8Array): KeyObject | null {
    const x = Buffer.from(bytes).toString("base64url");
    const known = keys.get(x);
    if (known !== undefined) return known;
    const key = loadKey(x);
    keys.set(x, key);
    return key;
  }

  function check(one: SignatureCheck, done: (holds: boolean) => void): void {
    if (one.publicKey.length !== KEY_BYTES || one.signature.length !== SIGNATURE_BYTES) return done(false);
    const name = createHash("sha256")
      .update(one.publicKey)
      .update(one.signature)
      .update(one.payload)
      .digest("base64");
    const known = answers.get(name);
    if (known !== undefined) return done(known);
    const key = keyOf(one.publicKey);
    if (key === null) return done(false);
    verify(null, one.payload, key, one.signature, (error, holds) => {
      const answer = error === null && holds;
      answers.set(name, answer);
      done(answer);
    });
  }

  return {
    verify(checks, done) {
      if (checks.length === 0) return done([]);
      const holds = checks.map(() => false);
      let open = checks.length;
      for (const [at, one] of checks.entries()) {
        check(one, (answer) => {
          holds[at] = answer;
          open -= 1;
          if (open === 0) done(holds);
        });
      }
    },
  };
}

/**
 * Imports a public key, or returns null if it is not a point on the curve. Weak keys were already rejected when the key
 * files were read.
 */
function loadKey(x: string): KeyObject | null {
  try {
    return createPublicKey({ key: { kty: "OKP", crv: "Ed25519", x }, format: "jwk" });
  } catch {
    return null;
  }
}
