/**
 * Models the extents that clones share, as on XFS and Btrfs.
 *
 * A cloned chunk is one object with an address, which all files that share it refer to. A write replaces the chunk in its
 * own file, as copy-on-write does. Bit rot replaces it in all of them.
 */
import { FILE_CHUNK_BYTES, type FileBytes, fileBytesOf, withBitFlipped, withWrite } from "./file-bytes.ts";
import type { FileNode } from "./inodes.ts";

const PAGE_BYTES = 4_096;

export type SharedExtents = ReturnType<typeof createSharedExtents>;

export function createSharedExtents() {
  const addresses = new WeakMap<Uint8Array, number>();
  let count = 0;

  function withAddress(chunk: Uint8Array, address = ++count * FILE_CHUNK_BYTES): Uint8Array {
    const own = chunk.subarray();
    addresses.set(own, address);
    return own;
  }

  return {
    /** Returns bytes that a write may store without sharing an extent by accident. */
    unshared: (bytes: Uint8Array): Uint8Array => (addresses.has(bytes) ? bytes.subarray() : bytes),

    /** Returns false, and changes nothing, unless the ranges are aligned and within the source. */
    clone(
      target: FileNode,
      offset: number,
      source: FileNode,
      sourceOffset: number,
      length: number,
      alignment: number,
    ): boolean {
      const end = sourceOffset + length;
      const isTail = end === source.bytes.size && offset + length >= target.bytes.size;
      const isAligned = [offset, sourceOffset, isTail ? 0 : length].every((each) => each % alignment === 0);
      if (!isAligned || end > source.bytes.size) return false;
      for (let at = 0; at < length; at += FILE_CHUNK_BYTES) {
        const nth = (sourceOffset + at) / FILE_CHUNK_BYTES;
        const chunk = source.bytes.chunks[nth] as Uint8Array;
        const bytes = addresses.has(chunk) ? chunk : withAddress(chunk);
        replaceChunk(source, chunk, bytes, nth);
        target.bytes = withWrite(target.bytes, offset + at, bytes);
        target.log.push({ kind: "write", offset: offset + at, bytes });
      }
      return true;
    },

    /** Returns the start and end of each extent in the range that one of `files` has too. */
    list(file: FileNode, offset: number, length: number, files: readonly FileNode[]): Float64Array {
      const chunks = file.bytes.chunks.slice(
        offset / FILE_CHUNK_BYTES,
        Math.ceil((offset + length) / FILE_CHUNK_BYTES),
      );
      const bounds = chunks.flatMap((chunk) => {
        const address = addresses.get(chunk);
        if (
          address === undefined ||
          !files.some((each) => each !== file && each.bytes.chunks.includes(chunk))
        )
          return [];
        return [address, address + Math.ceil(chunk.length / PAGE_BYTES) * PAGE_BYTES];
      });
      return Float64Array.from(bounds);
    },

    /** Flips a bit in all `files` that share its extent, and returns them. Returns none if it was never cloned. */
    rot(file: FileNode, bit: number, files: readonly FileNode[]): readonly FileNode[] {
      const chunk = file.bytes.chunks[Math.floor(bit / 8 / FILE_CHUNK_BYTES)] as Uint8Array;
      if (!addresses.has(chunk)) return [];
      const [flipped] = withBitFlipped(fileBytesOf(chunk), bit % (8 * FILE_CHUNK_BYTES)).chunks;
      const rotten = withAddress(flipped as Uint8Array, addresses.get(chunk));
      const sharing = [...new Set(files)].filter(({ bytes }) => bytes.chunks.includes(chunk));
      for (const each of sharing) replaceChunk(each, chunk, rotten);
      return sharing;
    },
  };
}

/** Replaces a chunk in the page cache and on the disk: at one position, or everywhere, including the unsynced writes. */
function replaceChunk(file: FileNode, old: Uint8Array, chunk: Uint8Array, only?: number): void {
  if (old === chunk) return;
  const replaced = ({ size, chunks }: FileBytes): FileBytes => ({
    size,
    chunks: chunks.map((each, nth) => (each === old && nth === (only ?? nth) ? chunk : each)),
  });
  file.bytes = replaced(file.bytes);
  file.durable = replaced(file.durable);
  if (only === undefined)
    file.log = file.log.map((each) =>
      each.kind === "write" && each.bytes === old ? { ...each, bytes: chunk } : each,
    );
}
