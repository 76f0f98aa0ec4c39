/** Tests what clients, peers and operators observe when a version or a directory goes away. */
import { problemSaying } from "../../../../support/problems.ts";
import { expect, test } from "vitest";
import { getEntry } from "../../../../../kernel/reconciliation/catalog.ts";
import { gossipPayloadOf } from "../../../../../kernel/server/dispatch/datagrams.ts";
import { emitDomainEvent } from "../../../../../kernel/server/dispatch/domain-events.ts";
import { setProblem } from "../../../../../kernel/server/state/monitoring/problems.ts";
import { sentFrames } from "../../node-rig.ts";
import { A, B, C, PATH, serverAfter, versionOf } from "../replication/replication-rig.ts";

const PENDING = "has a A@0; start site web; upload a B@2; done put_promise load_index";
const PROBLEM = `download ${PATH}`;

test.each([
  ["committed", {}, "", ["download_done", "ReceivedImage"]],
  ["superseded", { by: versionOf(C, 3) }, "", ["download_superseded", "delete_old", "taken_back"]],
  ["superseded", { by: versionOf(C, 4) }, "", ["download_superseded", "delete_old", "superseded_by_newer"]],
  ["directory_gone", {}, "", ["abort", "download_aborted", "no_config"]],
  ["directory_gone", {}, "done prepare_stage", ["download_aborted", "no_config"]],
])(
  "ends a download, clears its problem and notifies its client: %s (%#)",
  (kind, fields, commands, expected) => {
    const { node, download, take } = serverAfter(PENDING, commands);
    setProblem(node, PROBLEM, problemSaying("why"));
    take();
    emitDomainEvent(node, { kind, download, directory: download.directory, ...fields });
    const names = take().flatMap(
      (each) =>
        each.mark ??
        each.request?.kind ??
        sentFrames([each]).map(({ notification }) => notification.reason ?? notification.type),
    );
    expect(names.filter((name) => !name.startsWith("problem"))).toEqual(expected);
    expect(node.problems.list.has(PROBLEM)).toBe(false);
    expect(gossipPayloadOf(node).inProgress).toEqual([]);
  },
);

test("gossips an aborted image as deleted until its own directory is dropped", () => {
  const { node, download } = serverAfter(PENDING);
  emitDomainEvent(node, { kind: "given_up", download, reason: "io" });
  const counts = node.config.directories.toReversed().map((directory) => {
    emitDomainEvent(node, { kind: "directory_gone", directory });
    return gossipPayloadOf(node).deleted.length;
  });
  expect(counts).toEqual([1, 0]);
});

test.each([
  ["committed", A, [8, 2, 2]],
  ["committed", B, [0, 2, 2]],
  ["pending", B, [0, 8, 8]],
  ["pending", A, [0, 2, 2]],
])("applies a signature to the %s version only if it has that image (%#)", (at, image, times) => {
  const { node, download } = serverAfter(PENDING);
  emitDomainEvent(node, { kind: "resigned", path: PATH, version: versionOf(image, 8), at });
  const { committed, pending } = getEntry(node.catalog, PATH);
  expect([committed, pending, download.pending].map(({ timestamp }) => timestamp % 10)).toEqual(times);
});
