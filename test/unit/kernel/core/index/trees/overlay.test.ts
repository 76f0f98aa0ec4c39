/** Tests overlaying one index on another, and detecting entries that prevent a file from being placed at a path. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
} from "../../../../../../kernel/core/index/builder.ts";
import { parseIndex } from "../../../../../../kernel/core/index/format/parse.ts";
import { obstacleAt, overlay } from "../../../../../../kernel/core/index/trees/overlay.ts";
import { printIndex } from "../../../../../support/print-index.ts";
import {
  entryOf,
  hashOfBlock,
  findFile,
  firstBlockOf,
} from "../../../../../../kernel/core/index/accessors.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";
import { digestBytes } from "../../../../../support/reference-hashes.ts";

/** Maps each path to a file size. A negative size denotes a link, and a trailing slash an empty directory. */
type Tree = Readonly<Record<string, number>>;

/**
 * Builds an index, ordering entries independently of the code under test: a directory's files first, then its
 * subdirectories.
 */
function indexOf(tree: Tree, contentId: number) {
  const builder = createBuilder("blake2b/256", 32_768);
  const write = (prefix: string): void => {
    addDirectory(builder, (prefix === "/" ? "/" : prefix.slice(0, -1)) as ByteString);
    const below = Object.keys(tree).filter((path) => path.startsWith(prefix) && path !== prefix);
    const files = below.filter((path) => !path.slice(prefix.length).includes("/")).toSorted(order);
    for (const path of files) {
      const size = tree[path] ?? 0;
      if (size < 0)
        addLink(builder, path.slice(prefix.length) as ByteString, `target${contentId}` as ByteString);
      else addFile(builder, path.slice(prefix.length) as ByteString, contentId === 2, size);
    }
    const directories = new Set(
      below
        .filter((path) => path.slice(prefix.length).includes("/"))
        .map((path) => path.slice(prefix.length).split("/")[0] ?? ""),
    );
    for (const directory of [...directories].toSorted(order)) write(`${prefix}${directory}/`);
  };
  write("/");
  const body = build(builder);
  body.hashes.fill(contentId);
  return body;
}
const order = (a: string, b: string) => (a < b ? -1 : 1);

const name = fc.constantFrom("a", "b", "B", "a-", "\xe9");
const tree = fc.dictionary(
  fc.tuple(fc.constantFrom("", "d1/", "d2/", "d1/e/"), name).map(([directory, own]) => `/${directory}${own}`),
  fc.constantFrom(-1, 0, 1, 32_768, 40_000),
);

test("overlaying one index on another yields each path once, in index order, with the upper index winning", async () => {
  await fc.assert(
    fc.property(tree, tree, (lower, upper) => {
      const both = overlay(indexOf(lower, 1), indexOf(upper, 2));
      const wanted = indexOf({ ...lower, ...upper }, 1);
      const paths = Array.from({ length: both.entryCount }, (_, at) => entryOf(both, at).path);
      expect(paths).toEqual(Array.from({ length: wanted.entryCount }, (_, at) => entryOf(wanted, at).path));
      for (const path of paths) {
        const entry = findFile(both, path);
        if (entry < 0) continue;
        const contentId = path in upper ? 2 : 1;
        expect(entryOf(both, entry)).toMatchObject({
          executable: contentId === 2,
          size: { ...lower, ...upper }[path],
        });
        for (let block = firstBlockOf(both, entry); block < firstBlockOf(both, entry + 1); block++)
          expect(hashOfBlock(both, block)).toBe(`0${contentId}`.repeat(32));
      }
      // The printed result must pass the strict parser.
      const { text, image } = printIndex(both, digestBytes);
      expect(parseIndex(text, { image }, digestBytes)).toMatchObject({ ok: true });
    }),
    { numRuns: 200 },
  );
});

test("leaves a tree unchanged when it is overlaid with itself or with an empty tree", () => {
  const index = indexOf({ "/a": 5, "/d/b": -1, "/d/e/c": 70_000 }, 1);
  expect(overlay(index, index)).toEqual(index);
  expect(overlay(indexOf({}, 1), index)).toEqual(index);
  expect(overlay(index, indexOf({}, 1))).toEqual(index);
});

test.each([
  ["/a", null],
  ["/new", null],
  ["/new/deep/er", null],
  ["/d", "is_a_directory"],
  ["/a/x", "not_a_directory"],
  ["/d/link", "is_a_link"],
  ["/d/link/x", "not_a_directory"],
  ["/d/lin", null],
])("`obstacleAt` reports the existing entry that prevents placing a file at %s: %s", (path, obstacle) => {
  const index = indexOf({ "/a": 5, "/d/link": -1, "/d/e/c": 1 }, 1);
  expect(obstacleAt(index, path as ByteString)).toBe(obstacle);
});
