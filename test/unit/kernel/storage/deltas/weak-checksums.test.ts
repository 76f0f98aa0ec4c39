/** Tests the weak checksums that servers of earlier releases request. */
import * as fc from "fast-check";
import { afterEach, describe, expect, test } from "vitest";
import { BLOCK_BYTES, WEAK_CHECKSUM_BYTES } from "../../../../../kernel/core/index/packed.ts";
import type { FileName, StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { type ByteString, byteString } from "../../../../../kernel/core/base/text.ts";
import {
  createSeededRandom,
  mustRun,
  useFreshWorld,
  inDirectory,
  locationAt,
  runDiskRequest,
  sealTree,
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

describe.each(STORAGE_WORLDS)("$world: weak checksums", ({ make }) => {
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

  const sizes = fc.integer({ min: 1, max: 9 });

  test("weak checksums match the reference implementation", async () => {
    await fc.assert(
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

  test("a server computes the same weak checksums for a committed file as the client does for the original", () => {
    const place = locationAt(world);
    const old = randomBytes(1, 6 * BLOCK_BYTES + 100);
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
