/** Tests that a client's download of a large file is hashed once, unless a write may have been lost. */
import { expect, test } from "vitest";
import { locateBlock } from "../../../../../kernel/core/index/accessors.ts";
import { blockLocationArrays, hashesOfBlocks } from "../../../../../kernel/core/index/blocks/block-batch.ts";
import { BLOCK_BYTES } from "../../../../../kernel/core/index/packed.ts";
import {
  createSimWorld,
  expectedEntriesOf,
  entriesBelow,
  mustRun,
  resultCodeOf,
  runDiskRequest,
  sealTree,
  withCallObserver,
  withFailingCalls,
} from "../storage-fixtures.ts";

const TEXT = Array.from({ length: 4 }, (_, at) => String(at).repeat(BLOCK_BYTES)).join("");

function startDownload(isWatched = true) {
  const plain = createSimWorld("weak");
  const world = { ...plain, context: { ...plain.context, largeBytes: 1 } };
  const { index } = sealTree(world, { data: TEXT });
  const copy = { root: world.roots.images, name: "copy", stage: "s1" };
  const starting = withFailingCalls(world, ({ call }) => call === "watch" && !isWatched);
  mustRun(starting, "done", { kind: "check_copy", ...copy, index });
  return {
    disk: world.disk,
    entries: () => entriesBelow(world.tree(copy.root), "copy"),
    /** Returns the bitmap of the blocks that were written. */
    write(
      first: number,
      count: number,
      text = TEXT.slice(first * BLOCK_BYTES, (first + count) * BLOCK_BYTES),
    ) {
      const blocks = Array.from({ length: count }, (_, at) => first + at);
      const ranges = blockLocationArrays(
        index,
        blocks.map((block) => ({ location: locateBlock(index, block) })),
      );
      const data = {
        ...ranges,
        hashes: hashesOfBlocks(index, blocks),
        bytes: Buffer.from(text),
        backlogBytes: 0,
      };
      return mustRun(world, "found", { kind: "copy_blocks", ...copy, ...data }).found[0];
    },
    finish() {
      let isRead = false;
      const observed = withCallObserver(world, ({ call }) => void (isRead ||= call === "digest_blocks"));
      return {
        code: resultCodeOf(runDiskRequest(observed, { kind: "finish_copy", ...copy, index })),
        isRead,
      };
    },
  };
}

test.each([true, false])("a download is read again only without an early descriptor (%s)", (isWatched) => {
  const download = startDownload(isWatched);
  download.write(0, 4);
  expect(download.finish()).toEqual({ code: "fine", isRead: !isWatched });
  expect(download.entries()).toEqual(expectedEntriesOf({ data: TEXT }));
});

test("a lost write fails the download, even if another process has consumed its error", () => {
  const download = startDownload();
  download.write(0, 2);
  download.disk.loseWrites(true);
  download.write(2, 2);
  expect(download.finish().code).not.toBe("fine");
  expect(download.entries().size).toBe(0);
});

test("a batch writes only its valid blocks, and the download is incomplete without the others", () => {
  const download = startDownload();
  expect(download.write(0, 4, TEXT.replace("1", "x"))).toBe(0b1101);
  expect(download.finish().code).toBe("stage_incomplete");
});
