/** Tests the exact thresholds of garbage collection, and everything that protects an index from it. */
import { expect, test } from "vitest";
import {
  deferTreeDeletion,
  deleteOldTrees,
} from "../../../../../../kernel/server/maintenance/gc/deferred-deletion.ts";
import * as cleanups from "../../../../../../kernel/server/maintenance/gc/delete-queue.ts";
import {
  collectIndexes,
  handleIndexGcResult,
} from "../../../../../../kernel/server/maintenance/gc/index-gc.ts";
import { saveOnShutdown } from "../../../../../../kernel/server/maintenance/gc/save-counters-and-clock.ts";
import { pathOf } from "../../../node-rig.ts";
import { B, C, DONE, failureOf, PATH, serverWith } from "../path-conditions.ts";

test.each([
  ["removedImages", 100],
  ["storedIndexes", 1_001],
  ["storedBytes", 2 ** 26 + 1_024],
])("a server with one image collects indexes once when %s exceeds %i", (counter, limit) => {
  const { node, takeNames } = serverWith("has a A@0; start");
  node.gc.indexGc[counter] = limit;
  collectIndexes(node);
  expect(takeNames()).toBe("");
  node.gc.indexGc[counter] += 1;
  collectIndexes(node);
  handleIndexGcResult(node, { kind: "list_index_folders" }, failureOf("io"));
  collectIndexes(node);
  expect(takeNames()).toBe("list_index_folders disk_failed");
});

test.each([
  ["a waiting reader", (node) => node.serving.indexWaiters.set(C, [])],
  ["an upload", (node) => node.admission.uploads.set(1, { version: { image: C } })],
  ["a download", (node) => node.downloads.running.set(PATH, { pending: { image: C } })],
  ["a queued hook", (node) => node.hooks.queue.push({ kind: "after", old: C })],
  ["a running hook", (node) => node.hooks.running.push({ job: { kind: "after", old: C }, request: null })],
  [
    "a replaced version's hook",
    (node) => node.hooks.running.push({ job: {}, request: {}, subject: { image: C } }),
  ],
  ["the next release's hook", (node) => node.hooks.persisted.set(PATH, { notified: C })],
])("keeps only the index that %s needs", (_, need) => {
  const { node, takeDiskRequests } = serverWith("start");
  need(node);
  handleIndexGcResult(
    node,
    { kind: "list_indexes" },
    { ok: true, value: { kind: "images", images: [B, C] } },
  );
  expect(takeDiskRequests()).toEqual([{ kind: "drop_index", image: B }]);
});

test.each([
  [999, 1, ""],
  [1_000, 1, "p0"],
  [993, 8, "p0"],
  [1, 8, ""],
  [1, 10, "a a"],
])("with %i old trees at other paths and %i at one, deletes %j early", (others, own, expected) => {
  const { node, directory, takePaths } = serverWith("start");
  for (let nth = 0; nth < others; nth++) node.gc.oldTrees.push({ path: pathOf(`p${nth}`), directory, at: 1 });
  for (let nth = 0; nth < own; nth++) deferTreeDeletion(node, { path: PATH, directory, stage: `s${nth}` });
  deleteOldTrees(node);
  expect(takePaths()).toBe(expected);
});

test("names three undeleted trees, and retries each failed request once when its backoff ends", () => {
  const { node, at, problem, takeDiskRequests } = serverWith("start");
  node.directories.states.set("site", { kind: "partly_read", unread: "" });
  const finish = (kind, stage, result) => {
    const request = { kind, stage, place: { path: PATH, root: "/srv/site" } };
    cleanups.handleCleanupResult(node, { what: kind, path: PATH, request, tries: 0 }, result);
    return /remain \((.*)\)$/.exec(problem(`cleanup of ${PATH}`))?.[1];
  };
  const named = ["1", "2", "3", "4"].map((detail) => finish("abort", detail, failureOf("io", { detail })));
  expect(named).toEqual([undefined, "2", "2; 3", "2; 3; and 1 more"]);
  expect([finish("delete_old", "1", DONE), finish("abort", "1", DONE)]).toEqual([named[3], "3; 4"]);
  cleanups.cancelUnservedCleanups(node);
  const retried = [999, 1_000, 9_000].map((ms) => {
    cleanups.retryCleanups(at(ms));
    return takeDiskRequests().map(({ needsSync }) => needsSync);
  });
  expect(retried).toEqual([[], [true, true, true], []]);
});

test.each([
  ["start", "idle", "save_transfer save_time mark_clean"],
  ["start", "damaged", "save_transfer save_time"],
  ["start wasClean=false; wait 1s; fail scrub_shape", "idle", "save_transfer save_time mark_clean"],
  ["start; clock 9h; wait 10s", "idle", "save_transfer mark_clean"],
  ["start; keeplist a", "idle", "save_transfer save_time save_protected mark_clean"],
])("after `%s` with a copy that is %s, a shutdown requests `%s`", (commands, condition, expected) => {
  const { node, takeNames } = serverWith(`has a A@0; ${commands}`, condition);
  saveOnShutdown(node, true);
  expect(takeNames()).toBe(expected);
});
