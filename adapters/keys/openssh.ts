// oxlint-disable-next-line typescript/triple-slash-reference -- only this names a module for a package without types
/// <reference path="./bcrypt-pbkdf.d.ts" />
/**
 * The private key files of OpenSSH. The public half and the cipher stand in the open, the private half is encrypted
 * with what a passphrase gives. A small reader of ours: the libraries that read all ciphers bring native builds.
 *
 * Source: OpenSSH, PROTOCOL.key, PROTOCOL.chacha20poly1305, cipher.c.
 */
import { createDecipheriv, type CipherGCMTypes } from "node:crypto";
import bcrypt from "bcrypt-pbkdf";
import { fieldsOf } from "./fields.ts";

const MAGIC = "openssh-key-v1\0";
const GCM_TAG_BYTES = 16;
const ED25519_SEED_BYTES = 32;

type Cipher = {
  /** Of OpenSSL. */
  readonly name: string;
  readonly keyBytes: number;
  readonly ivBytes: number;
  /** Behind the encrypted part. */
  readonly tagBytes: number;
};

const plain = (name: string, keyBytes: number, ivBytes: number): Cipher => ({
  name,
  keyBytes,
  ivBytes,
  tagBytes: 0,
});

const CIPHERS: Readonly<Record<string, Cipher>> = {
  "3des-cbc": plain("des-ede3-cbc", 24, 8),
  "aes128-cbc": plain("aes-128-cbc", 16, 16),
  "aes192-cbc": plain("aes-192-cbc", 24, 16),
  "aes256-cbc": plain("aes-256-cbc", 32, 16),
  "rijndael-cbc@lysator.liu.se": plain("aes-256-cbc", 32, 16),
  "aes128-ctr": plain("aes-128-ctr", 16, 16),
  "aes192-ctr": plain("aes-192-ctr", 24, 16),
  "aes256-ctr": plain("aes-256-ctr", 32, 16),
  "aes128-gcm@openssh.com": { name: "aes-128-gcm", keyBytes: 16, ivBytes: 12, tagBytes: GCM_TAG_BYTES },
  "aes256-gcm@openssh.com": { name: "aes-256-gcm", keyBytes: 32, ivBytes: 12, tagBytes: GCM_TAG_BYTES },
  // The second half of the key is for lengths of packets.
  "chacha20-poly1305@openssh.com": { name: "chacha20", keyBytes: 64, ivBytes: 0, tagBytes: 16 },
};
/** Its first block has made the key of the tag. */
const CHACHA_IV = Buffer.from("01000000000000000000000000000000", "hex");

export type OpenSshKey = {
  /** `ssh-ed25519`, or another, from the public half. */
  readonly type: string;
  readonly publicBlob: Buffer;
  /** `none` without a passphrase. */
  readonly cipher: string;
  readonly kdf: string;
  readonly salt: Buffer;
  /** Of the function that makes a key of the passphrase; each takes tens of milliseconds. */
  readonly rounds: number;
  /** The encrypted part, and what is behind it. */
  readonly secret: Buffer;
  readonly tag: Buffer;
};

/** What is in a block between its BEGIN and END lines; null when that is damaged. */
export function parseOpenSsh(block: string): OpenSshKey | null {
  const fields = fieldsOf(Buffer.from(block.replace(/-----[^\n]*-----/g, ""), "base64"));
  if (fields.bytes(MAGIC.length).toString("latin1") !== MAGIC) return null;
  const cipher = fields.string().toString("latin1");
  const kdf = fields.string().toString("latin1");
  const options = fieldsOf(fields.string());
  const keys = fields.uint32();
  const publicBlob = fields.string();
  const secret = fields.string();
  const tag = fields.rest();
  // OpenSSH, too, knows no file with several.
  if (fields.isCut() || keys !== 1) return null;
  const type = fieldsOf(publicBlob).string().toString("latin1");
  const [salt, rounds] = kdf === "bcrypt" ? [options.string(), options.uint32()] : [Buffer.alloc(0), 0];
  if (options.isCut() || type === "") return null;
  return { type, publicBlob, cipher, kdf, salt, rounds, secret, tag };
}

/** Whether a passphrase can open it here. */
export function isReadable({ cipher, kdf }: OpenSshKey): boolean {
  return kdf === "bcrypt" && Object.hasOwn(CIPHERS, cipher);
}

/**
 * The seed of an Ed25519 key.
 *
 * @param passphrase  null for a key without one
 * Refuses: `locked` when the passphrase does not open it, `damaged` when that is not the reason.
 */
export function seedOf(
  key: OpenSshKey,
  passphrase: string | null,
): { readonly seed: Buffer; readonly comment: string } | "locked" | "damaged" {
  const bytes = passphrase === null ? key.secret : decrypt(key, passphrase);
  if (bytes === null) return "locked";
  const fields = fieldsOf(bytes);
  // Two equal numbers show that the passphrase was right.
  if (fields.uint32() !== fields.uint32()) return passphrase === null ? "damaged" : "locked";
  fields.string(); // type
  fields.string(); // public half
  const pair = fields.string();
  if (fields.isCut() || pair.length !== 2 * ED25519_SEED_BYTES) return "damaged";
  return { seed: pair.subarray(0, ED25519_SEED_BYTES), comment: fields.string().toString() };
}

/** Null when it can be seen that the passphrase is wrong. */
function decrypt({ cipher, salt, rounds, secret, tag }: OpenSshKey, passphrase: string): Buffer | null {
  const how = CIPHERS[cipher];
  if (how === undefined || tag.length !== how.tagBytes) return null;
  const { name, keyBytes, ivBytes } = how;
  const made = Buffer.alloc(keyBytes + ivBytes);
  const words = Buffer.from(passphrase);
  if (bcrypt.pbkdf(words, words.length, salt, salt.length, made, made.length, rounds) !== 0) return null;
  const [key, iv] = [made.subarray(0, keyBytes), made.subarray(keyBytes)];
  try {
    if (name.endsWith("-gcm")) {
      const gcm = createDecipheriv(name as CipherGCMTypes, key, iv, { authTagLength: GCM_TAG_BYTES });
      gcm.setAuthTag(tag);
      return Buffer.concat([gcm.update(secret), gcm.final()]);
    }
    // The tag of chacha20 is not looked at, as the other ciphers have none: the two halves of a key must fit anyway.
    const isChacha = name === "chacha20";
    const stream = createDecipheriv(name, isChacha ? key.subarray(0, 32) : key, isChacha ? CHACHA_IV : iv);
    stream.setAutoPadding(false);
    return Buffer.concat([stream.update(secret), stream.final()]);
  } catch {
    return null;
  }
}
