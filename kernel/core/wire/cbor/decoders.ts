/**
 * Typed decoders for untrusted CBOR values. Each returns null if the value has the wrong shape, and none throws.
 *
 * IDs are copied into hex strings, so that a small ID does not keep a large frame alive.
 */
import {
  type BlockHash,
  blockHashOfBytes,
  type Digest,
  digestOfBytes,
  type ImageId,
  imageIdOfBytes,
  type MachineId,
  machineIdOfBytes,
  parseDigest,
  parseMachineId,
  parseVPath,
  type VPath,
} from "../../model/ids.ts";
import { copyOfBytes, utf8Decode, utf8Encode } from "../../base/text.ts";
import {
  BLOCKS_PER_LONG_REQUEST_MAX,
  ENTRIES_MAX,
  SIGNATURES_MAX,
  TEXT_LENGTH_MAX,
  TIMESTAMP_MAX,
} from "../limits.ts";
import type { Cbor } from "./codec.ts";
import type { Upload } from "../messages/message-types.ts";
import type { Signature, SignedState } from "../signed-state.ts";

/** The fields of a message, by name. Unknown fields are ignored, as in ciruela 0.6.12. */
export type CborFields = ReadonlyMap<unknown, unknown>;

export function readCborFields(value: unknown): CborFields | null {
  return value instanceof Map ? value : null;
}

export function readUnsigned(value: unknown): number | null {
  const number = typeof value === "bigint" && value <= TIMESTAMP_MAX ? Number(value) : value;
  return typeof number === "number" && Number.isSafeInteger(number) && number >= 0 ? number : null;
}

export function readBytes(value: unknown, length: number): Uint8Array | null {
  return value instanceof Uint8Array && value.length === length ? value : null;
}

export function readImageId(value: unknown): ImageId | null {
  return value instanceof Uint8Array ? imageIdOfBytes(value) : null;
}

export function readBlockHash(value: unknown): BlockHash | null {
  return value instanceof Uint8Array ? blockHashOfBytes(value) : null;
}

/** Decodes a digest from 32 bytes or from 64 hex digits. Ciruela 0.6.12 also accepts both forms. */
export function readDigest(value: unknown): Digest | null {
  if (value instanceof Uint8Array) return digestOfBytes(value);
  return typeof value === "string" ? parseDigest(value.toLowerCase()) : null;
}

/** Decodes a machine ID from 16 bytes or from 32 hex digits. */
export function readMachineId(value: unknown): MachineId | null {
  if (value instanceof Uint8Array) return machineIdOfBytes(value);
  return typeof value === "string" ? parseMachineId(value.toLowerCase()) : null;
}

export function readText(value: unknown): string | null {
  return typeof value === "string" ? value : null;
}

/** Truncates untrusted text. The result is a copy, because a V8 substring would keep the whole string alive. */
export function truncateText(text: string, lengthMax = TEXT_LENGTH_MAX): string {
  if (text.length <= lengthMax) return text;
  return utf8Decode(utf8Encode(text.slice(0, lengthMax))) ?? "";
}

/** Decodes a byte string of any length. Also accepts text, as ciruela 0.6.12 does. */
export function readData(value: unknown): Uint8Array | null {
  if (typeof value === "string") return utf8Encode(value);
  return value instanceof Uint8Array ? value : null;
}

/** Decodes a non-empty list of block numbers, packed as 32-bit big-endian integers. */
export function readBlockNumbers(value: unknown): readonly number[] | null {
  if (!(value instanceof Uint8Array) || value.length % 4 !== 0) return null;
  if (value.length === 0 || value.length > BLOCKS_PER_LONG_REQUEST_MAX * 4) return null;
  const view = new DataView(value.buffer, value.byteOffset, value.length);
  const blocks: number[] = [];
  for (let at = 0; at < value.length; at += 4) blocks.push(view.getUint32(at));
  return blocks;
}

export function bytesOfBlockNumbers(blocks: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(blocks.length * 4);
  // Convert the bytes manually instead of using a `DataView`. V8 allocates a small array's `ArrayBuffer` lazily, and
  // forcing that allocation costs more than this loop.
  for (let at = 0, to = 0; at < blocks.length; at++) {
    const block = blocks[at] ?? 0;
    bytes[to++] = block >>> 24;
    bytes[to++] = block >>> 16;
    bytes[to++] = block >>> 8;
    bytes[to++] = block;
  }
  return bytes;
}

/** Decodes a map from machine IDs to host names. An absent field is an empty map. */
export function readHosts(value: unknown): ReadonlyMap<MachineId, string> | null {
  if (value === undefined) return new Map();
  const fields = readCborFields(value);
  if (fields === null || fields.size > ENTRIES_MAX) return null;
  const hosts = new Map<MachineId, string>();
  for (const [id, name] of fields) {
    const machine = readMachineId(id);
    if (machine === null || typeof name !== "string") return null;
    hosts.set(machine, truncateText(name));
  }
  return hosts;
}

/** Decodes a timestamped signature of the form `[timestamp, ["ssh-ed25519", 64 bytes]]`. */
export function readSignature(value: unknown): Signature | null {
  if (!Array.isArray(value) || value.length !== 2) return null;
  const timestamp = readUnsigned(value[0]);
  const bytes = readSignatureBytes(value[1]);
  return timestamp === null || bytes === null ? null : { timestamp, bytes };
}

/** Decodes a signature of the form `["ssh-ed25519", 64 bytes]`. Returns null for any other algorithm. */
export function readSignatureBytes(value: unknown): Uint8Array | null {
  if (!Array.isArray(value) || value.length !== 2 || value[0] !== "ssh-ed25519") return null;
  const bytes = readBytes(value[1], 64);
  return bytes === null ? null : copyOfBytes(bytes);
}

/** Decodes an upload's path, image, timestamp and signatures. `imageName` is the field that holds the image ID. */
export function readUpload(
  fields: CborFields,
  imageName: "image" | "id",
): Upload | "bad_path" | "bad_field" | "too_many_signatures" {
  const path = readPath(fields.get("path"));
  if (path === null) return "bad_path";
  const image = readImageId(fields.get(imageName));
  const timestamp = readUnsigned(fields.get("timestamp"));
  const list = fields.get("signatures");
  if (image === null || timestamp === null || !Array.isArray(list)) return "bad_field";
  if (list.length > SIGNATURES_MAX) return "too_many_signatures";
  const signatures = list.map(readSignatureBytes);
  return signatures.every((each) => each !== null) ? { path, image, timestamp, signatures } : "bad_field";
}

export function cborOfSignatures(signatures: readonly Uint8Array[]): Cbor {
  return signatures.map((bytes) => ["ssh-ed25519", bytes]);
}

/**
 * Decodes an image with at least one signature. Ciruela 0.6.12 appends a signature on every upload and never trims the
 * list, so we accept a long list here. Conflict resolution later keeps at most `SIGNATURES_MAX`.
 */
export function readSignedState(value: unknown): SignedState | null {
  const fields = readCborFields(value);
  const image = readImageId(fields?.get("image"));
  const list = fields?.get("signatures");
  if (image === null || !Array.isArray(list) || list.length < 1 || list.length > ENTRIES_MAX) return null;
  const signatures = list.map(readSignature);
  return signatures.every((each) => each !== null) ? { image, signatures } : null;
}

export function readPath(value: unknown): VPath | null {
  return typeof value === "string" ? parseVPath(value) : null;
}
