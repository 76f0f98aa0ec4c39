/** The reading of a large image goes on in its next versions. */
import { expect, test } from "vitest";
import type { ImageId, MonoMs } from "../../../kernel/ids.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../kernel/index/builder.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../../kernel/index/packed.ts";
import { pathOf as fileOf, placeOfBlock } from "../../../kernel/index/view.ts";
import { blockAt, bookmarkAt } from "../../../kernel/scrub/bookmark.ts";
import { createScrub, type ScrubView, scrubbed, scrubNext } from "../../../kernel/scrub/scrub.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { imageOf, pathOf } from "../rig.ts";

/** Folders, and files of two blocks, in index order. */
function indexWith(image: number, ...names: readonly string[]): PackedIndex {
  const builder = createBuilder("blake2b/256", BLOCK_BYTES);
  for (const name of ["/", ...names]) {
    if (name.startsWith("/")) addDirectory(builder, name as ByteString);
    else addFile(builder, name as ByteString, false, 2 * BLOCK_BYTES);
  }
  return { ...build(builder), image: imageOf(image), textBytes: 0 };
}

function placeOf(index: PackedIndex, block: number): string {
  if (block === index.blockCount) return "the end";
  const { entry, offset } = placeOfBlock(index, block);
  return `${fileOf(index, entry)} ${offset / BLOCK_BYTES}`;
}

test("a bookmark finds its file, or what follows it in index order", () => {
  const before = indexWith(1, "z", "/a", "b", "z", "/a/b", "c", "/a-", "d");
  const found = (after: PackedIndex): readonly string[] =>
    [1, 3, 5, 7, 9].map((block) => placeOf(after, blockAt(after, bookmarkAt(before, block))));
  expect(found(before)).toEqual(["/z 1", "/a/b 1", "/a/z 1", "/a/b/c 1", "/a-/d 1"]);
  expect(found(indexWith(2, "y", "/a", "c", "/a/a", "e", "/a-", "a"))).toEqual([
    "/a/c 0",
    "/a/c 0",
    "/a/a/e 0",
    "/a-/a 0",
    "the end",
  ]);
});

/** What is read in some rounds, with ever new versions. `isBusy`: a download runs at each answer, and in each other round. */
function readOf(isCached: boolean, isBusy: boolean, isInheriting = true): readonly string[] {
  const path = pathOf("a");
  const state = createScrub(0 as MonoMs, 0);
  const read: string[] = [];
  for (let round = 0; round < 14; round++) {
    const index = indexWith(isCached ? round : Math.floor(round / 3), `0 new ${99 - round}`, "a", "b");
    const view = (resting: ImageId | null): ScrubView => ({
      now: (1_000 * round) as MonoMs,
      everyMs: 1e9,
      againMs: 1e9,
      blocks: 1,
      atOnceBlocks: 0,
      bases: () => [path],
      imagesOf: () => [path],
      restingAt: () => resting,
      hasImage: () => true,
      isInheriting: () => isInheriting,
      indexOf: () => (isCached ? index : null),
    });
    const asked = scrubNext(state, view(isBusy && round % 2 === 0 ? null : index.image));
    if (asked === null) continue;
    read.push(asked.kind === "shape" ? "names" : placeOf(asked.index, asked.from));
    const answer =
      asked.kind === "shape" ? ({ kind: "shape", index } as const) : ({ kind: "blocks" } as const);
    scrubbed(state, { ...answer, wrong: null }, view(isBusy ? null : index.image));
  }
  return read.filter((each) => !each.includes("new"));
}

test("each old block is read once, however often versions come", () => {
  expect(readOf(true, false)).toEqual(["names", "/a 0", "/a 1", "/b 0", "/b 1"]);
  expect(readOf(true, true)).toEqual(["names", "/a 0", "/a 1", "/b 0", "/b 1"]);
});

test("an index that is not in memory is loaded with the names, and the reading goes on at its file", () => {
  expect(readOf(false, false).filter((each) => each !== "names")).toEqual(["/a 0", "/a 1", "/b 0", "/b 1"]);
});

test("the reading of a small image ends with its version, since a commit reads all of it", () => {
  expect(readOf(true, false, false)).toEqual(["names"]);
});
