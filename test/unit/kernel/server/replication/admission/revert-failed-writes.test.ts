/** Tests when the database is restored after a failed write. */
import { expect, test } from "vitest";
import { setPathActivity } from "../../../../../../kernel/reconciliation/catalog.ts";
import {
  attributeToPendingRevert,
  handleRevertResult,
  retryReverts,
  scheduleRevert,
} from "../../../../../../kernel/server/replication/admission/revert-failed-writes.ts";
import { A, DONE, failureOf, PATH, serverAfter } from "../replication-rig.ts";

const IO = failureOf("io");

test.each([
  ["", "none", IO, 1],
  ["", "none", null, 1],
  ["", "none", failureOf("already_exists"), 0],
  ["", "committing", IO, 0],
  ["", "removing", IO, 0],
  ["upload a B@2", "none", IO, 0],
  ["config other", "none", IO, 0],
])("reverts a possible write unless another one is in flight (%#)", (commands, work, failure, count) => {
  const { node, takeDiskRequests } = serverAfter("has a A@0; start", commands);
  setPathActivity(node.catalog, PATH, work);
  scheduleRevert(node, PATH, { stage: "s" }, failure);
  expect(takeDiskRequests()).toHaveLength(count);
});

test("repeats a revert once for the last 64 writes that failed while it ran", () => {
  const { node, takeDiskRequests } = serverAfter("start");
  const stages = Array.from({ length: 65 }, (_, at) => String(at));
  for (const stage of stages)
    for (const write of [{ stage }, { resignedImage: A }]) scheduleRevert(node, PATH, write, IO);
  expect(takeDiskRequests()).toMatchObject([{ refusedStages: ["0"], resignedImages: [] }]);
  handleRevertResult(node, PATH, DONE);
  expect(takeDiskRequests()).toMatchObject([{ refusedStages: stages.slice(1), resignedImages: [A] }]);
  handleRevertResult(node, PATH, DONE);
  retryReverts(node);
  expect(takeDiskRequests()).toEqual([]);
});

test("logs a failing revert once, and ends its backoff when a commit or another write fails", () => {
  const { node, take } = serverAfter("start");
  const [full, incomplete] = [failureOf("no_space"), failureOf("stage_incomplete")];
  const retry = () => {
    retryReverts(node);
    return take().map(({ mark, kind }) => mark ?? kind);
  };
  scheduleRevert(node, PATH, { stage: "s" }, IO);
  handleRevertResult(node, PATH, full);
  expect(attributeToPendingRevert(node, PATH, IO)).toBe(IO);
  expect(retry()).toEqual(["disk", "disk_failed"]);
  expect(attributeToPendingRevert(node, PATH, incomplete)).toEqual({ ...full, isBeforeSwitch: true });
  expect(retry()).toEqual(["disk"]);
  handleRevertResult(node, PATH, full);
  expect(retry()).toEqual([]);
  scheduleRevert(node, PATH, { stage: "t" }, IO);
  expect(retry()).toEqual(["disk"]);
});
