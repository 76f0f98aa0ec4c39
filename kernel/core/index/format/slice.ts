/** Extracts a range of entries as a standalone index body, so that another thread can hash its files. */
import type { IndexBody } from "../builder.ts";
import { firstBlockOf, sizeOf } from "../accessors.ts";

/**
 * Copies entries `[from, to)` and renumbers them from 0. Block hashes are omitted, because the receiver computes them.
 * The arrays are exact-size copies, so that transferring them does not take the rest of the index along.
 */
export function sliceIndex(index: IndexBody, from: number, to: number): IndexBody {
  const firstBlock = firstBlockOf(index, from);
  const firstDirectory = index.directoryOf[from] ?? 0;
  const endDirectory = (index.directoryOf[to - 1] ?? 0) + 1;
  const directoryStart = index.directoryStarts[firstDirectory] ?? 0;
  const firstName = index.nameStarts[from] ?? 0;
  const firstTarget = index.targetStarts[from] ?? 0;
  let totalBytes = 0;
  for (let entry = from; entry < to; entry++) totalBytes += sizeOf(index, entry);
  return {
    hashName: index.hashName,
    blockBytes: index.blockBytes,
    entryCount: to - from,
    blockCount: firstBlockOf(index, to) - firstBlock,
    totalBytes,
    kinds: index.kinds.slice(from, to),
    directories: index.directories.slice(directoryStart, index.directoryStarts[endDirectory]),
    directoryStarts: index.directoryStarts
      .slice(firstDirectory, endDirectory + 1)
      .map((start) => start - directoryStart),
    directoryOf: index.directoryOf.slice(from, to).map((directory) => directory - firstDirectory),
    names: index.names.slice(firstName, index.nameStarts[to]),
    nameStarts: index.nameStarts.slice(from, to + 1).map((start) => start - firstName),
    targets: index.targets.slice(firstTarget, index.targetStarts[to]),
    targetStarts: index.targetStarts.slice(from, to + 1).map((start) => start - firstTarget),
    sizes: index.sizes.slice(from, to),
    firstBlocks: index.firstBlocks.slice(from, to + 1).map((block) => block - firstBlock),
    hashes: new Uint8Array(0),
  };
}
