/** Tests which receipts and rejections reach a client, and when a peer's receipt is acknowledged. */
import { problemSaying } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import { EMPTY_HOOK_REPORT } from "../../../../../../kernel/core/model/hook-report.ts";
import {
  forwardReceipt,
  forwardRejection,
  gossipedWatchesOf,
  notifyAborted,
  notifyRemoved,
} from "../../../../../../kernel/server/replication/receipts/receipts.ts";
import { setProblem } from "../../../../../../kernel/server/state/monitoring/problems.ts";
import { machineOf, START_WALL_MS as T, sentFrames, sentPackets } from "../../../node-rig.ts";
import { A, B, PATH, serverAfter, versionOf } from "../replication-rig.ts";

const PEER = { machine: machineOf(1), name: "n1" };
const HOOKS = { ...EMPTY_HOOK_REPORT, after: "failed" };
const uploaded = (offer = "all", more = "") =>
  serverAfter(`start; connect c1 offer=${offer}; upload a A@10; done put_promise`, more);

test.each([
  ["hooks", "no_space", undefined, ["why"]],
  ["hooks", "cant_fetch_index", "hooks", ["why"]],
  ["hooks", "io", undefined, [undefined]],
  ["votes", "no_space", undefined, [undefined]],
  ["votes", "no_space", "hooks", []],
])(
  "sends an abort and its detail only to a client that understands them (%#)",
  (offer, reason, feature, details) => {
    const { node, takeMessages } = uploaded(offer);
    setProblem(node, `download ${PATH}`, problemSaying("why"));
    notifyAborted(node, PATH, A, reason, feature);
    const problem = JSON.stringify({ code: "config_file", fields: { detail: "why" } });
    expect(takeMessages().map((each) => [each.detail, each.problem])).toEqual(
      details.map((detail) => [detail, detail && problem]),
    );
  },
);

test.each([
  [{}, ["path_expired"]],
  [{ cause: undefined }, []],
  [{ version: versionOf(A, 9) }, []],
  [{ path: "/site/b" }, []],
])("reports a removal only to the uploaders of the removed version (%#)", (fields, reasons) => {
  const { node, takeMessages } = uploaded();
  notifyRemoved(node, { path: PATH, version: versionOf(A, 10), cause: "path_expired", ...fields });
  expect(takeMessages().map(({ reason }) => reason)).toEqual(reasons);
});

test.each([
  ["hooks", [[undefined], [], [HOOKS], []]],
  ["votes", [[undefined], [], [], []]],
])("forwards a receipt again only to add hook results, for a client with %s", (offer, expected) => {
  const { node, takeMessages } = uploaded(offer);
  const sent = [undefined, undefined, HOOKS, HOOKS].map((hooks) => {
    forwardReceipt(node, PEER, PATH, A, { hooks });
    return takeMessages().map((each) => each.hooks);
  });
  expect(sent).toEqual(expected);
});

test.each([
  ["all", "", {}, [HOOKS]],
  ["all", "", { timestamp: null }, [HOOKS]],
  ["all", "upload a A@12 verify=false", {}, []],
  ["all", "upload a A@12 by=c2; done put_promise", {}, []],
  ["all", "upload a B@12 by=c2; done put_promise", {}, [HOOKS]],
  ["all", "", { hooks: EMPTY_HOOK_REPORT }, [undefined]],
  ["hooks", "", { hooks: EMPTY_HOOK_REPORT }, []],
  ["votes", "", {}, [undefined]],
])("forwards a rejection once, unless the image was signed again (%#)", (offer, more, fields, hooks) => {
  const { node, takeMessages } = uploaded(offer, more);
  const message = { path: PATH, ...versionOf(A, 10), reason: "io", hooks: HOOKS, ...fields };
  forwardRejection(node, PEER, message);
  forwardRejection(node, PEER, message);
  expect(takeMessages().map((each) => each.hooks)).toEqual(hooks);
});

test.each([
  [1, { timestamp: T + 10 }, 1, 1],
  [1, {}, 1, 1],
  [1, { timestamp: T + 9 }, 0, 0],
  [1, { timestamp: T + 9, image: B }, 1, 0],
  [1, { path: "/site" }, 0, 0],
  [9, {}, 0, 0],
])(
  "forwards and acknowledges only a listed peer's current Complete message (%#)",
  (from, fields, count, acks) => {
    const effects = uploaded().rig.gossip(from, { type: "Complete", path: PATH, image: A, ...fields });
    expect(sentFrames(effects).filter(({ notification }) => notification?.forwarded)).toHaveLength(count);
    expect(sentPackets(effects).filter(({ packet }) => packet.message.type === "CompleteAck")).toHaveLength(
      acks,
    );
  },
);

test.each([
  ["", "gossip n1 features=all", true],
  ["gossipFanout=1", "gossip n1 features=all", false],
  ["longListingEntries=0", "gossip n1 features=all", false],
  ["gossipFanout=1", "gossip n1", true],
  ["gossipFanout=1", "gossip n1 features=all; upload a A@0", true],
  ["gossipFanout=1", "gossip n1 features=all; upload a A@0; close c1", true],
])(
  "a large or busy cluster acknowledges Complete only if the peer may expect it (%#)",
  (limits, commands, isSent) => {
    const { rig } = serverAfter(`start ${limits}; gossip n2`, commands);
    const packets = sentPackets(rig.gossip(1, { type: "Complete", path: PATH, image: A }));
    expect(packets.some(({ packet }) => packet.message.type === "CompleteAck")).toBe(isSent);
  },
);

test.each([
  [9, 4, A, 10_000, false],
  [8, 4, A, 10_000, true],
  [9, 1, A, 10_000, true],
  [9, 4, B, 10_000, true],
  [9, 4, A, 9_999, true],
])(
  "gossips one of many watches only while a live peer's receipt is missing (%#)",
  (count, fanout, image, silentMs, isGossiped) => {
    const { node, at } = serverAfter(
      `start gossipFanout=${fanout}; skip 500; gossip n1 n2; put a A@0`,
      `repeat ${count - 1}: upload v% C@0`,
    );
    forwardReceipt(node, PEER, PATH, image, {});
    expect(gossipedWatchesOf(at(500 + silentMs))).toHaveLength(isGossiped ? count : count - 1);
  },
);
