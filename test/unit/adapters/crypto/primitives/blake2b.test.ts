/** Tests the two BLAKE2b implementations (libsodium and WebAssembly) against a known vector and against each other. */
import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { createBlake2b, loadSodium } from "../../../../../adapters/crypto/primitives/blake2b.ts";

const wasm = await createBlake2b(false);

function digestWith(hash: typeof wasm, bytes: Uint8Array): string {
  const into = Buffer.alloc(34, 0xaa);
  hash(bytes, into, 1);
  expect([into[0], into[33]]).toEqual([0xaa, 0xaa]); // the bytes on both sides of the digest are untouched
  return into.toString("hex", 1, 33);
}

test("the WebAssembly BLAKE2b digest of empty input equals that of `b2sum -l 256`", () => {
  expect(digestWith(wasm, new Uint8Array())).toBe(
    "0e5751c026e543b2e8ab2eb06099daa1d1e5df47778f7787faab45cdf12fe3a8",
  );
});

test("libsodium and WebAssembly produce the same digest for any length and buffer offset", async () => {
  const preferred = await createBlake2b(); // falls back to WebAssembly if libsodium is not installed
  const bytes = randomBytes(100_000);
  for (const [start, end] of [
    [0, 0],
    [1, 2],
    [3, 131],
    [5, 133],
    [7, 32_775],
    [0, 100_000],
  ])
    expect(digestWith(preferred, bytes.subarray(start, end))).toBe(
      digestWith(wasm, bytes.subarray(start, end)),
    );
});

test("loadSodium returns null for a missing library or one that is not libsodium", async () => {
  expect(await loadSodium(["libno-such-thing.so.1", "libc.so.6"])).toBeNull();
});
