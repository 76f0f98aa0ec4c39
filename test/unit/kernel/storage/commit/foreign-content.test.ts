/** Tests that a commit neither deletes an operator's files nor writes underneath an unmounted volume. */
import { expect, test } from "vitest";
import {
  createRealWorld,
  entriesBelow,
  expectedEntriesOf,
  inDirectory,
  fileName,
  locationAt,
  populateTree,
  adoptRequest,
  mustRun,
  resultCodeOf,
  runDiskRequest,
  sealTree,
  signedStateOf,
  type TreeSpec,
  uploadTree,
  uploadUntilCommit,
  useFreshWorld,
  withCallObserver,
  PowerCut,
} from "../storage-fixtures.ts";
import { realpathSync, statSync } from "node:fs";
import { removeTree } from "../../../../../kernel/storage/io/remove-tree.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";

const world = useFreshWorld(createRealWorld);
const DEPLOYED: TreeSpec = { index: "shop", "js/app": "code" };
const NEXT: TreeSpec = { index: "next" };

/** Deploys a version, puts `found` in its place, and returns the commit of `next`. */
function prepare(found: TreeSpec, next: TreeSpec) {
  uploadTree(world, DEPLOYED, { stage: "s1" });
  inDirectory(world, world.roots.images, "group", (dir) => removeTree(dir, fileName("app")));
  populateTree(world, world.roots.images, found, ["group", "app"]);
  return uploadUntilCommit(world, {
    sealed: sealTree(world, next),
    stage: "s2",
    mode: "replace",
    timestamp: 1_800_000_000_000,
  });
}
const treeAt = (name: string) => entriesBelow(world.tree(world.roots.images), `group/${name}`);

test.each<readonly [string, TreeSpec, TreeSpec, boolean]>([
  ["a repair keeps a renamed file", { "index.off": "shop", "js/app": "code" }, DEPLOYED, true],
  ["a repair keeps an added file", { ...DEPLOYED, "js/orders": "1" }, DEPLOYED, true],
  ["a repair keeps an edit of the same size", { ...DEPLOYED, index: "shut" }, DEPLOYED, true],
  ["a repair discards a tree that only lost files", { index: "shop" }, DEPLOYED, false],
  ["a new version keeps a maintenance page", { index: "back soon" }, NEXT, true],
  ["a new version keeps another tree with the same names", { index: "shut", "js/app": "" }, NEXT, true],
  ["a new version discards an application's cache", { ...DEPLOYED, cache: "1" }, NEXT, false],
])("%s", (_, found, next, isKept) => {
  const value = isKept ? { kind: "done", foreign: ".tmp.foreign.app.s2" } : { kind: "done" };
  expect(runDiskRequest(world, prepare(found, next))).toEqual({ ok: true, value });
  expect(treeAt("app")).toEqual(expectedEntriesOf(next));
  expect(treeAt(".tmp.foreign.app.s2")).toEqual(expectedEntriesOf(isKept ? found : {}));
});

test("keeps and reports the tree if the process dies right after the exchange", () => {
  const commit = prepare({ orders: "1" }, DEPLOYED);
  let isExchanged = false;
  const dying = withCallObserver(world, (call) => {
    if (isExchanged && call.call !== "close") throw new PowerCut();
    isExchanged ||= call.call === "rename" && call.mode === "exchange";
  });
  expect(() => runDiskRequest(dying, commit)).toThrow(PowerCut);
  expect(mustRun(world, "adopted", adoptRequest(world)).checks).toMatchObject([
    { check: { name: ".tmp.foreign.app.s2" } },
  ]);
  expect(treeAt(".tmp.foreign.app.s2")).toEqual(expectedEntriesOf({ orders: "1" }));
});

test("rejects an upload only if the directory has changed and its mount point has gone", () => {
  const { dev, ino } = statSync(world.roots.images, { bigint: true });
  const plain = realpathSync(world.roots.images);
  const state = signedStateOf(sealTree(world, NEXT).index.image, 1);
  const codeWith = (identity: string, outer: string): string => {
    const place = { ...locationAt(world), volume: { identity, outer: outer as ByteString, inner: null } };
    return resultCodeOf(
      runDiskRequest(world, { kind: "put_promise", place, state, stage: "s1", mode: "replace" }),
    );
  };
  expect([codeWith("0:0", plain), codeWith("0:0", "/proc"), codeWith(`${dev}:${ino}`, plain)]).toEqual([
    "missing",
    "fine",
    "fine",
  ]);
});
