/**
 * An independent implementation of indexes and signatures, so that the product's output is never verified by the code
 * that produced it.
 */
import * as ed25519 from "@noble/ed25519";
import { blake2b } from "@noble/hashes/blake2.js";
import { sha512 } from "@noble/hashes/sha2.js";
import { encode } from "../../rig/speaker/cbor.ts";
import type { UploadKeyPair } from "../../rig/servers.ts";
import type { FixtureTree } from "./tree.ts";

const BLOCK_BYTES = 32_768;
ed25519.hashes.sha512 = sha512;

export type ReferenceImage = {
  /** The image ID, as 64 hex digits. */
  readonly id: string;
  readonly index: Buffer;
  /** The image's blocks by hash, each with the file and offset of its first occurrence. */
  readonly blocks: ReadonlyMap<
    string,
    { readonly bytes: Buffer; readonly file: string; readonly offset: number }
  >;
};

export function hash(bytes: Uint8Array): string {
  return Buffer.from(blake2b(bytes, { dkLen: 32 })).toString("hex");
}

const imageCache = new WeakMap<FixtureTree, ReferenceImage>();

/** Computes the `DIRSIGNATURE.v1` index of a tree. */
export function imageOf(content: FixtureTree): ReferenceImage {
  const before = imageCache.get(content);
  if (before !== undefined) return before;
  const blocks = new Map<string, { bytes: Buffer; file: string; offset: number }>();
  const lines: string[] = [];
  const walk = (directory: string): void => {
    lines.push(directory === "" ? "/" : escapeName(directory));
    const children = [...content]
      .filter(([path]) => path.startsWith(`${directory}/`) && !path.slice(directory.length + 1).includes("/"))
      .sort(([a], [b]) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
    for (const [path, entry] of children) {
      const name = escapeName(path.slice(directory.length + 1));
      if (entry.kind === "link") lines.push(`  ${name} s ${escapeName(entry.target)}`);
      if (entry.kind !== "file") continue;
      const fields = [name, entry.exec ? "x" : "f", String(entry.bytes.length)];
      for (let offset = 0; offset < entry.bytes.length; offset += BLOCK_BYTES) {
        const bytes = entry.bytes.subarray(offset, offset + BLOCK_BYTES);
        const digest = hash(bytes);
        fields.push(digest);
        if (!blocks.has(digest)) blocks.set(digest, { bytes, file: path, offset });
      }
      lines.push(`  ${fields.join(" ")}`);
    }
    for (const [path, entry] of children) if (entry.kind === "directory") walk(path);
  };
  walk("");
  const body = Buffer.from(`${lines.join("\n")}\n`);
  const id = hash(body);
  const header = Buffer.from(`DIRSIGNATURE.v1 blake2b/256 block_size=${BLOCK_BYTES}\n`);
  const image = { id, index: Buffer.concat([header, body, Buffer.from(`${id}\n`)]), blocks };
  imageCache.set(content, image);
  return image;
}

function escapeName(text: string): string {
  return Array.from(Buffer.from(text), (byte) =>
    byte <= 0x20 || byte >= 0x7f || byte === 0x5c
      ? `\\x${byte.toString(16).padStart(2, "0")}`
      : String.fromCharCode(byte),
  ).join("");
}

export type { UploadKeyPair };

/** Returns the bytes that the signature of an upload covers. */
export function signedPayloadOf(path: string, id: string, timestamp: number): Buffer {
  return encode([path, Buffer.from(id, "hex"), BigInt(timestamp)]);
}

export function sign(key: UploadKeyPair, bytes: Buffer): Buffer {
  const body = Buffer.from(key.privateText.replace(/-----[^\n]*-----/g, ""), "base64");
  // The private key is the 32-byte seed followed by the public key. Search from the end, because the public key also
  // occurs twice earlier in the file.
  const seedEnd = body.lastIndexOf(rawPublicKey(key));
  return Buffer.from(ed25519.sign(bytes, body.subarray(seedEnd - 32, seedEnd)));
}

export function isSignedBy(key: UploadKeyPair, bytes: Buffer, signature: Buffer): boolean {
  return signature.length === 64 && ed25519.verify(signature, bytes, rawPublicKey(key));
}

/** Returns the raw public key: the last 32 bytes of the blob in an `authorized_keys` line. */
function rawPublicKey({ publicLine }: UploadKeyPair): Buffer {
  return Buffer.from(publicLine.split(" ")[1] ?? "", "base64").subarray(-32);
}
