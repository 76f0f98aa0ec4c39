/** Copies the blocks that were just uploaded into the local block cache, so that reading them again needs no server. */
import { open } from "node:fs/promises";
import { join } from "node:path";
import { findFile, firstBlockOf, placeOfBlock } from "../../kernel/index/view.ts";
import { shareBlockCache } from "./block-cache.ts";
import { HASH_BYTES } from "./cache/table.ts";
import type { ChangedTree } from "./changed-tree.ts";

const BLOCKS_AT_ONCE = 128; // 4 MiB
/**
 * Time limit for caching, because writers are blocked meanwhile. Any remaining blocks are fetched from the servers
 * later.
 */
const KEEP_MS = 5_000;

/** @param changes  the mount's changes directory */
export async function keepBlocks(
  { tree, localRanges: localRuns }: ChangedTree,
  changes: string,
  cacheBytes: number,
): Promise<void> {
  const cache = await shareBlockCache(cacheBytes);
  if (cache === null) return;
  const begun = performance.now();
  const { blockBytes } = tree;
  try {
    for (const { path, block, count, file, offset } of localRuns) {
      const first = firstBlockOf(tree, findFile(tree, path)) + block;
      const from = await open(join(changes, file), "r");
      try {
        for (let at = 0; at < count; at += BLOCKS_AT_ONCE) {
          if (performance.now() - begun > KEEP_MS) return;
          const some = Math.min(BLOCKS_AT_ONCE, count - at);
          const bytes = Buffer.alloc(some * blockBytes); // Data that the disk has lost reads as zeros.
          await from.read(bytes, 0, bytes.length, offset + at * blockBytes);
          for (let nth = 0; nth < some; nth++) {
            const { length } = placeOfBlock(tree, first + at + nth);
            const own = bytes.subarray(nth * blockBytes, nth * blockBytes + length);
            cache.put(tree.hashes, (first + at + nth) * HASH_BYTES, own);
          }
          await cache.flush();
        }
      } finally {
        await from.close();
      }
    }
  } catch {
    // Caching is optional, because the servers have every block.
  } finally {
    await cache.close();
  }
}
