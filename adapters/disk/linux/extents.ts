/** The calls for shared extents. See ioctl_ficlonerange(2), and Documentation/filesystems/fiemap.rst in Linux. */
import type { ExtentCall } from "../../../kernel/storage/io/syscall-types.ts";
import { ioctl } from "../../process/libc.ts";

type CallOf<Name extends ExtentCall["call"]> = Extract<ExtentCall, { readonly call: Name }>;

const FICLONERANGE = 0x4020940d;
const FS_IOC_FIEMAP = 0xc020660b;
const FIEMAP_EXTENT_SHARED = 0x2000;
const EXTENTS_PER_CALL = 512;
/** Offsets in `struct fiemap` and `struct fiemap_extent`, in bytes. */
const MAP = { start: 0, length: 8, mapped: 20, count: 24, extents: 32 };
const EXTENT = { logical: 0, physical: 8, length: 16, flags: 40, bytes: 56 };

export function cloneRange({ handle, offset, source, sourceOffset, length }: CallOf<"clone_range">): void {
  // A length of 0 would mean the rest of the file.
  if (length > 0)
    ioctl(handle, FICLONERANGE, BigInt64Array.from([source, sourceOffset, length, offset], BigInt));
}

export function listSharedExtents({ handle, offset, length }: CallOf<"list_shared">): Float64Array {
  const map = Buffer.alloc(MAP.extents + EXTENTS_PER_CALL * EXTENT.bytes);
  const numberAt = (at: number): number => Number(map.readBigUInt64LE(at));
  const bounds: number[] = [];
  const end = offset + length;
  for (let from = offset, mapped = EXTENTS_PER_CALL; from < end && mapped === EXTENTS_PER_CALL;) {
    map.writeBigUInt64LE(BigInt(from), MAP.start);
    map.writeBigUInt64LE(BigInt(end - from), MAP.length);
    map.writeUInt32LE(EXTENTS_PER_CALL, MAP.count);
    ioctl(handle, FS_IOC_FIEMAP, map);
    mapped = map.readUInt32LE(MAP.mapped);
    for (let at = MAP.extents; at < MAP.extents + mapped * EXTENT.bytes; at += EXTENT.bytes) {
      // An extent may reach beyond the requested range at either end.
      const logical = numberAt(at + EXTENT.logical);
      const shift = numberAt(at + EXTENT.physical) - logical;
      const to = Math.min(end, logical + numberAt(at + EXTENT.length));
      if ((map.readUInt32LE(at + EXTENT.flags) & FIEMAP_EXTENT_SHARED) !== 0)
        bounds.push(Math.max(from, logical) + shift, to + shift);
      from = to;
    }
  }
  return Float64Array.from(bounds);
}
