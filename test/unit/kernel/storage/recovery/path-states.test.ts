/** Tests what storage reports about a path after a failed commit, and about a tree that has no state file. */
import { expect, test } from "vitest";
import {
  BASE,
  deletePath,
  deployTree,
  failAt,
  listPath,
  LIVE,
  putPath,
  runForCode,
  STAGED,
  stageTree,
  STATES,
  statPath,
  withStatus,
} from "../path-fixtures.ts";
import { createSimWorld, runDiskRequest } from "../storage-fixtures.ts";

const resultOf = (world, request) => runDiskRequest(world, request).value;
const recoveryOf = ({ place, image, stage }) => ({ kind: "recover_path", place, image, stage });

test.each([
  [`rename ${STAGED}`, "unswitched"],
  [`sync ${BASE}`, "done"],
  [`rename ${STATES}/app.new.state`, "done"],
  [`sync ${STATES}`, "done"],
])("recovers a commit that failed at `%s` as %s", (call, kind) => {
  for (const [world, hadNoTree] of [[createSimWorld("weak"), true], [deployTree().world]]) {
    const commit = stageTree(world, { added: "new" });
    expect(runForCode(failAt(world, call), commit)).toBe("io");
    expect(runForCode(failAt(world, "sync .*"), recoveryOf(commit))).toBe("io");
    expect(resultOf(world, recoveryOf(commit))).toEqual(
      kind === "done" ? { kind, hadNoTree } : { kind, isOther: false },
    );
    expect(listPath(world, STATES).includes("app.new.state")).toBe(kind !== "done");
    expect(world.tree(world.roots.images).has("group/app/added")).toBe(kind === "done");
  }
});

test("reports the operator's tree that a failed first commit has displaced", () => {
  const world = createSimWorld("weak");
  const commit = stageTree(world, { added: "new" });
  putPath(world, `${LIVE}/mine`, "text");
  expect(runForCode(failAt(world, `rename ${STATES}/app.new.state`), commit)).toBe("io");
  expect(listPath(world, `${BASE}/${resultOf(world, recoveryOf(commit)).foreign}`)).toEqual(["mine"]);
});

test.each(["commit", "remove"])("a %s reports that the recorded version had no tree", (kind) => {
  const { world, place, image } = deployTree();
  const request =
    kind === "commit"
      ? stageTree(world, { added: "new" })
      : { kind, place, floor: { image, timestamp: 7 }, stage: "s2" };
  deletePath(world, LIVE);
  expect(resultOf(world, request)).toEqual({ kind: "done", hadNoTree: true });
});

test("an unreadable file does not keep its own repair in recovery", () => {
  const { world } = deployTree({ file: "text" });
  const recovery = recoveryOf(stageTree(world, { file: "text" }));
  expect(resultOf(failAt(world, `\\w+ ${LIVE}/file`), recovery).kind).toBe("unswitched");
});

function withLostDatabase() {
  const { world, place } = deployTree();
  deletePath(world, "/db/signatures");
  return {
    world,
    request: { kind: "examine_path", place, wasLive: true, deletion: { time: 10, isNew: true } },
  };
}

test.each([
  ["no deletion", { deletion: null }, {}, "unrecorded", "app"],
  ["a new deletion", {}, { changedMs: 11 }, "done", ".tmp.foreign.app.a"],
  ["a stored deletion", { deletion: { time: 10 } }, { changedMs: 10 }, "done", ".tmp.foreign.app.a"],
  ["a stored deletion that predates it", { deletion: { time: 10 } }, { changedMs: 11 }, "unrecorded", "app"],
  ["only a blocked upload", { deletion: null, wasLive: false }, { modifiedMs: 0.5 }, "done", "app"],
])("examines a tree without a state file after %s", (_, fields, status, kind, name) => {
  const { world, request } = withLostDatabase();
  const { identity } = statPath(world, LIVE);
  expect(resultOf(withStatus(world, LIVE, status), { ...request, ...fields }).kind).toBe(kind);
  expect([listPath(world, BASE), statPath(world, `${BASE}/${name}`).identity]).toEqual([[name], identity]);
});

test("does not report a path as empty before the rename of its tree is durable", () => {
  const { world, request } = withLostDatabase();
  const failing = failAt(world, `sync ${BASE}`);
  expect([runForCode(failing, request), runForCode(failing, request)]).toEqual(["io", "io"]);
  expect(resultOf(world, request)).toEqual({ kind: "done", foreign: ".tmp.foreign.app.a" });
});

test("does not move a tree whose state file the server has not loaded", () => {
  const { world } = deployTree();
  expect([runForCode(world, withLostDatabase().request), listPath(world, BASE)]).toEqual([
    "state_changed",
    ["app"],
  ]);
});
