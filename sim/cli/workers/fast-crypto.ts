/**
 * Native and WebAssembly implementations of the hash and signature primitives, using the same libraries as the daemon.
 * They return the same results as the kernel's portable code, but are many times faster.
 */
import { createHash, createPrivateKey, createPublicKey, type KeyObject, sign, verify } from "node:crypto";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { fromHex, toHex } from "../../../kernel/core/base/text.ts";
import type { CryptoPrimitives } from "../../world/determinism/cached-crypto.ts";
import { createFastBlake2b } from "./fast-blake2b.ts";

const SIGNATURE_BYTES = 64;
/** The PKCS #8 prefix that precedes a 32-byte Ed25519 secret key (RFC 8410, section 7). */
const PKCS8_PREFIX = fromHex("302e020100300506032b657004220420");
const CACHED_KEYS_MAX = 1_000;

export async function createFastCrypto(): Promise<CryptoPrimitives> {
  const blake2b = await createFastBlake2b();
  const publicKey = cachedKeys((hex) => {
    const x = Buffer.from(hex, "hex").toString("base64url");
    return createPublicKey({ key: { kty: "OKP", crv: "Ed25519", x }, format: "jwk" });
  });
  const privateKey = cachedKeys((hex) =>
    createPrivateKey({ key: Buffer.concat([PKCS8_PREFIX, fromHex(hex)]), format: "der", type: "pkcs8" }),
  );
  return {
    blake2b,
    sha512: (bytes) => toUint8Array(createHash("sha512-256").update(bytes).digest()),
    verify: (key, payload, signature) =>
      signature.length === SIGNATURE_BYTES && verify(null, payload, publicKey(key), signature),
    sign: (secret, payload) => toUint8Array(sign(null, payload, privateKey(toHex(secret)))),
    publicKeyOf(secret) {
      const { x = "" } = createPublicKey(privateKey(toHex(secret))).export({ format: "jwk" });
      return toHex(Buffer.from(x, "base64url")) as PublicKey;
    },
  };
}

function cachedKeys(create: (hex: string) => KeyObject): (hex: string) => KeyObject {
  const keys = new Map<string, KeyObject>();
  return (hex) => {
    const key = keys.get(hex) ?? create(hex);
    if (keys.size >= CACHED_KEYS_MAX) keys.clear();
    keys.set(hex, key);
    return key;
  };
}

/** Copies a `Buffer` into a plain `Uint8Array`, the only byte type that the kernel uses. */
function toUint8Array(bytes: Buffer): Uint8Array {
  return new Uint8Array(bytes);
}
