/** Tests the disk requests that read, write or copy several blocks at once. */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { hashOfBlock, pathOf, placeOfBlock } from "../../kernel/index/view.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import { type ByteString, equalBytes, fromHex } from "../../kernel/text.ts";
import {
  below,
  done,
  freshWorld,
  grown,
  placeAt,
  plant,
  prepareOf,
  run,
  type Sealed,
  sealedOf,
  stateOf,
  WALL,
  worlds,
} from "./world.ts";

const GARDEN = {
  "a/one": "1",
  "a/two": "22",
  "a/large": `${"l".repeat(32_768)}end`,
  "b/c/three": { run: "333" },
  four: "4444",
};

function blocksOf({ index }: Sealed, count = index.blockCount) {
  const places = Array.from({ length: count }, (_, block) => placeOfBlock(index, block));
  return {
    files: places.map(({ entry }) => pathOf(index, entry)),
    offsets: places.map(({ offset }) => offset),
    lengths: places.map(({ length }) => length),
    hashes: Uint8Array.from(places.flatMap((_, block) => [...fromHex(hashOfBlock(index, block))])),
  };
}

describe.each(worlds)("$world: block batches", ({ make }) => {
  const world = freshWorld(make);
  let sealed: Sealed;
  beforeEach(() => {
    sealed = sealedOf(world, GARDEN);
  });
  afterEach(() => expect(world.openHandles()).toBe(0));

  const place = () => placeAt(world);
  const bytesOf = (request: DiskRequest) => done(world, "bytes", request).bytes;
  const sources = (count?: number) =>
    bytesOf({ kind: "read_sources", root: world.roots.source, unchecked: false, ...blocksOf(sealed, count) });

  function begin(): void {
    const { index, text } = sealed;
    const { image } = index;
    run(world, { kind: "put_promise", place: place(), stage: "s", mode: "append", state: stateOf(image, 7) });
    run(world, { kind: "store_index", image, text });
    run(world, prepareOf(place(), image, "s"));
  }
  const write = (bytes: Uint8Array) =>
    run(world, { kind: "write_blocks", place: place(), stage: "s", bytes, ...blocksOf(sealed) });

  test("reads a batch from the source, writes it to a stage, and reads it from the stage and the image", () => {
    begin();
    const bytes = sources();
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
      again: false,
    } as const;
    expect(run(world, { ...commit, wall: WALL })).toMatchObject({ ok: true });
    expect(equalBytes(bytesOf({ ...staged, stage: null }), bytes)).toBe(true);
    expect(below(world.tree(world.roots.images), "group/app")).toEqual(grown(GARDEN));
  });

  test("writes no block of a batch when one has the wrong hash", () => {
    begin();
    const bytes = sources().slice();
    bytes[bytes.length - 1] = 0;
    expect(write(bytes)).toMatchObject({ ok: false, code: "block_hash_mismatch" });
    const { files, offsets, lengths } = blocksOf(sealed, 1);
    const first = { kind: "read_blocks", place: place(), stage: "s", files, offsets, lengths } as const;
    expect(bytesOf(first)).toHaveLength(0);
  });

  test("copies a staged block to the other locations that have the same content", () => {
    sealed = sealedOf(world, { one: "same", "b/two": "same", three: "3" });
    begin();
    write(sources());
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
    expect(run(world, copy)).toMatchObject({ ok: true });
    const four = { files: ["/new/four" as ByteString], offsets: [0], lengths: [6] };
    const staged = { kind: "read_blocks", place: place(), stage: "s", ...four } as const;
    expect(Buffer.from(bytesOf(staged)).toString()).toBe("\0\0same");
    const other = { ...copy, files: ["/three" as ByteString], lengths: [1] };
    expect(run(world, other)).toMatchObject({ ok: false, code: "block_hash_mismatch" });
  });

  test("ends a source read before the first block that has changed", () => {
    const before = sources(2);
    plant(world, world.roots.source, { ...GARDEN, "a/two": "2x" });
    const [first = 0] = blocksOf(sealed).lengths;
    const at = blocksOf(sealed).files.findIndex((file) => file === "/a/two");
    const whole = blocksOf(sealed, at).lengths.reduce((sum, length) => sum + length, 0);
    expect(sources()).toHaveLength(whole);
    expect(sources(1)).toEqual(before.subarray(0, first));
  });
});
