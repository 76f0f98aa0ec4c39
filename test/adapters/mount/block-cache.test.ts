/** Tests the on-disk block cache of mounts: sharing between processes, corruption, and the size limit. */
import { randomBytes } from "node:crypto";
import { mkdtempSync, readdirSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeEach, expect, test } from "vitest";
import { createBlake2b } from "../../../adapters/blake2b.ts";
import { type BlockCache, openBlockCache } from "../../../adapters/mount/block-cache.ts";

const MIB = 1024 * 1024;
const blake2b = await createBlake2b();
const folders: string[] = [];
let parent = "";
beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), "ciruela-cache-"));
  folders.push(parent);
});
afterAll(() => {
  for (const folder of folders) rmSync(folder, { recursive: true, force: true });
});

/** Returns random blocks and their hashes, concatenated as in an index. */
function drawn(count: number, bytes = 32_768): { blocks: readonly Uint8Array[]; hashes: Uint8Array } {
  const blocks = Array.from({ length: count }, () => new Uint8Array(randomBytes(bytes)));
  const hashes = new Uint8Array(count * 32);
  for (const [at, block] of blocks.entries()) blake2b(block, hashes, at * 32);
  return { blocks, hashes };
}

async function opened(bytesMax = 64 * MIB): Promise<BlockCache> {
  const cache = await openBlockCache(bytesMax, join(parent, "ciruela"));
  if (cache === null) throw new Error("no cache");
  return cache;
}

function take(cache: BlockCache, hashes: Uint8Array, block: number): Promise<Uint8Array | null> {
  return new Promise((given) => {
    if (!cache.read(hashes, block * 32, given)) given(null);
  });
}

const files = (end: string): readonly string[] => {
  const folder = join(parent, "ciruela", "blocks");
  const found = readdirSync(folder).filter((name) => name.endsWith(end));
  return found.map((name) => join(folder, name));
};

async function filled(count: number): Promise<ReturnType<typeof drawn>> {
  const all = drawn(count);
  const cache = await opened();
  for (const [at, block] of all.blocks.entries()) cache.put(all.hashes, at * 32, block);
  await cache.close();
  return all;
}

test("returns blocks of any length that an earlier process stored", async () => {
  const { blocks, hashes } = await filled(40);
  const small = drawn(3, 5);
  const cache = await opened();
  for (const [at, block] of small.blocks.entries()) cache.put(small.hashes, at * 32, block);
  const all = await Promise.all(blocks.map((_, at) => take(cache, hashes, at)));
  for (const [at, block] of blocks.entries()) expect(Buffer.compare(all[at] ?? Buffer.of(), block)).toBe(0);
  expect(await take(cache, drawn(1).hashes, 0)).toBeNull();
  await cache.close();
  const third = await opened();
  expect(await take(third, small.hashes, 2)).toEqual(Buffer.from(small.blocks[2] ?? []));
  await third.close();
  expect(statSync(join(parent, "ciruela", "blocks")).mode & 0o777).toBe(0o700);
});

test("two concurrent processes see each other's blocks", async () => {
  const { blocks, hashes } = drawn(2);
  const [one, two] = [await opened(), await opened()];
  one.put(hashes, 0, blocks[0] ?? new Uint8Array());
  two.put(hashes, 32, blocks[1] ?? new Uint8Array());
  const found = async (cache: BlockCache, block: number): Promise<void> => {
    while ((await take(cache, hashes, block)) === null) await new Promise((later) => setTimeout(later, 50));
  };
  await Promise.all([found(one, 1), found(two, 0)]);
  await one.close();
  await two.close();
});

test("treats corrupted or missing blocks as cache misses, and still returns intact ones", async () => {
  const { blocks, hashes } = await filled(3);
  const [data = ""] = files(".data");
  const [list = ""] = files(".list");
  const [, second] = blocks;
  writeFileSync(
    data,
    Buffer.concat([Buffer.alloc(100), Buffer.from(blocks[0] ?? []).subarray(100), second ?? Buffer.of()]),
  );
  truncateSync(list, 3 * 40 - 1);
  writeFileSync(join(parent, "ciruela", "blocks", "0123456789abcdef.list"), randomBytes(4_000));
  writeFileSync(join(parent, "ciruela", "blocks", "notes"), "not ours");
  const cache = await opened();
  expect(await take(cache, hashes, 0)).toBeNull();
  expect(Buffer.compare((await take(cache, hashes, 1)) ?? Buffer.of(), second ?? Buffer.of())).toBe(0);
  expect(await take(cache, hashes, 2)).toBeNull();
  rmSync(data);
  await cache.close();
  const later = await opened();
  expect(await take(later, hashes, 1)).toBeNull();
  await later.close();
});

test("stays within the size limit, and keeps the most recently used blocks", async () => {
  const bound = 8 * MIB;
  let last = drawn(1);
  for (let round = 0; round < 12; round++) {
    const cache = await opened(bound);
    last = drawn(40);
    for (const [at, block] of last.blocks.entries()) cache.put(last.hashes, at * 32, block);
    await cache.close();
    const bytes = [...files(".data"), ...files(".list")].reduce((sum, file) => sum + statSync(file).size, 0);
    expect(bytes).toBeLessThanOrEqual(bound + MIB);
  }
  const cache = await opened(bound);
  expect(await take(cache, last.hashes, 39)).not.toBeNull();
  await cache.close();
});

test("returns no cache when the cache directory cannot be created", async () => {
  writeFileSync(join(parent, "ciruela"), "a file");
  expect(await openBlockCache(MIB, join(parent, "ciruela"))).toBeNull();
});
