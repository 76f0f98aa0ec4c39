/**
 * Tests the search for blocks that have shifted within a file since its previous version. Weak checksums only suggest
 * candidates; a block is reused only if its hash matches.
 */
import fc from "fast-check";
import { afterEach, describe, expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../../kernel/boundary/config.ts";
import { BLOCK_BYTES, WEAK_CHECKSUM_BYTES } from "../../../../../kernel/core/index/packed.ts";
import { findFile, firstBlockOf } from "../../../../../kernel/core/index/accessors.ts";
import type { FileName, StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { isStored, setStored } from "../../../../../kernel/storage/staging/block-bitmap.ts";
import { type ByteString, byteString } from "../../../../../kernel/core/base/text.ts";
import {
  createSeededRandom,
  mustRun,
  useFreshWorld,
  inDirectory,
  locationAt,
  prepareStageRequest,
  uploadTree,
  runDiskRequest,
  sealTree,
  signedStateOf,
  runUpload,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

/** Reference implementation of the weak checksum, as defined in `kernel/storage/io/syscall-types.ts`. */
function referenceChecksum(block: Uint8Array): string {
  let [sum, weighted] = [0n, 0n];
  for (const [at, byte] of block.entries()) {
    sum += BigInt(byte);
    weighted += BigInt((block.length - at) * byte);
  }
  return `${sum % 2n ** 32n} ${weighted % 2n ** 32n}`;
}

function decodeChecksums(bytes: Uint8Array): readonly string[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return Array.from(
    { length: bytes.length / WEAK_CHECKSUM_BYTES },
    (_, at) =>
      `${view.getUint32(at * WEAK_CHECKSUM_BYTES, true)} ${view.getUint32(at * WEAK_CHECKSUM_BYTES + 4, true)}`,
  );
}

function randomBytes(seed: number, length: number): Uint8Array {
  const random = createSeededRandom(seed);
  return Uint8Array.from({ length }, () => random(256));
}

describe.each(STORAGE_WORLDS)("$world: shifted blocks", ({ make }) => {
  const world = useFreshWorld(make);
  afterEach(() => expect(world.openHandles()).toBe(0));

  let files = 0;
  function inFile<T>(
    bytes: Uint8Array,
    use: (file: Parameters<typeof calls.stat>[0]) => StorageRoutine<T>,
  ): T {
    const name = `file${files++}` as FileName;
    return inDirectory(world, world.roots.source, "", function* (top) {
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
          referenceChecksum(bytes.subarray(at * size, (at + 1) * size)),
        );
        expect(decodeChecksums(sums)).toEqual(blocks);
      }),
      { numRuns: 50 },
    );
  });

  test("the rolling checksum search stops at the first match for a block that is still needed, and skips matches for other blocks", () => {
    fc.assert(
      fc.property(someBytes, someBytes, sizes, fc.nat(255), (blocks, bytes, size, bits) => {
        const whole = blocks.subarray(0, blocks.length - (blocks.length % size));
        const sums = inFile(whole, (file) => calls.sumBlocks(file, 0, whole.length, size));
        const wanted = Uint8Array.of(bits, bits, bits, bits, bits, bits, bits, bits);
        const known = decodeChecksums(sums);
        let expected = null;
        for (let at = 0; at + size <= bytes.length && expected === null; at++) {
          const block = known.indexOf(referenceChecksum(bytes.subarray(at, at + size)));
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
  function prepareReplacement(before: Uint8Array, bytes: Uint8Array, name = "large") {
    const place = locationAt(world);
    const old = uploadTree(world, { [name]: byteString(before) });
    const { index, text } = sealTree(world, { large: byteString(bytes) });
    const { image } = index;
    runDiskRequest(world, {
      kind: "put_promise",
      place,
      stage: "two",
      mode: "replace",
      state: signedStateOf(image, 8),
    });
    runDiskRequest(world, { kind: "store_index", image, text });
    const source = { path: place.path, image: old.index.image };
    const older = { ...source, file: `/${name}` as ByteString };
    const prepare = {
      ...prepareStageRequest(place, image, "two"),
      sources: [source],
      movedBytesMin: BLOCK_BYTES,
    };
    const stage = mustRun(world, "stage", prepare);
    const block = firstBlockOf(index, findFile(index, "/large" as ByteString));
    expect(stage.movable).toEqual([{ block, older }]);
    const { sums } = mustRun(world, "sums", {
      kind: "sum_source",
      root: world.roots.source,
      file: "/large" as ByteString,
      offset: 0,
      length: bytes.length,
    });
    const wanted = new Uint8Array(Math.ceil(index.blockCount / 8));
    for (let at = 0; at < index.blockCount; at++) if (!isStored(stage.stored, at)) setStored(wanted, at);
    const request = { kind: "find_moved", place, image, stage: "two", block, older, wanted } as const;
    const search = (checksums = sums, sampledAfterBytes = DEFAULT_LIMITS.sampledAfterBytes) => {
      const { found } = mustRun(world, "found", { ...request, sums: checksums, sampledAfterBytes });
      return Array.from({ length: index.blockCount }, (_, at) => at).filter((at) => isStored(found, at));
    };
    return { place, image, sums, search };
  }

  const old = randomBytes(1, 6 * BLOCK_BYTES + 100);
  const at = 2 * BLOCK_BYTES + 7;
  const longer = Buffer.concat([old.subarray(0, at), randomBytes(2, 1_000), old.subarray(at)]);

  test("the search finds every block that an insertion has shifted, including the short final block", () => {
    const { search, place } = prepareReplacement(old, longer);
    expect(search()).toEqual([3, 4, 5, 6]);
    const file = {
      file: "/large" as ByteString,
      offset: 3 * BLOCK_BYTES,
      length: longer.length - 3 * BLOCK_BYTES,
    };
    const { bytes } = mustRun(world, "bytes", { kind: "read_block", place, stage: "two", ...file });
    expect(Buffer.compare(bytes, longer.subarray(3 * BLOCK_BYTES))).toBe(0);
  });

  test("the search finds every block that a deletion has shifted", () => {
    const shorter = Buffer.concat([old.subarray(0, at), old.subarray(at + 40_000)]);
    expect(prepareReplacement(old, shorter).search()).toEqual([3, 4]);
  });

  describe("sampling one block in four after 16 blocks without a match", () => {
    const SAMPLE_AFTER_BYTES = 16 * BLOCK_BYTES;
    const long = randomBytes(3, 40 * BLOCK_BYTES);
    const shiftedRange = (block: number, count: number) =>
      long.subarray(block * BLOCK_BYTES + 5, (block + count) * BLOCK_BYTES + 5);

    test("finds a long run of shifted blocks from its first block, and then a short run after it", () => {
      const { search, sums } = prepareReplacement(
        long,
        Buffer.concat([shiftedRange(21, 5), shiftedRange(30, 1), shiftedRange(0, 0.5)]),
      );
      expect(search(sums, SAMPLE_AFTER_BYTES)).toEqual([0, 1, 2, 3, 4, 5]);
    });

    test("misses a short run of shifted blocks between two samples, but finds one at the end of the file", () => {
      const { search, sums } = prepareReplacement(
        long,
        Buffer.concat([shiftedRange(21, 2), shiftedRange(38, 1), shiftedRange(0, 0.5)]),
      );
      expect(search(sums, SAMPLE_AFTER_BYTES)).toEqual([2]);
    });
  });

  test("the sampling search finds a whole run of shifted blocks if it is one sixteenth as long as its distance from the last match", () => {
    const long = randomBytes(4, 128 * BLOCK_BYTES);
    const piece = long.subarray(100 * BLOCK_BYTES + 5, 108 * BLOCK_BYTES + 5);
    const { search, sums } = prepareReplacement(long, Buffer.concat([piece, randomBytes(5, 100)]));
    expect(search(sums, BLOCK_BYTES)).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
  });

  test("searches the previous version of a renamed file", () => {
    // The first two blocks are unchanged, so they are reused without a search.
    expect(prepareReplacement(old, longer, "larger").search()).toEqual([3, 4, 5, 6]);
  });

  test("the search never reuses a wrong block, even when the supplied weak checksums are false", () => {
    const { search, sums } = prepareReplacement(old, longer);
    const rotated = Buffer.concat([
      sums.subarray(WEAK_CHECKSUM_BYTES),
      sums.subarray(0, WEAK_CHECKSUM_BYTES),
    ]);
    expect(search(rotated)).toEqual([6]); // the final block is compared without a checksum
  });

  test("a server computes the same weak checksums for a committed file as the client does for the original", () => {
    const place = locationAt(world);
    const sealed = sealTree(world, { large: byteString(old) });
    const { image } = sealed.index;
    runUpload(world, { place, sealed, stage: "one" });
    const range = { file: "/large" as ByteString, offset: 0, length: old.length };
    const source = mustRun(world, "sums", { kind: "sum_source", root: world.roots.source, ...range });
    expect(mustRun(world, "sums", { kind: "sum_blocks", place, image, block: 0 })).toEqual(source);
    expect(runDiskRequest(world, { kind: "sum_blocks", place, image, block: 7 })).toMatchObject({
      ok: false,
    });
  });
});
