/** Tests the conditions under which a commit or removal refuses, preserves a tree, or chooses how to sync. */
import { expect, test } from "vitest";
import { byteString } from "../../../../../kernel/core/base/text.ts";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";
import { computeFileTimes, timeBoundsOf } from "../../../../../kernel/storage/commit/file-times.ts";
import { readFloor } from "../../../../../kernel/storage/database/replay-protection.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import {
  atPath,
  BASE,
  deletePath,
  deployTree,
  failAt,
  listPath,
  LIVE,
  manyFiles,
  putPath,
  runForCode,
  STAGED,
  stageTree,
  STATES,
  statPath,
  withStatus,
  type WorldEdit,
  interceptCalls,
} from "../path-fixtures.ts";
import {
  createSimWorld,
  entriesBelow,
  expectedEntriesOf,
  mustRun,
  PATH,
  populateTree,
  runDiskRequest,
  signedStateOf,
  type StorageWorld,
  type TreeSpec,
  withFailingCalls,
} from "../storage-fixtures.ts";

const NEW = { file: "new" };
const liveFile = (world: StorageWorld) => world.tree(world.roots.images).get("group/app/file");
const OTHER = "f".repeat(64) as ImageId;

test.each<[string, WorldEdit]>([
  ["no upload record", (w) => deletePath(w, `${STATES}/app.new.state`)],
  ["another image's upload record", (w) => stageTree(w, { file: "other" }, { stage: "s3" })],
  ["no stage", (w) => deletePath(w, STAGED)],
  ["a file in place of the stage", (w) => putPath(w, STAGED, "?")],
  ["a missing file", (w) => deletePath(w, `${STAGED}/file`)],
  ["an extra file", (w) => putPath(w, `${STAGED}/extra`, "?")],
])("a version with %s is neither ready nor committed", (_, edit) => {
  const { world } = deployTree();
  const commit = stageTree(world, NEW);
  edit(world);
  expect(runForCode(world, { ...commit, kind: "ready_stage" })).toBe("stage_incomplete");
  expect(runDiskRequest(world, commit)).toMatchObject({ code: "stage_incomplete", isBeforeSwitch: true });
  expect(liveFile(world)).toBe("644 old");
});

test.each([
  [`set_times ${STAGED}`, true, false],
  [`rename ${STAGED}`, undefined, false],
  [`sync ${BASE}`, undefined, true],
  [`rename ${STATES}/app.new.state`, undefined, true],
])(
  "a commit that fails at `%s` reports its progress, and a retry switches exactly once",
  (pattern, isBeforeSwitch, isThere) => {
    const { world } = deployTree();
    const commit = stageTree(world, NEW);
    expect(runDiskRequest(failAt(world, pattern), commit)).toEqual({
      ok: false,
      code: "io",
      detail: expect.any(String),
      isBeforeSwitch,
    });
    mustRun(world, isThere ? "done" : "unswitched", { ...commit, kind: "recover_path" });
    expect(runForCode(world, commit)).toBe(isThere ? "stage_incomplete" : "fine");
    expect([liveFile(world), listPath(world, BASE)]).toEqual(["644 new", [".tmp.app.s2", "app"]]);
  },
);

test.each([false, true])(
  "without atomic exchange, both trees keep their names (foreign content: %s)",
  (isForeign) => {
    const { world } = deployTree();
    if (isForeign) putPath(world, `${LIVE}/file`, "foreign");
    const view = withFailingCalls(
      world,
      (call) => call.call === "rename" && call.mode === "exchange",
      "unsupported",
    );
    expect(runForCode(view, stageTree(world, NEW))).toBe("exchange_unsupported");
    expect(listPath(world, BASE)).toEqual([".tmp.app.s2", "app"]);
  },
);

test.each([
  ["new", "fine"],
  ["foreign", "already_exists"],
])("an append never displaces a tree that appeared meanwhile with %s content", (content, code) => {
  const world = createSimWorld("weak");
  const commit = stageTree(world, NEW, { mode: "append" });
  putPath(world, `${LIVE}/file`, content);
  const before = statPath(world, LIVE).identity;
  expect([runForCode(world, commit), statPath(world, LIVE).identity]).toEqual([code, before]);
  const record = { ...commit, kind: "put_promise", state: signedStateOf(commit.image, 9) } as const;
  expect([runForCode(world, record), runForCode(world, { ...record, stage: "s3" })]).toEqual(["fine", code]);
});

test.each<[TreeSpec, boolean]>([
  [{ a: "1", "d/b": "2", cache: "x" }, false],
  [{ a: "x", "d/b": "2" }, false],
  [{ a: "1" }, false],
  [{ a: "1", cache: "x" }, true],
  [{ a: "x", "d/b": "x" }, true],
  [{ d: "x" }, true],
])("an update or removal preserves the edited tree %j under an unused name: %s", (tree, isPreserved) => {
  for (const isRemoval of [true, false]) {
    const { world, place, image } = deployTree({ a: "1", "d/b": "2" });
    populateTree(world, place.root, tree, ["group", "app"]);
    putPath(world, `${BASE}/.tmp.foreign.app.s2`, null);
    const remove = { kind: "remove", place, floor: { image, timestamp: 7 }, stage: "s2" } as const;
    const { foreign } = mustRun(world, "done", isRemoval ? remove : stageTree(world, NEW));
    expect(foreign).toBe(isPreserved ? ".tmp.foreign.app.s21" : undefined);
    expect(entriesBelow(world.tree(place.root), `group/${foreign ?? ".tmp.app.s2"}`)).toEqual(
      expectedEntriesOf(tree),
    );
  }
});

