/**
 * Computes weak (rolling) checksums on a simulated disk. It uses prefix sums, so that it is independent of the
 * production algorithm.
 */
import { WEAK_CHECKSUM_BYTES } from "../../../../kernel/core/index/packed.ts";

/** Returns two prefix sums modulo 2^32: the sum of the bytes, and the sum of each byte multiplied by its position. */
function prefixSums(bytes: Uint8Array): { readonly plain: Uint32Array; readonly placed: Uint32Array } {
  const plain = new Uint32Array(bytes.length + 1);
  const placed = new Uint32Array(bytes.length + 1);
  let sum = 0;
  let positionalSum = 0;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] as number;
    plain[at + 1] = sum = (sum + byte) | 0;
    placed[at + 1] = positionalSum = (positionalSum + Math.imul(at, byte)) | 0;
  }
  return { plain, placed };
}

type PrefixSums = ReturnType<typeof prefixSums>;

function sumOf({ plain }: PrefixSums, start: number, end: number): number {
  return ((plain[end] as number) - (plain[start] as number)) >>> 0;
}

/**
 * Returns the weighted sum of a range, in which the weights fall from the range's length (first byte) to 1 (last byte).
 */
function weightedSumOf(sums: PrefixSums, start: number, end: number): number {
  const positionalSum = (sums.placed[end] as number) - (sums.placed[start] as number);
  return (Math.imul(end, sumOf(sums, start, end)) - positionalSum) >>> 0;
}

export function sumBlocks(bytes: Uint8Array, blockBytes: number): Uint8Array {
  const prefixes = prefixSums(bytes);
  const sums = new Uint8Array(Math.ceil(bytes.length / blockBytes) * WEAK_CHECKSUM_BYTES);
  const view = new DataView(sums.buffer);
  for (let start = 0, to = 0; start < bytes.length; start += blockBytes, to += WEAK_CHECKSUM_BYTES) {
    const end = Math.min(bytes.length, start + blockBytes);
    view.setUint32(to, sumOf(prefixes, start, end), true);
    view.setUint32(to + 4, weightedSumOf(prefixes, start, end), true);
  }
  return sums;
}
