/** A scan deletes every stage that it does not recognise, so it must wait for all work in its directory. */
import { expect, test } from "vitest";
import { rescanPartlyRead } from "../../../../../../kernel/server/maintenance/directories/rescan.ts";
import { scanNextDirectory } from "../../../../../../kernel/server/maintenance/directories/scan.ts";
import { serverWith } from "../path-conditions.ts";

test.each([
  ["a disk request", (node, path) => node.runtime.operations.waiting.set(-1, { kind: "cleanup", path })],
  ["a log write", (node, _, key) => node.runtime.operations.waiting.set(-1, { kind: "save_log", key })],
  ["a removal", (node, path) => node.retention.running.set(path, { path })],
  ["an old tree", (node, path) => node.gc.oldTrees.push({ path })],
  ["a queued hook", (node, path) => node.hooks.queue.push({ path })],
  ["a running hook", (node, path) => node.hooks.running.push({ job: { path } })],
])("postpones a rescan for %s only in the same directory", (_, begin) => {
  const outcomes = ["site", "web"].map((key) => {
    const { node, takeNames } = serverWith("has a A@0; start site web");
    node.directories.states.set("site", {
      kind: "partly_read",
      since: 0,
      dueAt: 0,
      unread: "",
      isReadable: true,
    });
    begin(node, `/${key}/a`, key);
    rescanPartlyRead(node);
    scanNextDirectory(node);
    return [takeNames(), ...node.directories.paths];
  });
  expect(outcomes).toEqual([
    ["", "/site", "/web"],
    ["adopt", "/site", "/web"],
  ]);
});
