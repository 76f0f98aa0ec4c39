// oxlint-disable-next-line typescript/triple-slash-reference -- the only way to load the declarations for this untyped package
/// <reference path="./bcrypt-pbkdf.d.ts" />
/**
 * Parses and decrypts OpenSSH private key files. The public key and cipher name are in plaintext, and the private key
 * is encrypted with a key derived from the passphrase. We have our own small parser because the libraries that support
 * every cipher need native builds.
 *
 * Source: OpenSSH, PROTOCOL.key, PROTOCOL.chacha20poly1305, cipher.c.
 */
import { createDecipheriv, type CipherGCMTypes } from "node:crypto";
import bcrypt from "bcrypt-pbkdf";
import { createSshReader } from "./ssh-encoding.ts";

const MAGIC = "openssh-key-v1\0";
const GCM_TAG_BYTES = 16;
const ED25519_SEED_BYTES = 32;

type Cipher = {
  /** The cipher's name in OpenSSL. */
  readonly name: string;
  readonly keyBytes: number;
  readonly ivBytes: number;
  /** Length of the authentication tag that follows the ciphertext. */
  readonly tagBytes: number;
};

function cipherOf(name: string, keyBytes: number, ivBytes: number, tagBytes = 0): Cipher {
  return { name, keyBytes, ivBytes, tagBytes };
}

const CIPHERS: Readonly<Record<string, Cipher>> = {
  "3des-cbc": cipherOf("des-ede3-cbc", 24, 8),
  "aes128-cbc": cipherOf("aes-128-cbc", 16, 16),
  "aes192-cbc": cipherOf("aes-192-cbc", 24, 16),
  "aes256-cbc": cipherOf("aes-256-cbc", 32, 16),
  "rijndael-cbc@lysator.liu.se": cipherOf("aes-256-cbc", 32, 16),
  "aes128-ctr": cipherOf("aes-128-ctr", 16, 16),
  "aes192-ctr": cipherOf("aes-192-ctr", 24, 16),
  "aes256-ctr": cipherOf("aes-256-ctr", 32, 16),
  "aes128-gcm@openssh.com": cipherOf("aes-128-gcm", 16, 12, GCM_TAG_BYTES),
  "aes256-gcm@openssh.com": cipherOf("aes-256-gcm", 32, 12, GCM_TAG_BYTES),
  // The second half of this cipher's 64-byte key only encrypts SSH packet lengths, so we do not use that half.
  "chacha20-poly1305@openssh.com": cipherOf("chacha20", 64, 0, 16),
};
/** ChaCha20 IV with the block counter set to 1, because block 0 generates the Poly1305 key. */
const CHACHA_IV = Buffer.from("01000000000000000000000000000000", "hex");

export type OpenSshKey = {
  /** Key type from the public key, such as `ssh-ed25519`. */
  readonly type: string;
  readonly publicBlob: Buffer;
  /** Cipher name, or `none` if the key has no passphrase. */
  readonly cipher: string;
  readonly kdf: string;
  readonly salt: Buffer;
  /** Number of rounds of the key derivation function. Each takes tens of milliseconds. */
  readonly rounds: number;
  /** The encrypted private section. The authentication tag, if any, is in `tag`. */
  readonly secret: Buffer;
  readonly tag: Buffer;
};

/** Parses an OpenSSH private key from its PEM block. Returns null if the block is malformed. */
export function parseOpenSsh(block: string): OpenSshKey | null {
  const reader = createSshReader(Buffer.from(block.replace(/-----[^\n]*-----/g, ""), "base64"));
  if (reader.bytes(MAGIC.length).toString("latin1") !== MAGIC) return null;
  const cipher = reader.string().toString("latin1");
  const kdf = reader.string().toString("latin1");
  const options = createSshReader(reader.string());
  const keyCount = reader.uint32();
  const publicBlob = reader.string();
  const secret = reader.string();
  const tag = reader.rest();
  // Like OpenSSH, we support only one key per file.
  if (reader.isTruncated() || keyCount !== 1) return null;
  const type = createSshReader(publicBlob).string().toString("latin1");
  const [salt, rounds] = kdf === "bcrypt" ? [options.string(), options.uint32()] : [Buffer.alloc(0), 0];
  if (options.isTruncated() || type === "") return null;
  return { type, publicBlob, cipher, kdf, salt, rounds, secret, tag };
}

/** Returns true if we support the key's cipher and key derivation function. */
export function canDecrypt({ cipher, kdf }: OpenSshKey): boolean {
  return kdf === "bcrypt" && Object.hasOwn(CIPHERS, cipher);
}

/**
 * Extracts the seed and comment of an Ed25519 key. Returns `locked` if the passphrase is wrong, and `damaged` if the
 * key is malformed.
 *
 * @param passphrase  null for an unencrypted key
 */
export function extractSeed(
  key: OpenSshKey,
  passphrase: string | null,
): { readonly seed: Buffer; readonly comment: string } | "locked" | "damaged" {
  const bytes = passphrase === null ? key.secret : decrypt(key, passphrase);
  if (bytes === null) return "locked";
  const reader = createSshReader(bytes);
  // The private section starts with the same integer twice. If the two differ, the passphrase was wrong or the key is
  // damaged.
  if (reader.uint32() !== reader.uint32()) return passphrase === null ? "damaged" : "locked";
  reader.string(); // Skip the key type.
  reader.string(); // Skip the public key.
  const pair = reader.string();
  if (reader.isTruncated() || pair.length !== 2 * ED25519_SEED_BYTES) return "damaged";
  return { seed: pair.subarray(0, ED25519_SEED_BYTES), comment: reader.string().toString() };
}

/** Decrypts the private section. Returns null if decryption fails, which usually means a wrong passphrase. */
function decrypt({ cipher, salt, rounds, secret, tag }: OpenSshKey, passphrase: string): Buffer | null {
  const cipherSpec = CIPHERS[cipher];
  if (cipherSpec === undefined || tag.length !== cipherSpec.tagBytes) return null;
  const { name, keyBytes, ivBytes } = cipherSpec;
  const derived = Buffer.alloc(keyBytes + ivBytes);
  const pass = Buffer.from(passphrase);
  if (bcrypt.pbkdf(pass, pass.length, salt, salt.length, derived, derived.length, rounds) !== 0) return null;
  const [key, iv] = [derived.subarray(0, keyBytes), derived.subarray(keyBytes)];
  try {
    if (name.endsWith("-gcm")) {
      const gcm = createDecipheriv(name as CipherGCMTypes, key, iv, { authTagLength: GCM_TAG_BYTES });
      gcm.setAuthTag(tag);
      return Buffer.concat([gcm.update(secret), gcm.final()]);
    }
    // We do not verify the Poly1305 authentication tag. Most other ciphers have no tag, and the caller checks anyway
    // that the private key matches the public key.
    const isChacha = name === "chacha20";
    const stream = createDecipheriv(name, isChacha ? key.subarray(0, 32) : key, isChacha ? CHACHA_IV : iv);
    stream.setAutoPadding(false);
    return Buffer.concat([stream.update(secret), stream.final()]);
  } catch {
    return null;
  }
}
