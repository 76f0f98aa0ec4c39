/** Sample trees for the interop rows, which cover the edge cases of the index format. */
import { EMPTY_DIRECTORY, link, seededBytes, executableFile, tree, type FixtureTree } from "./tree.ts";

const BLOCK_BYTES = 32_768;

/** Returns a small web site with an executable, a symlink, a subdirectory and multi-block files. */
export function sampleSite(version: string): FixtureTree {
  return tree({
    "/index.html": `<p>${version}</p>\n`,
    "/data/rates.json": `{"version": "${version}"}\n`,
    "/data/same": seededBytes("same", 3 * BLOCK_BYTES + 17),
    "/data/own": seededBytes(version, BLOCK_BYTES + 1),
    "/run": executableFile(`#!/bin/sh\necho ${version}\n`),
    "/current": link("data/rates.json"),
  });
}

export const BOUNDARY_SIZES_TREE: FixtureTree = tree(
  Object.fromEntries(
    [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, 2 * BLOCK_BYTES, 5 * BLOCK_BYTES - 1].map(
      (size) => [`/of-${size}`, seededBytes(`size ${size}`, size)],
    ),
  ),
);

/** A tree whose names and entry types exercise scanning, escaping and sort order. */
export const UNUSUAL_NAMES_TREE: FixtureTree = tree({
  "/a/deep": "1",
  "/a-b/x": "2",
  "/a.b/x": "3",
  "/ab": "4",
  "/with space": "5",
  "/back\\slash": "6",
  "/tab\tin": "7",
  "/line\nin": "8",
  "/\u00fcmlaut/\u65e5\u672c\u8a9e": "9",
  "/u\u0308mlaut/\u65e5\u672c\u8a9e": "another form of the same letters",
  "/.hidden/.also": "10",
  "/empty": EMPTY_DIRECTORY,
  "/empty-too/inside": EMPTY_DIRECTORY,
  "/empty-file": "",
  "/empty-program": executableFile(""),
  "/bin/tool": executableFile("#!/bin/sh\n"),
  "/links/up": link("../ab"),
  "/links/nowhere": link("no/such file"),
  "/links/absolute": link("/etc/hostname"),
  "/links/folder": link("../a"),
  "/10": "numbers",
  "/9": "in another order",
  "/Z": "capitals first",
});

/** A tree of more than 1,400 blocks, which fills all fifteen slices of a progress mask. */
export const LARGE_TREE: FixtureTree = tree({
  "/one": seededBytes("large", 1_000 * BLOCK_BYTES),
  "/two": seededBytes("also large", 450 * BLOCK_BYTES + 5),
});

/** A tree with 2,000 files, which produces a long index. */
export const MANY_FILES_TREE: FixtureTree = tree(
  Object.fromEntries(
    Array.from({ length: 2_000 }, (_, at) => [`/d${at % 40}/file-${at}`, `content of ${at}\n`]),
  ),
);
