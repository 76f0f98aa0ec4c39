/** Tests what a server gossips, to whom, and how it replies to gossip. */
import { expect, test } from "vitest";
import { MASK_INDEX, MASK_WHOLE } from "../../../../../kernel/core/wire/packets/packet-codec.ts";
import { gossipPayloadOf } from "../../../../../kernel/server/dispatch/datagrams.ts";
import { broadcastGossip } from "../../../../../kernel/server/state/network-effects.ts";
import { addressOf, sentPackets } from "../../node-rig.ts";
import { numberAt } from "../cluster/module-rig.ts";
import { A, PATH, serverAfter } from "../replication/replication-rig.ts";

const LOADED = "upload a A@0; done put_promise load_index";
const FETCHING = `${LOADED}; done prepare_stage missing=all`;
const COMPLETE = { type: "Complete", path: PATH, image: A };
const downloading = (mask) => ({ ...COMPLETE, type: "Downloading", mask, source: false, watches: [] });
const repliesTo = ({ rig }, message) =>
  sentPackets(rig.gossip(1, message)).map(({ packet }) => packet.message);

test.each([
  ["put a A@0", 0, [COMPLETE]],
  ["put a A@0", MASK_INDEX, [COMPLETE]],
  ["put a A@0", MASK_INDEX + 1, []],
  ["put a B@0", 0, []],
  ["put a A@0; upload a B@2; done put_promise", 0, []],
  [FETCHING, 0, []],
  [`${LOADED}; done prepare_stage`, 0, [{ mask: MASK_WHOLE, source: true }]],
  [`${LOADED}; done prepare_stage; close c1`, 0, [{ mask: MASK_WHOLE, source: false }]],
  ["upload a B@0; done put_promise load_index prepare_stage", 0, []],
])("offers only a whole image, to a peer without blocks: %s, mask %i", (commands, mask, expected) => {
  expect(repliesTo(serverAfter("start", commands), downloading(mask))).toMatchObject(expected);
});

test.each([
  ["", "features=all", "", 1],
  ["gossipFanout=1", "features=all", "", 0],
  ["longListingEntries=0", "features=all", "", 0],
  ["gossipFanout=1", "", "", 1],
  ["gossipFanout=1", "features=all", "put a A@0", 1],
  ["", "features=all", "put a A@2", 0],
])(
  "acknowledges a current receipt, in a large cluster only if the peer expects it (%#)",
  (limits, features, commands, count) => {
    const server = serverAfter(`start ${limits}; gossip n1 n2 ${features}`, commands);
    expect(repliesTo(server, { ...COMPLETE, timestamp: server.node.now.wall })).toHaveLength(count);
  },
);

test.each([
  ["gossip n1", false],
  [`${FETCHING}; gossip n1`, true],
  [`${FETCHING}; gossip n1 features=all`, false],
  [`${FETCHING}; close c1`, true],
])("progress is urgent only if a download depends on gossip: %s", (commands, isUrgent) => {
  expect(gossipPayloadOf(serverAfter("start", commands).node).isProgressUrgent).toBe(isUrgent);
});

test.each([
  [[1], 249, [2]],
  [[1, 2], 249, []],
  [[1, 2], 250, [1, 2]],
])("omits the client's other recipients %j from a broadcast for 250 ms (%i ms)", (informed, ms, expected) => {
  const { at, download, take } = serverAfter("start; gossip n1 n2", FETCHING);
  broadcastGossip(at(ms), PATH, COMPLETE, { ...download, pushed: { recipients: informed.map(addressOf) } });
  expect(new Set(take().map(({ to }) => numberAt(to)))).toEqual(new Set(expected));
});

test.each([
  ["close c1", COMPLETE, 0],
  ["close c1", downloading(MASK_WHOLE), 0],
  ["close c1", downloading(0), 1],
  ["", COMPLETE, 1],
  ["close c1; gossip n1 watching=[/site/a]", COMPLETE, 1],
  ["close c1; gossip n1 Downloading image=A", COMPLETE, 1],
  ["close c1; gossip n1 Downloading image=A watches=[n1]", COMPLETE, 1],
  ["close c1; gossip n1 Downloading image=B watches=[n1]", COMPLETE, 1],
])("in bulk mode, announces a finished download only if it is awaited (%#)", (commands, message, count) => {
  const { node, download, take } = serverAfter("start longListingEntries=0; gossip n1", FETCHING, commands);
  broadcastGossip(node, PATH, message, download);
  expect(take()).toHaveLength(count);
  broadcastGossip(node, PATH, message);
  expect(take()).toHaveLength(1);
});
