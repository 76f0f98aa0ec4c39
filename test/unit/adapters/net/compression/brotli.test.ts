/** Tests the compressor port against Node's own brotli functions, and fuzzes its decoder. */
import { createHash } from "node:crypto";
import { brotliCompressSync, brotliDecompressSync, constants } from "node:zlib";
import { expect, test } from "vitest";
import { createCompressor } from "../../../../../adapters/net/compression/brotli.ts";
import { looksIncompressible } from "../../../../../adapters/net/compression/entropy-probe.ts";
import { keyedPrng, randomBelow } from "../../../../../kernel/core/base/prng.ts";

const compressor = createCompressor();
const compress = (bytes: Uint8Array, level: number): Promise<Uint8Array | null> =>
  new Promise((done) => compressor.compress(bytes, level, done));
const decompress = (bytes: Uint8Array, length: number): Promise<Uint8Array | null> =>
  new Promise((done) => compressor.decompress(bytes, length, done));

function text(length: number): Buffer {
  const lines = Array.from({ length: Math.ceil(length / 20) }, (_, at) => `<li id="${at * at}">item</li>\n`);
  return Buffer.from(lines.join("")).subarray(0, length);
}

function noise(length: number, seed = "noise"): Buffer {
  return createHash("shake128", { outputLength: length }).update(seed).digest();
}

function streamOf(data: Uint8Array, windowBits = 20): Buffer {
  const params = { [constants.BROTLI_PARAM_LGWIN]: windowBits, [constants.BROTLI_PARAM_QUALITY]: 4 };
  return brotliCompressSync(data, { params });
}

test.each([1, 2, 5])("level %d produces a standard brotli stream that the port accepts", async (level) => {
  for (const length of [256, 4_095, 65_537, 1024 * 1024 + 1]) {
    const data = text(length);
    const stream = (await compress(data, level)) ?? new Uint8Array();
    expect(stream.length).toBeLessThan(length / 2);
    expect(brotliDecompressSync(stream).equals(data)).toBe(true);
    expect(data.equals((await decompress(stream, length)) ?? new Uint8Array())).toBe(true);
  }
});

test("completes more concurrent jobs than it has threads", async () => {
  const inputs = Array.from({ length: 20 }, (_, at) => text(1_000 + at));
  const streams = await Promise.all(inputs.map((each) => compress(each, 2)));
  expect(streams.map((each) => brotliDecompressSync(each ?? "").length)).toEqual(
    inputs.map(({ length }) => length),
  );
});

test("the probe skips random data, but not a response that is partly text", () => {
  for (let seed = 0; seed < 50; seed++) expect(looksIncompressible(noise(100_000, String(seed)))).toBe(true);
  expect(looksIncompressible(Buffer.concat([noise(90_000), text(10_000)]))).toBe(false);
  expect(looksIncompressible(text(300))).toBe(false);
});

test("returns null for data that passes the probe but saves less than 3 %", async () => {
  const data = noise(160_000).fill(0, 4_800, 5_200);
  expect(looksIncompressible(data)).toBe(false);
  expect(await compress(data, 5)).toBeNull();
});

const DATA = text(50_000);
const STREAM = streamOf(DATA);

test.each<[string, Uint8Array, number]>([
  ["is longer than declared", STREAM, DATA.length - 1],
  ["is shorter than declared", STREAM, DATA.length + 1],
  ["is a bomb", streamOf(new Uint8Array(16 * 1024 * 1024)), 1_000],
  ["is truncated", STREAM.subarray(0, -1), DATA.length],
  ["has trailing bytes", Buffer.concat([STREAM, Buffer.of(0)]), DATA.length],
  ["needs a window of 2 MiB", streamOf(DATA, 21), DATA.length],
  ["is empty", new Uint8Array(), DATA.length],
  ["declares no data", STREAM, 0],
])("rejects a stream that %s", async (_, stream, length) => {
  expect(await decompress(stream, length)).toBeNull();
});

test.each([10, 16, 17, 20])("accepts a window of %d bits", async (bits) => {
  expect(await decompress(streamOf(DATA, bits), DATA.length)).toHaveLength(DATA.length);
});

test("a mutated stream yields null or exactly the declared length", async () => {
  const prng = keyedPrng("brotli fuzz");
  const original = streamOf(text(3_000));
  const results = await Promise.all(
    Array.from({ length: 1_500 }, () => {
      const stream = Uint8Array.from(original.subarray(0, original.length - randomBelow(prng, 2)));
      for (let flips = 1 + randomBelow(prng, 3); flips > 0; flips--) {
        const at = randomBelow(prng, randomBelow(prng, 4) === 0 ? 4 : stream.length);
        stream[at] = (stream[at] ?? 0) ^ (1 << randomBelow(prng, 8));
      }
      return decompress(stream, 3_000);
    }),
  );
  expect(new Set(results.map((each) => each?.length ?? null))).toEqual(new Set([null, 3_000]));
});
