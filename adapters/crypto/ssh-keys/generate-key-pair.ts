/**
 * Generates Ed25519 key pairs in OpenSSH format, for the short-lived clusters of demos and tests.
 *
 * Source: OpenSSH, PROTOCOL.key.
 */
import { createPrivateKey, createPublicKey, randomBytes } from "node:crypto";
import { encodeSshString } from "./ssh-encoding.ts";

export type KeyPair = {
  /** Text of a private key file. */
  readonly private: string;
  /** An `authorized_keys` line, without the trailing newline. */
  readonly public: string;
};

const KEY_TYPE = "ssh-ed25519";
const SEED_BYTES = 32;
const CIPHER_BLOCK_BYTES = 8; // Block size of the cipher `none`.
const BASE64_LINE_LENGTH = 70;
/** PKCS #8 prefix that precedes an Ed25519 seed (RFC 8410 section 7). */
const PKCS8_HEAD = Buffer.from("302e020100300506032b657004220420", "hex");

export function newKeyPair(comment = ""): KeyPair {
  return keyPairOf(randomBytes(SEED_BYTES), comment);
}

/** @param seed  the 32-byte private key of RFC 8032 section 5.1.5 */
export function keyPairOf(seed: Uint8Array, comment = ""): KeyPair {
  const key = createPrivateKey({ key: pkcs8Of(seed), format: "der", type: "pkcs8" });
  const publicBytes = createPublicKey(key).export({ format: "der", type: "spki" }).subarray(-SEED_BYTES);
  const blob = Buffer.concat([encodeSshString(KEY_TYPE), encodeSshString(publicBytes)]);
  const check = randomBytes(4);
  const secret = [
    check,
    check,
    encodeSshString(KEY_TYPE),
    encodeSshString(publicBytes),
    encodeSshString(Buffer.concat([seed, publicBytes])),
    encodeSshString(comment),
  ];
  const length = secret.reduce((sum, part) => sum + part.length, 0);
  const padding = Buffer.from(Array.from({ length: -length & (CIPHER_BLOCK_BYTES - 1) }, (_, at) => at + 1));
  const keyCount = Buffer.from([0, 0, 0, 1]);
  const encoded = Buffer.concat([
    Buffer.from("openssh-key-v1\0"),
    ...["none", "none", ""].map(encodeSshString),
    keyCount,
    encodeSshString(blob),
    encodeSshString(Buffer.concat([...secret, padding])),
  ]);
  const lines = encoded.toString("base64").match(new RegExp(`.{1,${BASE64_LINE_LENGTH}}`, "g")) ?? [];
  const text = [
    "-----BEGIN OPENSSH PRIVATE KEY-----",
    ...lines,
    "-----END OPENSSH PRIVATE KEY-----",
    "",
  ].join("\n");
  return { private: text, public: `${KEY_TYPE} ${blob.toString("base64")} ${comment}`.trimEnd() };
}

/** Wraps a seed in PKCS #8, the format that Node's crypto module accepts. */
export function pkcs8Of(seed: Uint8Array): Buffer {
  return Buffer.concat([PKCS8_HEAD, seed]);
}
