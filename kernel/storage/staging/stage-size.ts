/**
 * Computes the disk space that a stage still needs. The storage routine and the space accounting (`space/space-reservations.ts`)
 * must agree, so both use this module.
 */
import { KIND_DIRECTORY, type PackedIndex } from "../../core/index/packed.ts";
import { firstBlockOf, sizeOf } from "../../core/index/accessors.ts";
import { isStored, type PreparedStage } from "./block-bitmap.ts";

export const RESOURCES = ["bytes", "inodes"] as const;
export type Resource = (typeof RESOURCES)[number];
export type Space = Readonly<Record<Resource, number>>;
export const NO_SPACE: Space = { bytes: 0, inodes: 0 };

export function spaceOf(amountOf: (resource: Resource) => number): Space {
  return { bytes: amountOf("bytes"), inodes: amountOf("inodes") };
}

export function fitsIn(need: Space, limit: Space): boolean {
  return RESOURCES.every((resource) => need[resource] <= limit[resource]);
}

/** The allocation unit of common file systems. A directory takes at least one unit. */
export const PAGE_BYTES = 4_096;

export function allocatedBytes(size: number): number {
  return Math.ceil(size / PAGE_BYTES) * PAGE_BYTES;
}

/** Returns the disk space that a stage needs in the worst case, when it shares no files with other images. */
export function stageSpaceMax(index: PackedIndex): Space {
  return { bytes: index.totalBytes + index.entryCount * PAGE_BYTES, inodes: index.entryCount };
}

/** Counts the files and symbolic links that have no stored block, except those `settled` by recycling a spare tree. */
export function missingFiles(index: PackedIndex, stored: Uint8Array, settled?: Uint8Array): number {
  let count = 0;
  for (let entry = 0; entry < index.entryCount; entry++) {
    const end = firstBlockOf(index, entry + 1);
    let block = firstBlockOf(index, entry);
    while (block < end && !isStored(stored, block)) block++;
    if (block === end && index.kinds[entry] !== KIND_DIRECTORY && settled?.[entry] !== 1) count += 1;
  }
  return count;
}

/** Returns the disk space needed for the blocks that are not set in the bitmap `stored`. */
export function missingBytes(index: PackedIndex, stored: Uint8Array): number {
  let bytes = 0;
  for (let entry = 0, block = 0; entry < index.entryCount; entry++) {
    const first = block;
    let fileBytes = 0;
    for (const end = firstBlockOf(index, entry + 1); block < end; block++)
      if (!isStored(stored, block))
        fileBytes += Math.min(index.blockBytes, sizeOf(index, entry) - (block - first) * index.blockBytes);
    bytes += allocatedBytes(fileBytes);
  }
  return bytes;
}

/**
 * Returns the disk space that a prepared stage still needs for missing blocks, directories, and the copies that the
 * commit makes.
 */
export function remainingBytes(
  index: PackedIndex,
  stage: Pick<PreparedStage, "stored" | "directoryBytes" | "pendingCopies">,
): number {
  const { stored, directoryBytes = 0, pendingCopies } = stage;
  return missingBytes(index, stored) + directoryBytes + (pendingCopies?.diskBytes ?? 0);
}
