/**
 * Wire format of the `compression` feature: the responses whose `data` may be a brotli stream, and the two fields that
 * describe it. `kernel/rpc/compression.ts` decides when to compress.
 */
import type { Cbor } from "./cbor/codec.ts";
import { readUnsigned } from "./cbor/value-codecs.ts";
import {
  BLOCKS_RESPONSE_BYTES_MAX,
  INDEX_FRAME_BYTES_MAX,
  LONG_RESPONSE_BYTES_MAX,
  LARGE_RESPONSE_BYTES_MAX,
} from "./limits.ts";
import type { DataEncoding, Response } from "./messages/message-types.ts";

/** The responses that may be compressed, each with the maximum length of its decompressed data. */
const COMPRESSIBLE_RESPONSES: ReadonlyMap<string, number> = new Map<Response["type"], number>([
  ["GetIndex", INDEX_FRAME_BYTES_MAX],
  ["GetIndexAt", INDEX_FRAME_BYTES_MAX],
  ["GetBlock", LONG_RESPONSE_BYTES_MAX],
  ["GetBlocks", LARGE_RESPONSE_BYTES_MAX],
  ["GetPieces", BLOCKS_RESPONSE_BYTES_MAX],
]);

export type DataResponse = Extract<Response, { readonly data: unknown }> & { readonly data: Uint8Array };

/** A brotli stream, the length of its decompressed data, and the level at which it was requested or made. */
export type CompressedData = { readonly bytes: Uint8Array; readonly length: number; readonly level: number };

/** Below this compression ratio, a longer stream saves too little to justify a longer request. */
export const COMPRESSIBLE_RATIO_MIN = 1.5;

export function compressesWell({ bytes, length }: CompressedData): boolean {
  return length >= COMPRESSIBLE_RATIO_MIN * bytes.length;
}

export function isCompressible(response: Response): response is DataResponse {
  return COMPRESSIBLE_RESPONSES.has(response.type) && "data" in response && response.data !== null;
}

/** Decodes the encoding of a response's data. Returns null if the response has none, and undefined if it is invalid. */
export function readDataEncoding(response: Response, fields: unknown): DataEncoding | null | undefined {
  if (!(fields instanceof Map) || !isCompressible(response) || !(fields.has("held") || fields.has("length")))
    return null;
  const heldMs = readUnsigned(fields.get("held"));
  if (heldMs === null) return undefined;
  if (!fields.has("length")) return { heldMs, decompressedBytes: null };
  const decompressedBytes = readUnsigned(fields.get("length"));
  if (decompressedBytes === null || decompressedBytes <= response.data.length) return undefined;
  const bytesMax = COMPRESSIBLE_RESPONSES.get(response.type) ?? 0;
  return decompressedBytes > bytesMax ? undefined : { heldMs, decompressedBytes };
}

/** Adds the fields of `encoding` in front of a response's own, because a bulk response must end with its data. */
export function withDataEncoding(body: ReadonlyMap<string, Cbor>, encoding: DataEncoding | undefined): Cbor {
  if (encoding === undefined) return body;
  const { heldMs, decompressedBytes } = encoding;
  const length = decompressedBytes === null ? [] : [["length", decompressedBytes] as const];
  return new Map<string, Cbor>([["held", heldMs], ...length, ...body]);
}
