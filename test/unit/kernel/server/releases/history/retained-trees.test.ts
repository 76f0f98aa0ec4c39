/** Tests which trees are retained or restored, and the order in which they are evicted. */
import { expect, test } from "vitest";
import { freeSpaceFor } from "../../../../../../kernel/server/releases/history/eviction.ts";
import {
  localVersionOf,
  withRetainedTree,
} from "../../../../../../kernel/server/releases/history/restore.ts";
import * as history from "../../../../../../kernel/server/releases/history/retained-versions.ts";
import { imageOf, START_WALL_MS, stateOf } from "../../../node-rig.ts";
import { A, B, C, PATH, serverWith, versionOf } from "../../maintenance/path-conditions.ts";

const LIVE = "has a A@0; has b A@0; start site web keepVersions=2";
const treeOf = (stage: string, path: string, image, ms: number, isTakenBack = false) => ({
  stage,
  path,
  isTakenBack,
  state: stateOf(image, START_WALL_MS + ms),
});
const stagesIn = (node, root = null): string =>
  history
    .evictableVersions(node, root)
    .map(({ stage }) => stage)
    .join(" ");

test.each([
  [{}, "new"],
  [{ phase: { kind: "blocks" } }, "old"],
  [{ phase: { kind: "held", isTouched: true } }, "old"],
  [{ release: { id: C, isDerived: true } }, "old"],
  [{ pending: { ...versionOf(A, 2), stage: "new" } }, "old"],
])(
  "retains an unreleased tree only if it is complete, unmodified, not derived and not live (%#)",
  (fields, expected) => {
    const { node, directory } = serverWith(LIVE);
    history.loadRetainedVersions(node, [treeOf("old", PATH, B, -2, true)]);
    const pending = { ...versionOf(B, 2), stage: "new" };
    history.retainAfterFailedCheck(node, {
      path: PATH,
      directory,
      pending,
      phase: { kind: "held" },
      ...fields,
    });
    expect(stagesIn(node)).toBe(expected);
  },
);

test.each([
  ["idle", B, 1, [true], [PATH]],
  ["idle", B, 2, [false], [PATH]],
  ["idle", C, 1, [false], []],
  ["idle", A, 2, [], []],
])(
  "retains a known replaced tree, marks it only after a rollback, and scrubs a restored one (%#)",
  (condition, image, ms, ...expected) => {
    const { node, directory, takeDiskRequests } = serverWith(LIVE, condition);
    history.loadRetainedVersions(node, [treeOf("old", PATH, B, -2)]);
    history.retainReplaced(
      node,
      {
        path: PATH,
        directory,
        pending: { ...versionOf(image, ms), stage: "new" },
      },
      "hidden",
    );
    expect([takeDiskRequests().flatMap(({ isTakenBack }) => isTakenBack ?? []), node.scrub.images]).toEqual(
      expected,
    );
  },
);

test("evicts the versions of removed paths, then rolled-back ones, then the oldest, and ignores unserved trees", () => {
  const { node, takeNames } = serverWith(LIVE);
  history.loadRetainedVersions(node, [
    treeOf("5", PATH, C, -4),
    treeOf("4", "/site/b", B, -6),
    treeOf("3", PATH, B, -6),
    treeOf("2", "/site/b", C, -2, true),
    treeOf("1", "/web/gone", B, 0),
    treeOf("deeper", "/site/c/d", B, 0),
    treeOf("unserved", "/other/a", B, 0),
  ]);
  expect([stagesIn(node), stagesIn(node, "/srv/web")]).toEqual(["1 2 3 4 5", "1"]);
  history.forgetRetainedVersions(node, "web");
  expect([stagesIn(node), takeNames()]).toEqual(["2 3 4 5", ""]);
});

test("a restore may modify files that only the hidden trees of its own path share", () => {
  const { node } = serverWith(LIVE);
  history.loadRetainedVersions(node, [treeOf("b", PATH, B, -4), treeOf("c", PATH, C, -2)]);
  node.gc.oldTrees.push({ path: PATH, stage: "old" }, { path: "/site/b", stage: "other" });
  const comeback = { kept: "b", hidden: ["c", "b", "old"] };
  for (const [kind, fields] of Object.entries({
    prepare_stage: comeback,
    ready_stage: { comeback },
    commit: { comeback },
    load_index: {},
  })) {
    expect(withRetainedTree(node, PATH, { kind, image: B })).toEqual({ kind, image: B, ...fields });
    expect(withRetainedTree(node, PATH, { kind, image: A })).toEqual({ kind, image: A });
  }
  expect([A, B, imageOf(9)].map((image) => localVersionOf(node, PATH, image)?.image)).toEqual([
    A,
    B,
    undefined,
  ]);
});

test.each([
  ["/srv/site", "count_reclaimable"],
  ["/srv/web", ""],
])("estimates the space in /srv/site again only after a deletion there (%s)", (root, after) => {
  const { node, takeNames } = serverWith(LIVE);
  const free = () => freeSpaceFor(node, "s", "/srv/site", { bytes: 1, inodes: 0 }) && takeNames();
  expect(free()).toBe(false);
  history.loadRetainedVersions(node, [treeOf("b", PATH, B, -4)]);
  expect(free()).toBe("count_reclaimable");
  node.runtime.operations.waiting.set(-1, { kind: "cleanup", request: { place: { root } } });
  expect(free()).toBe("");
  node.runtime.operations.waiting.delete(-1);
  expect(free()).toBe(after);
});
