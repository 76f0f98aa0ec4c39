/**
 * File format of a recording: two header lines, then the items of `kernel/recording.ts` in separately compressed parts.
 *
 *   ciruela recording FORMAT
 *   {"version": ..., "node": ..., "written": ..., "why": ...}
 *   (length, CRC-32 of the compressed bytes, compressed bytes)*, and a length of 0 at the end
 */
import { crc32, deflateRawSync } from "node:zlib";
import { FORMAT } from "../../kernel/recording.ts";

export const LEVEL = { level: 1 } as const; // Compresses to a third, for 1 ms of CPU time per 100 kB.

const HEAD_BYTES = 8;

/** The JSON header that precedes the recorded items. */
export type About = {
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

export function headOf(about: About): Buffer {
  return Buffer.from(`ciruela recording ${FORMAT}\n${JSON.stringify(about)}\n`);
}

export function partOf(packed: Uint8Array): readonly Uint8Array[] {
  const head = Buffer.alloc(HEAD_BYTES);
  head.writeUInt32LE(packed.length, 0);
  head.writeUInt32LE(crc32(packed), 4);
  return [head, packed];
}

export const END: Uint8Array = Buffer.alloc(HEAD_BYTES);

export function packed(items: Uint8Array): Uint8Array {
  return deflateRawSync(items, LEVEL);
}
