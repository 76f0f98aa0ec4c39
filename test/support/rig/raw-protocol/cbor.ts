/**
 * CBOR in the encoding that 0.6.12 uses: shortest headers, and maps with text keys in insertion order. Numbers from
 * 2^32 up must be given as bigint.
 */
import { Encoder } from "cbor-x";

const codec = new Encoder({
  useRecords: false,
  variableMapSize: true,
  tagUint8Array: false,
  mapsAsObjects: false,
});

/** A decoded CBOR map. Maps to be encoded are given as `OutgoingFields`. */
export type DecodedFields = ReadonlyMap<unknown, unknown>;
export type OutgoingFields = Readonly<Record<string, unknown>>;

export function encode(value: unknown): Buffer {
  return Buffer.from(codec.encode(value));
}

/** Decodes CBOR, and throws if the bytes are malformed. */
export function decode(bytes: Uint8Array): unknown {
  return codec.decode(bytes);
}

/** Converts an object to a CBOR map that keeps the order of its fields. */
export function map(fields: OutgoingFields): Map<string, unknown> {
  return new Map(Object.entries(fields));
}

export function asMap(value: unknown): DecodedFields {
  return value instanceof Map ? value : new Map();
}

export function asArray(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

/** Returns a byte string as hex digits, and any other value as an empty string. */
export function asHex(value: unknown): string {
  return value instanceof Uint8Array ? Buffer.from(value).toString("hex") : "";
}

export function bytesOf(hex: string): Buffer {
  return Buffer.from(hex, "hex");
}
