/**
 * File format of a recording: two header lines, then the items of `kernel/server/recording/recording.ts` in separately compressed parts.
 *
 *   ciruela recording FORMAT
 *   {"version": ..., "node": ..., "written": ..., "why": ...}
 *   (length, CRC-32 of the compressed bytes, compressed bytes)*, and a length of 0 at the end
 */
import { crc32, deflateRawSync } from "node:zlib";
import { RECORDING_FORMAT_VERSION } from "../../../kernel/server/recording/recording.ts";

export const DEFLATE_OPTIONS = { level: 1 } as const; // Compresses to a third, for 1 ms of CPU time per 100 kB.

const PART_HEADER_BYTES = 8;

/** The JSON header that precedes the recorded items. */
export type RecordingHeader = {
  /** The version of ciruela that wrote the recording. */
  readonly version: string;
  readonly node: string;
  readonly written: string;
  readonly why: "crashed" | "signal" | "option";
  /** The error that crashed the server. Absent if the server kept running. */
  readonly failure?: string;
  /** The reason why the recording has no initial snapshot. Absent if it can be replayed. */
  readonly incomplete?: string;
};

export function encodeRecordingHeader(header: RecordingHeader): Buffer {
  return Buffer.from(`ciruela recording ${RECORDING_FORMAT_VERSION}\n${JSON.stringify(header)}\n`);
}

export function frameRecordingPart(compressed: Uint8Array): readonly Uint8Array[] {
  const head = Buffer.alloc(PART_HEADER_BYTES);
  head.writeUInt32LE(compressed.length, 0);
  head.writeUInt32LE(crc32(compressed), 4);
  return [head, compressed];
}

export const END_OF_RECORDING: Uint8Array = Buffer.alloc(PART_HEADER_BYTES);

export function compressItems(items: Uint8Array): Uint8Array {
  return deflateRawSync(items, DEFLATE_OPTIONS);
}
