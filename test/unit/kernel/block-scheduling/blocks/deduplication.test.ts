/**
 * Tests deduplication within an image: identical blocks are downloaded once and copied locally to their other
 * positions.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import { duplicateBlockRings } from "../../../../../kernel/core/index/blocks/duplicate-blocks.ts";
import { BLOCK_BYTES } from "../../../../../kernel/core/index/packed.ts";
import type { DiskValue } from "../../../../../kernel/storage/disk-results.ts";
import { imageOf, indexOf, startPendingUpload, sentFrames, stageWithMissingBlocks } from "../../node-rig.ts";

const IMAGE = imageOf(7);
const range = (count: number) => Array.from({ length: count }, (_, at) => at);

function requestedOffsets(effects: readonly Effect[]): readonly number[] {
  return sentFrames(effects, 2).flatMap((each) =>
    each.kind === "request" && each.request.type === "GetBlock"
      ? [(each.request.hint?.offset ?? 0) / BLOCK_BYTES]
      : [],
  );
}

/**
 * Starts a download whose stage is missing the given blocks. `rings` links identical blocks in the format of `duplicateBlockRings`.
 */
function startDownload(count: number, missing: readonly number[], rings: readonly number[]) {
  const rig = startPendingUpload(IMAGE);
  rig.done("load_index", { kind: "index", index: indexOf(IMAGE, count) });
  const stage = stageWithMissingBlocks(count, missing) as Extract<DiskValue, { kind: "stage" }>;
  return { rig, out: rig.done("prepare_stage", { ...stage, rings: Uint32Array.from(rings) }) };
}

const pendingCopies = ({ rig }: ReturnType<typeof startDownload>) =>
  rig.pending.flatMap(({ request }) => (request.kind === "repeat_blocks" ? [request] : []));

test("`duplicateBlockRings` links the identical blocks of an image into a circular list in ascending order", async () => {
  const contents = fc.array(fc.nat(5), { maxLength: 40 });
  await fc.assert(
    fc.property(contents, (blocks) => {
      const index = indexOf(IMAGE, blocks.length);
      index.hashes.fill(0);
      for (const [at, content] of blocks.entries()) index.hashes[at * 32 + 31] = content;
      const expected = blocks.map((content, at) => {
        const next = blocks.indexOf(content, at + 1);
        return next < 0 ? blocks.indexOf(content) : next;
      });
      const rings = duplicateBlockRings(index);
      expect([...rings]).toEqual(new Set(blocks).size === blocks.length ? [] : expected);
    }),
  );
});

test("does not treat blocks with the same hash but different lengths as identical", () => {
  const index = indexOf(IMAGE, 2);
  index.hashes.fill(7);
  index.sizes[1] = BLOCK_BYTES + 5;
  expect([...duplicateBlockRings(index)]).toEqual([]);
});

test("requests one of several identical blocks and copies it to the other positions", () => {
  const download = startDownload(4, range(4), [2, 1, 3, 0]); // Blocks 0, 2 and 3 are identical.
  expect(requestedOffsets(download.out)).toEqual([0, 1]);
  const { rig } = download;
  const [first] = sentFrames(download.out, 2).filter((each) => each.kind === "request");
  rig.respond(2, first!.id, { type: "GetBlock", data: new Uint8Array(BLOCK_BYTES) });
  rig.done("write_block");
  expect(pendingCopies(download)).toMatchObject([
    { offsets: [0], counts: [2], to: { offsets: [2 * BLOCK_BYTES, 3 * BLOCK_BYTES] } },
  ]);
  rig.done("repeat_blocks");
  expect(rig.node.gc.transfer).toMatchObject({
    fetched: { blocks: 1 },
    reused: { bytes: 2 * BLOCK_BYTES, blocks: 2 },
  });
});

test("a download requests no block from the network when its stage already has an identical one", () => {
  const download = startDownload(3, [0, 2], [1, 2, 0]);
  expect(requestedOffsets(download.out)).toEqual([]);
  expect(pendingCopies(download)).toMatchObject([
    { offsets: [BLOCK_BYTES], to: { offsets: [2 * BLOCK_BYTES, 0] } },
  ]);
  download.rig.done("repeat_blocks");
  expect(download.rig.pending.map(({ request }) => request.kind)).toContain("commit");
});

test("requests duplicate blocks from the network when the stage's copy is corrupted", () => {
  const { rig } = startDownload(3, [0, 2], [1, 2, 0]);
  const out = rig.disk("repeat_blocks", { ok: false, code: "block_hash_mismatch", detail: "/file" });
  expect(requestedOffsets(out)).toEqual([2, 0]);
});

test("a download copies many identical blocks in batches of at most 64, with at most 4 batches at a time", () => {
  const count = 1_000;
  const download = startDownload(count, range(count).slice(1), [...range(count).slice(1), 0]);
  let copies = 0;
  for (let [next] = pendingCopies(download); next !== undefined; [next] = pendingCopies(download)) {
    expect(pendingCopies(download).length).toBeLessThanOrEqual(4);
    expect(next.to.offsets.length).toBeLessThanOrEqual(64);
    copies += next.to.offsets.length;
    download.rig.done("repeat_blocks");
  }
  expect(copies).toBe(count - 1);
  expect(download.rig.pending.map(({ request }) => request.kind)).toContain("commit");
});
