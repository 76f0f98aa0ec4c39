/** Tests the disk requests that read, write or copy several blocks at once. */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { hashOfBlock, pathOf, locateBlock } from "../../../../../kernel/core/index/accessors.ts";
import {
  bitmapOf,
  blockLocationArrays,
  hashesOfBlocks,
  prefixBitmap,
} from "../../../../../kernel/core/index/blocks/block-batch.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import { type ByteString, equalBytes, fromHex } from "../../../../../kernel/core/base/text.ts";
import {
  entriesBelow,
  mustRun,
  useFreshWorld,
  expectedEntriesOf,
  locationAt,
  populateTree,
  prepareStageRequest,
  runDiskRequest,
  type SealedSource,
  sealTree,
  signedStateOf,
  FUTURE_WALL_MS,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const TREE_SPEC = {
  "a/one": "1",
  "a/two": "22",
  "a/large": `${"l".repeat(32_768)}end`,
  "b/c/three": { run: "333" },
  four: "4444",
};

function blocksOf({ index }: SealedSource, count = index.blockCount) {
  const blockRefs = Array.from({ length: count }, (_, block) => locateBlock(index, block));
  return {
    files: blockRefs.map(({ entry }) => pathOf(index, entry)),
    offsets: blockRefs.map(({ offset }) => offset),
    lengths: blockRefs.map(({ length }) => length),
    hashes: Uint8Array.from(blockRefs.flatMap((_, block) => [...fromHex(hashOfBlock(index, block))])),
  };
}

test.each([0, 1, 7, 8, 9, 256])("a prefix bitmap sets exactly the first %i bits", (length) => {
  expect(prefixBitmap(length)).toEqual(bitmapOf(Array.from({ length }, (_, at) => at)));
});

describe.each(STORAGE_WORLDS)("$world: block batches", ({ make }) => {
  const world = useFreshWorld(make);
  let sealed: SealedSource;
  beforeEach(() => {
    sealed = sealTree(world, TREE_SPEC);
  });
  afterEach(() => expect(world.openHandles()).toBe(0));

  const place = () => locationAt(world);
  const bytesOf = (request: DiskRequest) => mustRun(world, "bytes", request).bytes;
  const readSourceBlocks = (count?: number) =>
    bytesOf({ kind: "read_sources", root: world.roots.source, unchecked: false, ...blocksOf(sealed, count) });

  function begin(): void {
    const { index, text } = sealed;
    const { image } = index;
    runDiskRequest(world, {
      kind: "put_promise",
      place: place(),
      stage: "s",
      mode: "append",
      state: signedStateOf(image, 7),
    });
    runDiskRequest(world, { kind: "store_index", image, text });
    runDiskRequest(world, prepareStageRequest(place(), image, "s"));
  }
  const write = (bytes: Uint8Array) =>
    runDiskRequest(world, { kind: "write_blocks", place: place(), stage: "s", bytes, ...blocksOf(sealed) });

  test("a batch of blocks stays identical from the client's source directory through the stage to the committed image", () => {
    begin();
    const bytes = readSourceBlocks();
    expect(bytes.length).toBe(sealed.index.totalBytes);
    expect(write(bytes)).toMatchObject({ ok: true });
    const staged = { kind: "read_blocks", place: place(), stage: "s", ...blocksOf(sealed) } as const;
    expect(equalBytes(bytesOf(staged), bytes)).toBe(true);
    const { image } = sealed.index;
    const commit = {
      kind: "commit",
      place: place(),
      image,
      stage: "s",
      mode: "append",
    } as const;
    expect(runDiskRequest(world, { ...commit, wall: FUTURE_WALL_MS })).toMatchObject({ ok: true });
    expect(equalBytes(bytesOf({ ...staged, stage: null }), bytes)).toBe(true);
    expect(entriesBelow(world.tree(world.roots.images), "group/app")).toEqual(expectedEntriesOf(TREE_SPEC));
  });

  test("describes a batch with runs, gaps and repeats like its single blocks", () => {
    const { index } = sealed;
    const blocks = [1, 2, 3, 5, 0, 0, 4];
    const parts = blocks.map((block) => ({ location: locateBlock(index, block) }));
    expect(blockLocationArrays(index, parts).files).toEqual(
      blocks.map((block) => blocksOf(sealed).files[block]),
    );
    expect(hashesOfBlocks(index, blocks)).toEqual(
      fromHex(blocks.map((block) => hashOfBlock(index, block)).join("")),
    );
  });

  test("writes no block of a batch when one has the wrong hash", () => {
    begin();
    const bytes = readSourceBlocks().slice();
    bytes[bytes.length - 1] = 0;
    expect(write(bytes)).toMatchObject({ ok: false, code: "block_hash_mismatch" });
    const { files, offsets, lengths } = blocksOf(sealed, 1);
    const first = { kind: "read_blocks", place: place(), stage: "s", files, offsets, lengths } as const;
    expect(bytesOf(first)).toHaveLength(0);
  });

  test("copies a staged block to the other locations that have the same content", () => {
    sealed = sealTree(world, { one: "same", "b/two": "same", three: "3" });
    begin();
    write(readSourceBlocks());
    const [hashes] = [blocksOf(sealed).hashes];
    const at = blocksOf(sealed).files.indexOf("/one" as ByteString);
    const copy = {
      kind: "repeat_blocks",
      place: place(),
      stage: "s",
      files: ["/one" as ByteString],
      offsets: [0],
      lengths: [4],
      hashes: hashes.slice(at * 32, at * 32 + 32),
      counts: [2],
      to: { files: ["/b/two", "/new/four"] as ByteString[], offsets: [0, 2] },
    } as const;
    expect(runDiskRequest(world, copy)).toMatchObject({ ok: true });
    const four = { files: ["/new/four" as ByteString], offsets: [0], lengths: [6] };
    const staged = { kind: "read_blocks", place: place(), stage: "s", ...four } as const;
    expect(Buffer.from(bytesOf(staged)).toString()).toBe("\0\0same");
    const other = { ...copy, files: ["/three" as ByteString], lengths: [1] };
    expect(runDiskRequest(world, other)).toMatchObject({ ok: false, code: "block_hash_mismatch" });
  });

  test("reading a batch from the source directory returns only the blocks before the first one that has changed", () => {
    const before = readSourceBlocks(2);
    populateTree(world, world.roots.source, { ...TREE_SPEC, "a/two": "2x" });
    const [first = 0] = blocksOf(sealed).lengths;
    const at = blocksOf(sealed).files.findIndex((file) => file === "/a/two");
    const intactBytes = blocksOf(sealed, at).lengths.reduce((sum, length) => sum + length, 0);
    expect(readSourceBlocks()).toHaveLength(intactBytes);
    expect(readSourceBlocks(1)).toEqual(before.subarray(0, first));
  });
});
