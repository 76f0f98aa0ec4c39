/** Tests that the scrub of a large image continues from its cursor when a new version replaces the image. */
import { expect, test } from "vitest";
import { putCommitted, setPathActivity } from "../../../../../../kernel/reconciliation/catalog.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../../../kernel/core/index/builder.ts";
import { cacheIndex } from "../../../../../../kernel/core/index/cache.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../../../../../kernel/core/index/packed.ts";
import { pathOf as fileOf, locateBlock } from "../../../../../../kernel/core/index/accessors.ts";
import {
  blockAtCursor,
  scrubCursorAt,
} from "../../../../../../kernel/server/state/maintenance/scrub-cursor.ts";
import {
  applyScrubResult,
  nextScrubTask,
} from "../../../../../../kernel/server/maintenance/scrub/scrub-scheduler.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";
import { createRig, imageOf, pathOf } from "../../../node-rig.ts";

/**
 * Builds an index from names in index order. Names with a leading slash are directories, and the others are two-block
 * files.
 */
function indexWith(image: number, ...names: readonly string[]): PackedIndex {
  const builder = createBuilder("blake2b/256", BLOCK_BYTES);
  for (const name of ["/", ...names]) {
    if (name.startsWith("/")) addDirectory(builder, name as ByteString);
    else addFile(builder, name as ByteString, false, 2 * BLOCK_BYTES);
  }
  return { ...build(builder), image: imageOf(image), textBytes: 0 };
}

function describeBlock(index: PackedIndex, block: number): string {
  if (block === index.blockCount) return "the end";
  const { entry, offset } = locateBlock(index, block);
  return `${fileOf(index, entry)} ${offset / BLOCK_BYTES}`;
}

test("a scrub resumes in a new version at the file that it had reached, or at the next file if that one is gone", () => {
  const before = indexWith(1, "z", "/a", "b", "z", "/a/b", "c", "/a-", "d");
  const resumePositions = (after: PackedIndex): readonly string[] =>
    [1, 3, 5, 7, 9].map((block) => describeBlock(after, blockAtCursor(after, scrubCursorAt(before, block))));
  expect(resumePositions(before)).toEqual(["/z 1", "/a/b 1", "/a/z 1", "/a/b/c 1", "/a-/d 1"]);
  expect(resumePositions(indexWith(2, "y", "/a", "c", "/a/a", "e", "/a-", "a"))).toEqual([
    "/a/c 0",
    "/a/c 0",
    "/a/a/e 0",
    "/a-/a 0",
    "the end",
  ]);
});

/**
 * Runs the scrubber while new versions keep arriving, and returns the positions that it reads. If `isBusy` is set, a
 * download is running at every disk completion and in every other round.
 */
function scrubbedPositions(isCached: boolean, isBusy: boolean): readonly string[] {
  const path = pathOf("a");
  const { node } = createRig({ limits: { scrubAfterMs: 0, scrubEveryMs: 1e9, scrubBlocks: 1 } });
  const read: string[] = [];
  for (let round = 0; round < 14; round++) {
    const index = indexWith(isCached ? round : Math.floor(round / 3), `0 new ${99 - round}`, "a", "b");
    putCommitted(node.catalog, path, {
      timestamp: round,
      image: index.image,
      signatures: [new Uint8Array(64)],
    });
    if (isCached) cacheIndex(node.serving.indexes, index);
    setPathActivity(node.catalog, path, isBusy && round % 2 === 0 ? "fetching" : "none");
    const task = nextScrubTask(node);
    if (task === null) continue;
    read.push(task.kind === "shape" ? "names" : describeBlock(task.index, task.from));
    const result =
      task.kind === "shape" ? ({ kind: "shape", index } as const) : ({ kind: "blocks" } as const);
    setPathActivity(node.catalog, path, isBusy ? "fetching" : "none");
    applyScrubResult(node, { ...result, wrong: null });
  }
  return read.filter((each) => !each.includes("new"));
}

test("a scrub reads each unchanged block exactly once, however often new versions replace the image", () => {
  expect(scrubbedPositions(true, false)).toEqual(["names", "/a 0", "/a 1", "/b 0", "/b 1"]);
  expect(scrubbedPositions(true, true)).toEqual(["names", "/a 0", "/a 1", "/b 0", "/b 1"]);
});

test("a scrub resumes at the same file after an image is replaced, even if the new index is not cached", () => {
  expect(scrubbedPositions(false, false).filter((each) => each !== "names")).toEqual([
    "/a 0",
    "/a 1",
    "/b 0",
    "/b 1",
  ]);
});
