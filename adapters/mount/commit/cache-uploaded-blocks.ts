/** Copies the blocks that were just uploaded into the local block cache, so that reading them again needs no server. */
import { open } from "node:fs/promises";
import { join } from "node:path";
import { findFile, firstBlockOf, locateBlock } from "../../../kernel/core/index/accessors.ts";
import { acquireBlockCache } from "../../client/blocks/cache/block-cache.ts";
import { HASH_BYTES } from "../../client/blocks/cache/block-location-table.ts";
import type { ChangedTree } from "./changed-tree.ts";
import { blockLimitOf } from "../../../kernel/core/index/block-size.ts";

const BLOCKS_AT_ONCE = 128; // 4 MiB
/**
 * Time limit for caching, because writers are blocked meanwhile. Any remaining blocks are fetched from the servers
 * later.
 */
const TIME_LIMIT_MS = 5_000;

/** @param changes  the mount's changes directory */
export async function cacheUploadedBlocks(
  { tree, localRanges }: ChangedTree,
  changes: string,
  cacheBytes: number,
): Promise<void> {
  const cache = await acquireBlockCache(cacheBytes);
  if (cache === null) return;
  const startedAt = performance.now();
  const { blockBytes } = tree;
  const blocksAtOnce = blockLimitOf(tree, BLOCKS_AT_ONCE);
  try {
    for (const { path, block, count, file, offset } of localRanges) {
      const first = firstBlockOf(tree, findFile(tree, path)) + block;
      const handle = await open(join(changes, file), "r");
      try {
        for (let at = 0; at < count; at += blocksAtOnce) {
          if (performance.now() - startedAt > TIME_LIMIT_MS) return;
          const batchSize = Math.min(blocksAtOnce, count - at);
          const bytes = Buffer.alloc(batchSize * blockBytes); // Data that the disk has lost reads as zeros.
          await handle.read(bytes, 0, bytes.length, offset + at * blockBytes);
          for (let nth = 0; nth < batchSize; nth++) {
            const { length } = locateBlock(tree, first + at + nth);
            const blockData = bytes.subarray(nth * blockBytes, nth * blockBytes + length);
            cache.put(tree.hashes, (first + at + nth) * HASH_BYTES, blockData);
          }
          await cache.flush();
        }
      } finally {
        await handle.close();
      }
    }
  } catch {
    // Caching is optional, because the servers have every block.
  } finally {
    await cache.close();
  }
}
