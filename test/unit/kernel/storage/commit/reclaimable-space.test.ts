/** Tests the estimate for one tree with a small file in a subdirectory. The tree's root and record add two pages and inodes. */
import { expect, test } from "vitest";
import { deployTree, failAt, putPath, STAGED, withStatus } from "../path-fixtures.ts";
import { mustRun, PATH } from "../storage-fixtures.ts";

test.each([
  ["an unshared file", (w) => w, false, 4, 4],
  ["a shared file", (w) => withStatus(w, `${STAGED}/d/a`, { links: 2 }), false, 3, 3],
  ["a link that takes an inode", (w) => withStatus(w, `${STAGED}/d/a`, { links: 2 }), true, 3, 4],
  ["a large directory", (w) => withStatus(w, `${STAGED}/d`, { size: 4_097 }), false, 5, 4],
  ["a vanished file", (w) => failAt(w, `stat_name ${STAGED}/d/a`, "missing"), false, 3, 3],
])("counts only the space that a deletion frees: %s", (_, viewOf, countsLinks, pages, inodes) => {
  const { world, place } = deployTree();
  putPath(world, `${STAGED}/d/a`, "1");
  const request = {
    kind: "count_reclaimable",
    root: place.root,
    trees: [{ path: PATH, stage: "s2" }],
    countsLinks,
  };
  expect(mustRun(viewOf(world), "reclaimable", request)).toMatchObject({ bytes: pages * 4_096, inodes });
});
