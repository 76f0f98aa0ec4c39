/**
 * Tests replacing a foreign tree, which is one that has no state file, while each call fails in turn. The path must
 * never be empty or hold a mixture, and the foreign tree must survive intact. `test/simulation/experiments/crash-points/sweep.test.ts` covers power
 * cuts.
 */
import { describe, expect, test } from "vitest";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import { FsFailure } from "../../../../../kernel/storage/io/syscall-types.ts";
import {
  entriesBelow,
  type TreeSpec,
  expectedEntriesOf,
  locationAt,
  populateTree,
  uploadTree,
  uploadRequestsOf,
  restartAndRecover,
  runDiskRequest,
  type SealedSource,
  sealTree,
  createSimWorld,
  withCallObserver,
  type StorageWorld,
} from "../storage-fixtures.ts";

const FOREIGN_TREE: TreeSpec = { file: "theirs ".repeat(300), "in/side": { run: "tool" } };
const UPLOADED_TREE: TreeSpec = { file: "ours", other: "ours, too" };
const serialise = (map: Map<string, string>): string =>
  JSON.stringify([...map].toSorted(([a], [b]) => (a < b ? -1 : 1)));
const [FOREIGN_TEXT, UPLOADED_TEXT] = [
  serialise(expectedEntriesOf(FOREIGN_TREE)),
  serialise(expectedEntriesOf(UPLOADED_TREE)),
];

function begin(): { readonly world: StorageWorld; readonly sealed: SealedSource } {
  const world = createSimWorld("weak");
  const sealed = sealTree(world, UPLOADED_TREE);
  populateTree(world, world.roots.images, FOREIGN_TREE, ["group", "app"]);
  return { world, sealed };
}

const treeAtPath = (world: StorageWorld): string =>
  serialise(entriesBelow(world.tree(world.roots.images), "group/app"));

/**
 * Runs a replace in which call number `failed` fails, and checks the path after each rename. Returns the number of
 * calls made.
 */
function replace(world: StorageWorld, sealed: SealedSource, stage: string, failed = -1): number {
  let [calls, isRenamed] = [0, false];
  const observed = withCallObserver(world, ({ call }) => {
    if (isRenamed) expect([FOREIGN_TEXT, UPLOADED_TEXT], `call ${calls}`).toContain(treeAtPath(world));
    isRenamed = call === "rename";
    if (calls++ === failed && call !== "close") throw new FsFailure("io", call, "EIO");
  });
  const requests = uploadRequestsOf(world, { sealed, stage, mode: "replace" });
  for (let next = requests.next(); next.done !== true;) {
    const result = runDiskRequest(next.value.kind === "read_source" ? world : observed, next.value);
    if (!result.ok) return calls;
    next = requests.next(result);
  }
  runDiskRequest(observed, { kind: "delete_old", place: locationAt(world), stage });
  return calls;
}

/** Returns true if the foreign tree is intact, either at the path or set aside next to the new image. */
function isForeignTreePreserved(world: StorageWorld): boolean {
  if (treeAtPath(world) !== UPLOADED_TEXT) return treeAtPath(world) === FOREIGN_TEXT;
  const tree = world.tree(world.roots.images);
  const aside = [...tree.keys()].filter((path) => /^group\/\.tmp\.foreign\.[^/]+$/.test(path));
  return aside.some((path) => serialise(entriesBelow(tree, path)) === FOREIGN_TEXT);
}

describe("replacing a tree that has no state file", () => {
  test("moves the existing tree aside intact, and never leaves the path empty", () => {
    const { world, sealed } = begin();
    replace(world, sealed, "s1");
    expect([treeAtPath(world), isForeignTreePreserved(world)]).toEqual([UPLOADED_TEXT, true]);
  });

  test("preserves the existing tree whichever file-system call fails, even after a second upload", () => {
    for (let failed = 0, calls = 1; failed <= calls; failed++) {
      const { world, sealed } = begin();
      calls = replace(world, sealed, "s1", failed);
      replace(world, sealed, "s2");
      runDiskRequest(world, { kind: "delete_old", place: locationAt(world), stage: "s1" });
      expect(isForeignTreePreserved(world), `call ${failed}`).toBe(true);
    }
  });
});

test("leaves nothing behind when it replaces an image whose name starts with `foreign.`", () => {
  const world = createSimWorld("weak");
  const place = locationAt(world, "/key/group/foreign.app" as VPath);
  uploadTree(world, { file: "old" }, { place });
  uploadTree(world, { more: "new" }, { place, stage: "s2", mode: "replace" });
  restartAndRecover(world);
  const names = [...world.tree(world.roots.images).keys()].filter((path) => /^group\/[^/]*$/.test(path));
  expect(names).toEqual(["group/foreign.app"]);
});
