/** Tests the conditions under which a removal starts, is retried, or leaves a version for a rollback. */
import { expect, test } from "vitest";
import { removeDeletedPaths } from "../../../../../../kernel/server/maintenance/retention/deletion.ts";
import * as retention from "../../../../../../kernel/server/maintenance/retention/retention.ts";
import { retainDeleted } from "../../../../../../kernel/server/releases/history/retained-versions.ts";
import { pathOf } from "../../../node-rig.ts";
import { apply, deletion, deployment } from "../../records/records-rig.ts";
import { A, B, DONE, failureOf, PATH, serverWith, versionOf } from "../path-conditions.ts";

const SURPLUS = "has a A@0; has b B@-9s; start autoClean=true keepMin=1 keepMax=1 keepRecentMs=1";
const lastRemovalIn = (node) =>
  [...node.runtime.operations.waiting.values()].findLast(({ kind }) => kind === "remove");

test.each([
  ["idle", "remove", true],
  ["admitting", "", true],
  ["pending", "", true],
  ["committing", "", true],
  ["unmounted", "", true],
  ["replaced", "", false],
])("a deletion of a path that is %s requests %j, and stays due: %s", (condition, expected, isDue) => {
  const { node, enter, takeNames } = serverWith("has a A@0; start");
  apply(node, deletion(0));
  enter(condition);
  removeDeletedPaths(node);
  expect([takeNames(), node.records.removable.has(PATH), node.records.isRemovalDue]).toEqual([
    expected,
    isDue,
    false,
  ]);
});

test.each([
  ["load_index", "idle", 2, true],
  ["load_index", "idle", 1, false],
  ["load_index", "admitting", 2, false],
  ["load_index prepare_stage", "idle", 2, false],
  ["load_index prepare_stage; fail commit", "idle", 2, false],
])(
  "after `%s` at a path that is %s, a deletion at %i aborts version 2: %s",
  (steps, condition, time, isAborted) => {
    const { node, takeNames } = serverWith(`start; upload a B@2; done put_promise ${steps}`, condition);
    removeDeletedPaths(apply(node, deletion(time)));
    expect(takeNames().includes("download_aborted")).toBe(isAborted);
  },
);

test.each([
  ["retreat=A@3", "", "canary_failed"],
  ["retreat=null", "", "remove"],
  ["retreat=A@3", "list_changes run_hook", "remove"],
])(
  "an expiry rolls back a canary only if it has a rollback and its hook is unfinished (%s, %j)",
  (retreat, steps, expected) => {
    const { node, take, takeNames } = serverWith(`start after=reload peers=0; wait 1s; done read_marks
    upload a B@2 canary={steps=[[n0] [n1]] ${retreat}}; done put_promise load_index prepare_stage ready_stage commit ${steps}`);
    apply(node, deployment(B, 2, { expires: 2_000 }), 2_000);
    take();
    removeDeletedPaths(node);
    expect([takeNames(), node.records.removable.has(PATH)]).toEqual([expected, true]);
  },
);

test("runs four removals at a time, not counting the first 64 that are stuck", () => {
  const { node, directory, takeDiskRequests } = serverWith("repeat 70: has p% A@0\nstart");
  const started = Array.from({ length: 70 }, (_, nth) => {
    retention.startRemovalNow(node, { path: pathOf(`p${nth + 1}`), directory, version: versionOf(A, 0) });
    retention.handleRemovalResult(node, lastRemovalIn(node), failureOf("removal_begun"));
    return takeDiskRequests().length;
  });
  expect(started.indexOf(0)).toBe(68);
});

test.each([
  [0, "ok", "keep_version image_removed", 0, ""],
  [1, "ok", "keep_version image_removed", 0, ""],
  [0, "io", "disk_failed", 0, ""],
  [1, "io", "", 0, "recover_path"],
  [0, "removal_begun", "disk_failed", 0, "recover_path"],
  [0, "state_changed", "disk_failed", 0, ""],
])(
  "attempt %i of a deletion that returns %s leads to %j, queues %i trees, and retries %j",
  (tries, code, effects, trees, retry) => {
    const { node, at, directory, take, takeNames } = serverWith("has a A@0; start keepVersions=1");
    retention.startRemovalNow(node, {
      path: PATH,
      directory,
      version: versionOf(A, 0),
      cause: "path_deleted",
    });
    take();
    retention.handleRemovalResult(
      node,
      { ...lastRemovalIn(node), tries },
      code === "ok" ? DONE : failureOf(code),
    );
    // A path that was signed again meanwhile is no fault of the disk.
    expect(node.retention.errors.has(PATH)).toBe(code !== "ok" && code !== "state_changed");
    retention.retryRemovals(at(1_000 * 2 ** tries - 1));
    expect([takeNames(), node.gc.oldTrees.length]).toEqual([effects, trees]);
    retention.retryRemovals(at(1_000 * 2 ** tries));
    expect(takeNames()).toBe(retry);
  },
);

test.each([
  ["idle", "path_deleted", undefined, true],
  ["idle", "path_expired", undefined, true],
  ["idle", undefined, undefined, false],
  ["idle", "path_deleted", "preserved", false],
  ["idle", "path_deleted", "none", false],
  ["unidentified", "path_deleted", undefined, false],
  ["missing", "path_deleted", undefined, false],
])(
  "retains a removed tree only if it is known to hold its version (%s, %s, %s)",
  (condition, cause, oldTree, isRetained) => {
    const { node, directory } = serverWith("has a A@0; start keepVersions=1", condition);
    const removal = { path: PATH, directory, version: versionOf(A, 0), cause };
    expect(retainDeleted(node, removal, "s", oldTree ?? "hidden")).toBe(isRetained);
  },
);

test.each(["idle", "damaged", "missing", "unmounted"])(
  "only an intact copy displaces an older path: %s",
  (condition) => {
    const { at, takePaths } = serverWith(SURPLUS, condition);
    const removed = [10_000, 19_999, 20_000].map((ms) => {
      retention.runRetention(at(ms));
      return takePaths();
    });
    expect(removed).toEqual(["", "", condition === "idle" ? "b" : ""]);
  },
);
