/**
 * The codecs of the values from which messages and files are built.
 *
 * IDs are copied into hex strings, so that a small ID does not keep a large frame alive.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import {
  blockHashOfBytes,
  digestOfBytes,
  imageIdOfBytes,
  machineIdOfBytes,
  parseDigest,
  parseMachineId,
  parseVPath,
} from "../../model/ids.ts";
import { copyOfBytes, fromHex, toHex, utf8Decode, utf8Encode } from "../../base/text.ts";
import { BLOCKS_PER_LONG_REQUEST_MAX, TEXT_LENGTH_MAX, TIMESTAMP_MAX } from "../limits.ts";
import { type Cbor, encodeCbor } from "./codec.ts";
import { advisory, BAD_FIELD, type Codec, convert, oneOf, refine, scalar, where } from "./schema.ts";
import { memoiseByContent } from "../../base/memoise.ts";

export function readUnsigned(value: unknown): number | null {
  const number = typeof value === "bigint" && value <= TIMESTAMP_MAX ? Number(value) : value;
  return typeof number === "number" && Number.isSafeInteger(number) && number >= 0 ? number : null;
}

/** Truncates untrusted text. The result is a copy, because a V8 substring would keep the whole string alive. */
export function truncateText(text: string, lengthMax = TEXT_LENGTH_MAX): string {
  if (text.length <= lengthMax) return text;
  return utf8Decode(utf8Encode(text.slice(0, lengthMax))) ?? "";
}

export const unsigned = scalar(readUnsigned);
export const flag = scalar((value) => (typeof value === "boolean" ? value : null));
/** A flag that is only sent if it is set. */
export const marker = advisory(oneOf([true]));
export const text = scalar((value) => (typeof value === "string" ? value : null));
export const shortText = refine(text, truncateText);
export const path = scalar((value) => (typeof value === "string" ? parseVPath(value) : null));
export const bytes = scalar<Uint8Array>((value) => (value instanceof Uint8Array ? value : null));
/** A byte string of any length. Also accepts text, as ciruela 0.6.12 does. */
export const data: Codec<Uint8Array> = {
  encode: (value) => value,
  decode: (value) =>
    value instanceof Uint8Array ? value : typeof value === "string" ? utf8Encode(value) : BAD_FIELD,
};

export function dataUpTo(bytesMax: number): Codec<Uint8Array> {
  return where(data, ({ length }) => length <= bytesMax);
}

/** A hex string that is encoded as bytes. Ciruela 0.6.12 also accepts some IDs as hex digits, which `ofHex` parses. */
function hexId<T extends string>(
  ofBytes: (bytes: Uint8Array) => T | null,
  ofHex: (hex: string) => T | null = () => null,
): Codec<T> {
  return {
    encode: fromHex,
    decode(value) {
      if (value instanceof Uint8Array) return ofBytes(value) ?? BAD_FIELD;
      return (typeof value === "string" ? ofHex(value.toLowerCase()) : null) ?? BAD_FIELD;
    },
  };
}

export const image = hexId(imageIdOfBytes);
export const blockHash = hexId(blockHashOfBytes);
export const digest = hexId(digestOfBytes, parseDigest);
export const machine = hexId(machineIdOfBytes, parseMachineId);

export function fixedHex(length: number): Codec<string> {
  return hexId((value) => (value.length === length ? toHex(value) : null));
}

/** A signature of the form `["ssh-ed25519", 64 bytes]`. Any other algorithm is malformed. */
export const signature: Codec<Uint8Array> = {
  encode: (value) => ["ssh-ed25519", value],
  decode(value) {
    if (!Array.isArray(value) || value.length !== 2 || value[0] !== "ssh-ed25519") return BAD_FIELD;
    return value[1] instanceof Uint8Array && value[1].length === 64 ? copyOfBytes(value[1]) : BAD_FIELD;
  },
};

/** A non-empty list of block numbers, packed as 32-bit big-endian integers. */
export const blockNumbers = convert(bytes, readBlockNumbers, bytesOfBlockNumbers);

function readBlockNumbers(value: Uint8Array): readonly number[] | null {
  if (value.length % 4 !== 0 || value.length === 0 || value.length > BLOCKS_PER_LONG_REQUEST_MAX * 4)
    return null;
  const view = new DataView(value.buffer, value.byteOffset, value.length);
  const blocks: number[] = [];
  for (let at = 0; at < value.length; at += 4) blocks.push(view.getUint32(at));
  return blocks;
}

function bytesOfBlockNumbers(blocks: readonly number[]): Uint8Array {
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

const CHECKSUM_BYTES = 16;
/** The field `check` of a database file. It detects corruption, not tampering. */
export const checksum = where(bytes, ({ length }) => length === CHECKSUM_BYTES);

export function checksumOfCbor(value: Cbor): Uint8Array {
  return checksumOfBytes(encodeCbor(value));
}
const checksumOfBytes = memoiseByContent((encoded) => blake2b(encoded, { dkLen: CHECKSUM_BYTES }));
