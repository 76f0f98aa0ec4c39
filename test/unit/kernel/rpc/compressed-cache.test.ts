/** Tests which compressed streams a server keeps for forwarding, and for how long. */
import { expect, test } from "vitest";
import type { MonoMs } from "../../../../kernel/core/model/ids.ts";
import {
  cacheCompressed,
  createCompressedCache,
  evictCompressed,
  findCompressed,
} from "../../../../kernel/rpc/compressed-cache.ts";
import { imageOf } from "../node-rig.ts";

const IMAGE = imageOf(1);
const START = 0 as MonoMs;
const streamOf = (bytes: number, ratio = 4) => ({
  bytes: new Uint8Array(bytes),
  length: bytes * ratio,
  level: 2,
});

test("returns a stream only for the same blocks of the same image, at its level or below", () => {
  const cache = createCompressedCache();
  cacheCompressed(cache, IMAGE, [1, 2], streamOf(100), START);
  cacheCompressed(cache, IMAGE, [3], streamOf(100, 1.2), START);
  expect(findCompressed(cache, IMAGE, [1, 2], 1)).toEqual(streamOf(100));
  expect([
    findCompressed(cache, IMAGE, [1, 2], 5),
    findCompressed(cache, IMAGE, [1, 2], 0),
    findCompressed(cache, IMAGE, [12], 2),
    findCompressed(cache, imageOf(2), [1, 2], 2),
    findCompressed(cache, IMAGE, [3], 2),
  ]).toEqual([null, null, null, null, null]);
});

test("drops the oldest streams above 16 MiB, and all of them after a minute", () => {
  const cache = createCompressedCache();
  for (let block = 0; block < 40; block++)
    cacheCompressed(cache, IMAGE, [block], streamOf(512 * 1024), START);
  expect([0, 8, 9, 39].map((block) => findCompressed(cache, IMAGE, [block], 2) !== null)).toEqual([
    false,
    false,
    true,
    true,
  ]);
  evictCompressed(cache, 60_000 as MonoMs);
  expect(cache).toEqual(createCompressedCache());
});