test.each([
  [`list ${LIVE}`, "io"],
  ["create_file .*", "io"],
  [`rename ${LIVE}`, "io"],
  [`sync ${BASE}`, "removal_begun"],
  [`unlink ${STATES}/app.state`, "removal_begun"],
])(
  "a removal that fails at `%s` returns %s, and is recovered, or repeated only for the same version",
  (pattern, code) => {
    const { world, place, image } = deployTree();
    deletePath(world, `${STATES}/app.floor`); // 0.6.12 writes no floor.
    const remove = { kind: "remove", place, floor: { image, timestamp: 7 }, stage: "s2" } as const;
    expect(runForCode(failAt(world, pattern), remove)).toBe(code);
    expect(atPath(world, `${STATES}/app`, readFloor).removed === null).toBe(code === "io");
    for (const floor of [
      { image: OTHER, timestamp: 7 },
      { image, timestamp: 8 },
    ])
      expect(runForCode(world, { ...remove, floor })).toBe("state_changed");
    mustRun(world, code === "io" ? "unswitched" : "done", { ...remove, kind: "recover_path", image: null });
    expect(runForCode(world, remove)).toBe(code === "io" ? "fine" : "state_changed");
    expect([listPath(world, BASE), listPath(world, STATES)]).toEqual([[".tmp.app.s2"], ["app.floor"]]);
  },
);

const directories = (count: number): TreeSpec =>
  Object.fromEntries(Object.keys(manyFiles(count)).map((name) => [name, null]));

test.each([
  ["64 files", manyFiles(64), 999, [65, 0, 64]],
  ["65 files", manyFiles(65), 999, [0, 1, 0]],
  ["64 directories", directories(63), 999, [64, 0, 0]],
  ["65 directories", directories(64), 999, [0, 1, 0]],
  ["a size below the threshold", NEW, 4, [2, 0, 1]],
  ["a size at the threshold", NEW, 3, [0, 1, 0]],
])("only a large stage is synced at once and not read again: %s", (_, tree, largeBytes, expected) => {
  for (const cache of [{}, { verifiedCache: "trust" } as const]) {
    const world = { ...createSimWorld("weak"), context: { db: "/db" as RootName, largeBytes } };
    const made: string[] = [];
    mustRun(
      interceptCalls(world, (label, perform) => {
        if (label.includes(STAGED)) made.push(label.split(" ")[0]);
        return perform();
      }),
      "ready",
      { ...stageTree(world, tree), ...cache, kind: "ready_stage" },
    );
    expect(
      ["sync", "sync_file_system", "digest_blocks"].map(
        (kind) => made.filter((each) => each === kind).length,
      ),
    ).toEqual(expected);
  }
});

test.each([
  [4095, "copy_unreserved"],
  [4096, "fine"],
])("copying a renamed file within %i reserved bytes returns %s", (copyBytesMax, code) => {
  const { world, image } = deployTree();
  const commit = stageTree(
    world,
    { renamed: "old", ".tmp.copy.0": "x" },
    { sources: [{ path: PATH, image }] },
  );
  expect(runForCode(failAt(world, `write ${STAGED}/.*`), commit)).toBe("io");
  expect(runForCode(world, { ...commit, copyBytesMax })).toBe(code);
});

test.each([
  [{}, 2],
  [{ own: false }, 1],
  [{ mode: 0o755 }, 1],
  [{ size: 1 }, 1],
])("an empty file that replaces one with %j has %i links", (fields, links) => {
  const { world } = deployTree({ empty: "" });
  mustRun(withStatus(world, `${LIVE}/empty`, fields), "done", stageTree(world, { empty: "", ...NEW }));
  expect(statPath(world, `${LIVE}/empty`).links).toBe(links);
});

test.each([
  [159, 160],
  [160, null],
  [164, null],
  [165, 166],
  [759, 760],
  [760, 160],
])("at second 100, the files that follow second %i are dated %s, or wait if null", (seen, fresh) => {
  const compute = () => computeFileTimes(0, timeBoundsOf(100_000, seen * 1000)).fresh;
  if (fresh === null) expect(compute).toThrow(new RegExp(`^${seen - 159} s until new files`));
  else expect(compute()).toBe(fresh);
});

test("a hook's list of changes omits directories, and has every file if the previous index is gone", () => {
  const { world, image: before } = deployTree({ a: "1", b: "1", c: "1", "d/x": "1", e: null, same: "1" });
  const { image } = stageTree(world, { a: "2", "c/x": "1", d: "1", f: null, same: "1" });
  const lines = (from: ImageId | null) =>
    byteString(mustRun(world, "bytes", { kind: "list_changes", image, before: from }).bytes)
      .trim()
      .split("\n")
      .toSorted();
  expect(lines(before).join()).toBe("added /c/x,added /d,changed /a,removed /b,removed /c,removed /d/x");
  for (const from of [null, OTHER])
    expect(lines(from).join()).toBe("added /a,added /c/x,added /d,added /same");
});

test("a pending stage is deleted only by its own abort, unless that keeps it", () => {
  const { world, place } = deployTree();
  stageTree(world, NEW);
  mustRun(world, "done", { kind: "abort", place, stage: "s3" });
  expect(["s2", "s3"].map((stage) => runForCode(world, { kind: "delete_old", place, stage }))).toEqual([
    "stage_incomplete",
    "fine",
  ]);
  mustRun(world, "done", { kind: "abort", place, stage: "s2", isKept: true });
  expect([listPath(world, STATES), listPath(world, STAGED)]).toEqual([["app.floor", "app.state"], ["file"]]);
});
