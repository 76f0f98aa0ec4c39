/** Computes weak checksums, as in rsync, for the `sum_blocks` call of `kernel/storage/io/syscall-types.ts`. */
import { WEAK_CHECKSUM_BYTES } from "../../../kernel/core/index/packed.ts";

/**
 * Writes the weak checksum of each block to `into`, starting at offset `from`.
 * @param bytes  consecutive blocks of `blockBytes`; the last block may be shorter
 */
export function computeWeakChecksums(
  bytes: Uint8Array,
  blockBytes: number,
  into: Uint8Array,
  from: number,
): void {
  const [read, written] = [viewOf(bytes), viewOf(into)];
  for (let start = 0, to = from; start < bytes.length; start += blockBytes, to += WEAK_CHECKSUM_BYTES) {
    computeChecksum(read, start, Math.min(bytes.length, start + blockBytes));
    written.setInt32(to, checksum[0] as number, true);
    written.setInt32(to + 4, checksum[1] as number, true);
  }
}

/**
 * The most recently computed plain and weighted sums. Returning them would exceed V8's small-integer range and force
 * heap allocation.
 */
const checksum = new Int32Array(2);
const EVEN_BYTES = 0x00ff00ff;

function computeChecksum(bytes: DataView, start: number, end: number): void {
  let plain = 0;
  let weighted = 0;
  let at = start;
  // Process eight bytes per step. `a` to `d` each hold two bytes, 16 bits apart, so one multiplication leaves the
  // weighted sum of both in the product's upper 16 bits.
  for (; at + 8 <= end; at += 8) {
    const first = bytes.getInt32(at, true);
    const second = bytes.getInt32(at + 4, true);
    const a = first & EVEN_BYTES;
    const b = (first >> 8) & EVEN_BYTES;
    const c = second & EVEN_BYTES;
    const d = (second >> 8) & EVEN_BYTES;
    const early = (Math.imul(a, 0x80006) + Math.imul(b, 0x70005)) | 0;
    const late = (Math.imul(c, 0x40002) + Math.imul(d, 0x30001)) | 0;
    weighted = (weighted + (plain << 3) + ((early + late) >>> 16)) | 0;
    plain = (plain + (Math.imul(a + b + c + d, 0x10001) >>> 16)) | 0;
  }
  for (; at < end; at++) {
    plain = (plain + bytes.getUint8(at)) | 0;
    weighted = (weighted + plain) | 0;
  }
  checksum[0] = plain;
  checksum[1] = weighted;
}

function viewOf({ buffer, byteOffset, byteLength }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, byteLength);
}
