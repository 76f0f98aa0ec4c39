/**
 * Tests the search for blocks that have shifted within a file since its previous version. Weak checksums only suggest
 * candidates; a block is reused only if its hash matches.
 */
import fc from "fast-check";
import { afterEach, describe, expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../kernel/config.ts";
import { BLOCK_BYTES, SUM_BYTES } from "../../kernel/index/packed.ts";
import { findFile, firstBlockOf } from "../../kernel/index/view.ts";
import type { FileName, StorageProgram } from "../../kernel/storage/call.ts";
import * as calls from "../../kernel/storage/calls.ts";
import { isStored, setStored } from "../../kernel/storage/prepared.ts";
import { type ByteString, byteString } from "../../kernel/text.ts";
import {
  belowOf,
  done,
  freshWorld,
  inFolder,
  placeAt,
  prepareOf,
  put,
  run,
  sealedOf,
  stateOf,
  upload,
  worlds,
} from "./world.ts";

/** Reference implementation of the weak checksum, as defined in `kernel/storage/call.ts`. */
function plainSum(block: Uint8Array): string {
  let [sum, weighted] = [0n, 0n];
  for (const [at, byte] of block.entries()) {
    sum += BigInt(byte);
    weighted += BigInt((block.length - at) * byte);
  }
  return `${sum % 2n ** 32n} ${weighted % 2n ** 32n}`;
}

function sumsIn(bytes: Uint8Array): readonly string[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return Array.from(
    { length: bytes.length / SUM_BYTES },
    (_, at) => `${view.getUint32(at * SUM_BYTES, true)} ${view.getUint32(at * SUM_BYTES + 4, true)}`,
  );
}

function randomBytes(seed: number, length: number): Uint8Array {
  const below = belowOf(seed);
  return Uint8Array.from({ length }, () => below(256));
}

describe.each(worlds)("$world: shifted blocks", ({ make }) => {
  const world = freshWorld(make);
  afterEach(() => expect(world.openHandles()).toBe(0));

  let files = 0;
  function inFile<T>(
    bytes: Uint8Array,
    use: (file: Parameters<typeof calls.stat>[0]) => StorageProgram<T>,
  ): T {
    const name = `file${files++}` as FileName;
    return inFolder(world, world.roots.source, "", function* (top) {
      yield* calls.using(calls.createFile(top, name), (file) => calls.write(file, 0, bytes));
      return yield* calls.using(calls.openFile(top, name), use);
    });
  }

  const someBytes = fc.uint8Array({ max: 2, maxLength: 60 }); // few distinct values, so that checksums collide
  const sizes = fc.integer({ min: 1, max: 9 });

  test("weak checksums match the reference implementation", () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), sizes, (bytes, size) => {
        const sums = inFile(bytes, (file) => calls.sumBlocks(file, 0, bytes.length, size));
        const blocks = Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) =>
          plainSum(bytes.subarray(at * size, (at + 1) * size)),
        );
        expect(sumsIn(sums)).toEqual(blocks);
      }),
      { numRuns: 50 },
    );
  });

  test("the search stops at the first wanted checksum and skips over unwanted blocks", () => {
    fc.assert(
      fc.property(someBytes, someBytes, sizes, fc.nat(255), (blocks, bytes, size, bits) => {
        const whole = blocks.subarray(0, blocks.length - (blocks.length % size));
        const sums = inFile(whole, (file) => calls.sumBlocks(file, 0, whole.length, size));
        const wanted = Uint8Array.of(bits, bits, bits, bits, bits, bits, bits, bits);
        const known = sumsIn(sums);
        let expected = null;
        for (let at = 0; at + size <= bytes.length && expected === null; at++) {
          const block = known.indexOf(plainSum(bytes.subarray(at, at + size)));
          if (block >= 0 && isStored(wanted, block)) expected = { offset: at, block };
          else if (block >= 0) at += size - 1;
        }
        const length = bytes.length;
        const found = inFile(bytes, (handle) =>
          calls.findBlock({ handle, offset: 0, length, blockBytes: size, sums, wanted }),
        );
        expect(found).toEqual(expected);
      }),
      { numRuns: 100 },
    );
  });

  /**
   * Commits an image with one large file, and prepares the stage of a new version in which that file contains `bytes`.
   */
  function replaced(before: Uint8Array, bytes: Uint8Array, name = "large") {
    const place = placeAt(world);
    const old = put(world, { [name]: byteString(before) });
    const { index, text } = sealedOf(world, { large: byteString(bytes) });
    const { image } = index;
    run(world, { kind: "put_promise", place, stage: "two", mode: "replace", state: stateOf(image, 8) });
    run(world, { kind: "store_index", image, text });
    const source = { path: place.path, image: old.index.image };
    const older = { ...source, file: `/${name}` as ByteString };
    const prepare = { ...prepareOf(place, image, "two"), sources: [source], movedBytesMin: BLOCK_BYTES };
    const stage = done(world, "stage", prepare);
    const block = firstBlockOf(index, findFile(index, "/large" as ByteString));
    expect(stage.movable).toEqual([{ block, older }]);
    const { sums } = done(world, "sums", {
      kind: "sum_source",
      root: world.roots.source,
      file: "/large" as ByteString,
      offset: 0,
      length: bytes.length,
    });
    const wanted = new Uint8Array(Math.ceil(index.blockCount / 8));
    for (let at = 0; at < index.blockCount; at++) if (!isStored(stage.stored, at)) setStored(wanted, at);
    const request = { kind: "find_moved", place, image, stage: "two", block, older, wanted } as const;
    const search = (others = sums, sampledAfterBytes = DEFAULT_LIMITS.sampledAfterBytes) => {
      const { found } = done(world, "found", { ...request, sums: others, sampledAfterBytes });
      return Array.from({ length: index.blockCount }, (_, at) => at).filter((at) => isStored(found, at));
    };
    return { place, image, sums, search };
  }

  const old = randomBytes(1, 6 * BLOCK_BYTES + 100);
  const at = 2 * BLOCK_BYTES + 7;
  const longer = Buffer.concat([old.subarray(0, at), randomBytes(2, 1_000), old.subarray(at)]);

  test("finds all blocks after an insertion, including the short final block", () => {
    const { search, place } = replaced(old, longer);
    expect(search()).toEqual([3, 4, 5, 6]);
    const file = {
      file: "/large" as ByteString,
      offset: 3 * BLOCK_BYTES,
      length: longer.length - 3 * BLOCK_BYTES,
    };
    const { bytes } = done(world, "bytes", { kind: "read_block", place, stage: "two", ...file });
    expect(Buffer.compare(bytes, longer.subarray(3 * BLOCK_BYTES))).toBe(0);
  });

  test("finds all blocks after a deletion", () => {
    const shorter = Buffer.concat([old.subarray(0, at), old.subarray(at + 40_000)]);
    expect(replaced(old, shorter).search()).toEqual([3, 4]);
  });

  describe("sampling one block in four after 16 blocks without a match", () => {
    const AFTER = 16 * BLOCK_BYTES;
    const long = randomBytes(3, 40 * BLOCK_BYTES);
    const from = (block: number, count: number) =>
      long.subarray(block * BLOCK_BYTES + 5, (block + count) * BLOCK_BYTES + 5);

    test("finds a long range from its start, and then a short range after it", () => {
      const { search, sums } = replaced(long, Buffer.concat([from(21, 5), from(30, 1), from(0, 0.5)]));
      expect(search(sums, AFTER)).toEqual([0, 1, 2, 3, 4, 5]);
    });

    test("misses a range between two samples, but finds one at the end of the file", () => {
      const { search, sums } = replaced(long, Buffer.concat([from(21, 2), from(38, 1), from(0, 0.5)]));
      expect(search(sums, AFTER)).toEqual([2]);
    });
  });

  test("finds a whole range that is one sixteenth as long as its distance from the last match", () => {
    const long = randomBytes(4, 128 * BLOCK_BYTES);
    const piece = long.subarray(100 * BLOCK_BYTES + 5, 108 * BLOCK_BYTES + 5);
    const { search, sums } = replaced(long, Buffer.concat([piece, randomBytes(5, 100)]));
    expect(search(sums, BLOCK_BYTES)).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
  });

  test("searches the previous version of a renamed file", () => {
    // The first two blocks are unchanged, so they are reused without a search.
    expect(replaced(old, longer, "larger").search()).toEqual([3, 4, 5, 6]);
  });

  test("never reuses a wrong block when the checksums are false", () => {
    const { search, sums } = replaced(old, longer);
    const turned = Buffer.concat([sums.subarray(SUM_BYTES), sums.subarray(0, SUM_BYTES)]);
    expect(search(turned)).toEqual([6]); // the final block is compared without a checksum
  });

  test("a committed file has the same checksums as its source", () => {
    const place = placeAt(world);
    const sealed = sealedOf(world, { large: byteString(old) });
    const { image } = sealed.index;
    upload(world, { place, sealed, stage: "one" });
    const asked = { file: "/large" as ByteString, offset: 0, length: old.length };
    const source = done(world, "sums", { kind: "sum_source", root: world.roots.source, ...asked });
    expect(done(world, "sums", { kind: "sum_blocks", place, image, block: 0 })).toEqual(source);
    expect(run(world, { kind: "sum_blocks", place, image, block: 7 })).toMatchObject({ ok: false });
  });
});
