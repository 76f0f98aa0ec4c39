/** Tests when a disk error is reported to clients and peers, and when it aborts a download. */
import { expect, test } from "vitest";
import {
  gossipStorageFailures,
  trackDiskResult,
  trackFailedRecord,
} from "../../../../../../kernel/server/replication/downloads/storage-failures.ts";
import { recordPeerWatch } from "../../../../../../kernel/gossip/peer-activity.ts";
import { machineOf } from "../../../node-rig.ts";
import { A, B, DONE, failureOf, PATH, serverAfter, versionOf } from "../replication-rig.ts";

const DOWNLOADING =
  "start; connect c1 offer=disk-reports; upload a A@0; done put_promise load_index; done prepare_stage missing=all";

test.each([
  ["read_only", 2, "write", {}, false, 0],
  ["read_only", 3, "write", {}, false, 1],
  ["locked", 9, "write", {}, false, 0],
  ["no_space", 5, "write", {}, false, 0],
  ["no_space", 6, "write", {}, true, 0],
  ["no_space", 6, "commit", {}, false, 1],
  ["no_space", 6, "commit", { isBeforeSwitch: true }, true, 0],
])(
  "reports a persistent error, and aborts only an unpublished download on a full disk (%#)",
  (code, length, kind, more, mustAbort, reports) => {
    const { node, download, takeMessages } = serverAfter(DOWNLOADING);
    const results = Array.from({ length }, () =>
      trackDiskResult(node, download, { kind }, failureOf(code, more)),
    );
    expect([results.at(-1), takeMessages().length]).toEqual([mustAbort, reports]);
  },
);

test.each([
  ["write", 0],
  ["commit", 0],
  ["prepare", 1],
])("resets the error count only after progress: %s", (kind, reports) => {
  const { node, download, takeMessages } = serverAfter(DOWNLOADING);
  const failure = failureOf("read_only");
  for (const result of [failure, failure, DONE, failure]) trackDiskResult(node, download, { kind }, result);
  expect(takeMessages()).toHaveLength(reports);
});

test.each([
  [{}, 1],
  [{ ms: 10_000 }, 0],
  [{ code: "io" }, 0],
  [{ image: A }, 0],
  [{ peer: 2 }, 0],
  [{ paths: Array.from({ length: 17 }, (_, at) => PATH + at) }, 16],
])(
  "reports an unwritable version to watching peers for ten seconds (%#)",
  ({ ms = 9_999, code = "read_only", image = B, peer = 1, paths = [PATH] }, count) => {
    const { node, at, takeGossip } = serverAfter("has a A@0; start; gossip n1 features=all; gossip n2");
    for (const path of paths) {
      recordPeerWatch(node.gossip.view, machineOf(peer), path);
      trackFailedRecord(node, path, versionOf(image, 2), code);
    }
    gossipStorageFailures(at(ms));
    expect(takeGossip().map(({ reason }) => reason)).toEqual(Array(count).fill(code));
  },
);
