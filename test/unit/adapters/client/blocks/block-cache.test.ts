/**
 * Tests the on-disk block cache of mounts: sharing between processes, corruption, and the size limit.
 *
 * @module-tag ci
 */
import { randomBytes } from "node:crypto";
import { mkdtempSync, readdirSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeEach, expect, test } from "vitest";
import { createBlake2b } from "../../../../../adapters/crypto/primitives/blake2b.ts";
import { type BlockCache, openBlockCache } from "../../../../../adapters/client/blocks/cache/block-cache.ts";

const MIB = 1024 * 1024;
const blake2b = await createBlake2b();
const directories: string[] = [];
let parent = "";
beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), "ciruela-cache-"));
  directories.push(parent);
});
afterAll(() => {
  for (const directory of directories) rmSync(directory, { recursive: true, force: true });
});

/** Returns random blocks and their hashes, concatenated as in an index. */
function randomBlocks(count: number, bytes = 32_768): { blocks: readonly Uint8Array[]; hashes: Uint8Array } {
  const blocks = Array.from({ length: count }, () => new Uint8Array(randomBytes(bytes)));
  const hashes = new Uint8Array(count * 32);
  for (const [at, block] of blocks.entries()) blake2b(block, hashes, at * 32);
  return { blocks, hashes };
}

async function openCache(bytesMax = 64 * MIB): Promise<BlockCache> {
  const cache = await openBlockCache(bytesMax, join(parent, "ciruela"));
  if (cache === null) throw new Error("no cache");
  return cache;
}

function readBlock(cache: BlockCache, hashes: Uint8Array, block: number): Promise<Uint8Array | null> {
  return new Promise((resolve) => {
    if (!cache.read(hashes, block * 32, resolve)) resolve(null);
  });
}

const cacheFiles = (suffix: string): readonly string[] => {
  const directory = join(parent, "ciruela", "blocks");
  const found = readdirSync(directory).filter((name) => name.endsWith(suffix));
  return found.map((name) => join(directory, name));
};

async function fillCache(count: number): Promise<ReturnType<typeof randomBlocks>> {
  const all = randomBlocks(count);
  const cache = await openCache();
  for (const [at, block] of all.blocks.entries()) cache.put(all.hashes, at * 32, block);
  await cache.close();
  return all;
}

test("the block cache returns blocks of any length, including those that an earlier process stored", async () => {
  const { blocks, hashes } = await fillCache(40);
  const small = randomBlocks(3, 5);
  const cache = await openCache();
  for (const [at, block] of small.blocks.entries()) cache.put(small.hashes, at * 32, block);
  const all = await Promise.all(blocks.map((_, at) => readBlock(cache, hashes, at)));
  for (const [at, block] of blocks.entries()) expect(Buffer.compare(all[at] ?? Buffer.of(), block)).toBe(0);
  expect(await readBlock(cache, randomBlocks(1).hashes, 0)).toBeNull();
  await cache.close();
  const third = await openCache();
  expect(await readBlock(third, small.hashes, 2)).toEqual(Buffer.from(small.blocks[2] ?? []));
  await third.close();
  expect(statSync(join(parent, "ciruela", "blocks")).mode & 0o777).toBe(0o700);
});

test("two processes that share the block cache can read each other's blocks", async () => {
  const { blocks, hashes } = randomBlocks(2);
  const [one, two] = [await openCache(), await openCache()];
  one.put(hashes, 0, blocks[0] ?? new Uint8Array());
  two.put(hashes, 32, blocks[1] ?? new Uint8Array());
  const found = async (cache: BlockCache, block: number): Promise<void> => {
    while ((await readBlock(cache, hashes, block)) === null)
      await new Promise((resolve) => setTimeout(resolve, 50));
  };
  await Promise.all([found(one, 1), found(two, 0)]);
  await one.close();
  await two.close();
});

test("treats corrupted or missing blocks as cache misses, and still returns intact ones", async () => {
  const { blocks, hashes } = await fillCache(3);
  const [data = ""] = cacheFiles(".data");
  const [list = ""] = cacheFiles(".list");
  const [, second] = blocks;
  writeFileSync(
    data,
    Buffer.concat([Buffer.alloc(100), Buffer.from(blocks[0] ?? []).subarray(100), second ?? Buffer.of()]),
  );
  truncateSync(list, 3 * 40 - 1);
  writeFileSync(join(parent, "ciruela", "blocks", "0123456789abcdef.list"), randomBytes(4_000));
  writeFileSync(join(parent, "ciruela", "blocks", "notes"), "not ours");
  const cache = await openCache();
  expect(await readBlock(cache, hashes, 0)).toBeNull();
  expect(Buffer.compare((await readBlock(cache, hashes, 1)) ?? Buffer.of(), second ?? Buffer.of())).toBe(0);
  expect(await readBlock(cache, hashes, 2)).toBeNull();
  rmSync(data);
  await cache.close();
  const reopened = await openCache();
  expect(await readBlock(reopened, hashes, 1)).toBeNull();
  await reopened.close();
});

test("the block cache stays within its size limit, and keeps the most recently used blocks", async () => {
  const limit = 8 * MIB;
  let last = randomBlocks(1);
  for (let round = 0; round < 12; round++) {
    const cache = await openCache(limit);
    last = randomBlocks(40);
    for (const [at, block] of last.blocks.entries()) cache.put(last.hashes, at * 32, block);
    await cache.close();
    const bytes = [...cacheFiles(".data"), ...cacheFiles(".list")].reduce(
      (sum, file) => sum + statSync(file).size,
      0,
    );
    expect(bytes).toBeLessThanOrEqual(limit + MIB);
  }
  const cache = await openCache(limit);
  expect(await readBlock(cache, last.hashes, 39)).not.toBeNull();
  await cache.close();
});

test("openBlockCache returns null when the cache directory cannot be created", async () => {
  writeFileSync(join(parent, "ciruela"), "a file");
  expect(await openBlockCache(MIB, join(parent, "ciruela"))).toBeNull();
});
