/** Tests how gossip avoids redundant traffic when a cluster has more servers than one round reaches. */
import { expect, test } from "vitest";
import { peersOf } from "../../../../kernel/gossip/peer-table.ts";
import { DEFAULT_LIMITS } from "../../../../kernel/boundary/config.ts";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import type { Digest, VPath } from "../../../../kernel/core/model/ids.ts";
import { encodePacket } from "../../../../kernel/core/wire/packets/packet-codec.ts";
import { gossipPayloadOf } from "../../../../kernel/server/dispatch/datagrams.ts";
import { schedulerView } from "../../../../kernel/server/replication/downloads/scheduler-view.ts";
import {
  addressOf,
  createRig,
  machineOf,
  foundImage,
  imageOf,
  EMPTY_GOSSIP,
  pathOf,
  type Rig,
  sentPackets,
  stateOf,
  START_WALL_MS,
} from "../node-rig.ts";
import { scheduleProbe } from "../../../../kernel/block-scheduling/sources/source-discovery.ts";

const { gossipFanout, gossipIntervalMs, quietAfterMs, quietFanout } = DEFAULT_LIMITS;
const LARGE_PEER_COUNT = 3 * gossipFanout;
const SITE = "/site" as VPath;
const IMAGE_PATH = pathOf("x");

/** Returns a server that has one image and has received gossip from each of its `peers`. */
function rigWithPeers(peers: number): Rig {
  const rig = createRig({ peers });
  rig.start([foundImage(IMAGE_PATH, stateOf(imageOf(1), START_WALL_MS))]);
  for (let at = 1; at <= peers; at++) rig.gossip(at, EMPTY_GOSSIP);
  return rig;
}

const typesIn = (effects: readonly Effect[]) => sentPackets(effects).map(({ packet }) => packet.message.type);

function quietRound(rig: Rig): readonly Effect[] {
  for (let passed = 0; passed < quietAfterMs; passed += gossipIntervalMs) rig.wait(gossipIntervalMs);
  return rig.wait(gossipIntervalMs);
}

test("a server in a large cluster gossips to fewer peers per round while nothing changes, and to the usual number after an update", () => {
  const rig = rigWithPeers(LARGE_PEER_COUNT);
  expect(typesIn(rig.wait(gossipIntervalMs))).toHaveLength(gossipFanout);
  expect(typesIn(quietRound(rig))).toHaveLength(quietFanout);
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(2), START_WALL_MS + 1);
  rig.commit(imageOf(2));
  rig.feed({ kind: "conn_closed", conn: 2 as never, why: "closed" });
  expect(typesIn(rig.wait(gossipIntervalMs))).toHaveLength(gossipFanout);
  expect(typesIn(quietRound(rig))).toHaveLength(quietFanout);
});

test.each([
  { peers: gossipFanout, waitMs: 0, dials: true },
  { peers: LARGE_PEER_COUNT, waitMs: 0, dials: false },
  { peers: LARGE_PEER_COUNT, waitMs: DEFAULT_LIMITS.requestMs, dials: true },
])(
  "a download that has waited $waitMs ms among $peers peers may dial one that is not known to have it: $dials",
  ({ peers, waitMs, dials }) => {
    const rig = rigWithPeers(peers);
    rig.open(2);
    rig.upload(2, 1, "x", imageOf(2), START_WALL_MS + 1);
    rig.done("put_promise");
    rig.wait(waitMs);
    const view = schedulerView(rig.node);
    const candidates = [...rig.node.downloads.running.values()].flatMap((each) => view.candidates(each));
    expect(candidates.some(({ connected }) => !connected)).toBe(dials);
  },
);

test("a server in a large cluster does not reduce the number of peers per gossip round while a client is waiting", () => {
  const rig = rigWithPeers(LARGE_PEER_COUNT);
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(2), START_WALL_MS + 1);
  rig.commit(imageOf(2));
  expect(typesIn(quietRound(rig))).toHaveLength(gossipFanout);
});

test("gossips to every peer in every round in a small cluster, as 0.6.12 does", () => {
  const rig = rigWithPeers(gossipFanout);
  expect(typesIn(quietRound(rig))).toHaveLength(gossipFanout);
});

test("sends ConfigSync to a new peer first, and regular gossip after that", () => {
  const rig = createRig({ peers: 1 });
  rig.start();
  const [greeting] = sentPackets(rig.wait(gossipIntervalMs));
  expect([greeting?.packet.message.type, greeting?.packet.yourConfig]).toEqual(["ConfigSync", null]);
  expect(typesIn(rig.wait(gossipIntervalMs))).toEqual(["BaseDirs"]);
  // The peer's reply completes the handshake, because it already has our config list.
  const replies = sentPackets(rig.gossip(1, { type: "ConfigSync", paths: [] }));
  expect(replies).toEqual([]);
});

test("resends ConfigSync to peers that never reply, one peer per round", () => {
  const rig = createRig({ peers: 3 });
  rig.start();
  rig.wait(gossipIntervalMs);
  const rounds = Array.from({ length: 20 }, () => sentPackets(rig.wait(gossipIntervalMs)));
  const recipientsByRound = (type: string) =>
    rounds.map((sent) => sent.filter(({ packet }) => packet.message.type === type).map(({ to }) => to));
  const greeted = recipientsByRound("ConfigSync");
  expect(greeted.flat().toSorted()).toEqual([1, 1, 2, 2, 3, 3].map(addressOf));
  expect(greeted.every((each) => each.length <= 1)).toBe(true);
  // Regular gossip must continue: base directories rotate, so a peer that missed every tenth round might never see some
  // of them.
  expect(recipientsByRound("BaseDirs")).toEqual(rounds.map(() => [1, 2, 3].map(addressOf)));
});

test("a server replies immediately to a peer's `ConfigSync` when its own `ConfigSync` to that peer was lost", () => {
  const rig = createRig({ peers: 1 });
  rig.start();
  expect(typesIn(rig.wait(gossipIntervalMs))).toEqual(["ConfigSync"]);
  const message = { type: "ConfigSync", paths: [SITE] } as const;
  const replies = encodePacket({ machine: machineOf(1), yourConfig: null, message });
  const [reply, ...more] = sentPackets(rig.feed({ kind: "datagram", from: addressOf(1), bytes: replies }));
  expect([reply?.packet.message, reply?.packet.yourConfig]).toEqual([message, rig.node.directories.digest]);
  expect(more).toEqual([]);
});

test("a server in a large cluster sends `CompleteAck` for a peer's complete image only if a client is waiting or has recently left", () => {
  const complete = new Map([[IMAGE_PATH, imageOf(1)]]);
  const acknowledged = (rig: Rig): boolean =>
    typesIn(rig.gossip(1, { ...EMPTY_GOSSIP, complete })).includes("CompleteAck");
  expect(acknowledged(rigWithPeers(gossipFanout))).toBe(true);
  const rig = rigWithPeers(LARGE_PEER_COUNT);
  expect(acknowledged(rig)).toBe(false);
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(2), START_WALL_MS + 1);
  expect(acknowledged(rig)).toBe(true);
  rig.feed({ kind: "conn_closed", conn: 2 as never, why: "closed" });
  expect(acknowledged(rig)).toBe(true);
  for (let passed = 0; passed <= 600_000; passed += 60_000) rig.wait(60_000);
  expect(acknowledged(rig)).toBe(false);
  // An explicit `Complete` message of 0.6.12 is always acknowledged, because its sender waits for the reply.
  expect(typesIn(rig.gossip(1, { type: "Complete", path: IMAGE_PATH, image: imageOf(1) }))).toContain(
    "CompleteAck",
  );
});

test("a server ignores repeated gossip whose digests match its own, but examines it again after its own state changes", () => {
  const rig = rigWithPeers(LARGE_PEER_COUNT);
  const digest = rig.node.antiEntropy.digests.get(SITE)?.digest as Digest;
  const matching = { ...EMPTY_GOSSIP, baseDirs: new Map([[SITE, digest]]) };
  expect(rig.gossip(1, matching)).toEqual([]);
  expect(rig.gossip(2, matching)).toEqual([]);
  const other = { ...matching, baseDirs: new Map([[SITE, "ab".repeat(32) as Digest]]) };
  expect(rig.gossip(2, other).map(({ kind }) => kind)).toContain("dial");
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(2), START_WALL_MS + 1);
  rig.commit(imageOf(2));
  expect(rig.gossip(3, matching)).not.toEqual([]);
});

test("two servers know each other's features and zone after the greeting, before any periodic gossip", () => {
  const features = ["follow"] as const;
  const rig = createRig({ peers: 1 });
  rig.start();
  const [greeting] = sentPackets(rig.wait(gossipIntervalMs));
  expect(greeting?.packet).toMatchObject({
    message: { type: "ConfigSync" },
    features: rig.node.config.features,
  });
  const message = { type: "ConfigSync", paths: [SITE] } as const;
  const greet = (extra: object) => {
    const bytes = encodePacket({ machine: machineOf(1), yourConfig: null, message, ...extra });
    rig.feed({ kind: "datagram", from: addressOf(1), bytes });
    return rig.node.gossip.view.peers.get(machineOf(1));
  };
  expect(greet({ features, zone: "east" })).toMatchObject({ features, zone: "east" });
  // A list that leaves no space for the features does not mean that the peer has none.
  expect(greet({})).toMatchObject({ features, zone: "east" });
});

test.each([
  { features: ["follow"], asksForList: false },
  { features: [], asksForList: true },
] as const)(
  "the first ping to a silent peer with the features $features requests its config list: $asksForList",
  ({ features, asksForList }) => {
    const rig = createRig({ peers: 1 });
    rig.start();
    rig.gossip(1, { type: "ConfigSync", paths: [SITE] });
    const bytes = encodePacket({ machine: machineOf(1), yourConfig: null, message: EMPTY_GOSSIP, features });
    rig.feed({ kind: "datagram", from: addressOf(1), bytes });
    const pings = sentPackets(rig.wait(DEFAULT_LIMITS.silentAfterMs)).filter(
      ({ packet }) => packet.ask !== undefined,
    );
    expect(pings.map(({ packet }) => packet.yourConfig === null)).toEqual([asksForList]);
  },
);

test.each([
  { features: ["follow"], isUrgent: false },
  { features: [], isUrgent: true },
] as const)(
  "a download beside peers with the features $features keeps the full fan-out: $isUrgent",
  ({ features, isUrgent }) => {
    const rig = rigWithPeers(LARGE_PEER_COUNT);
    for (const peer of peersOf(rig.node.gossip.view)) peer.features = features;
    rig.open(2);
    rig.upload(2, 1, "x", imageOf(2), START_WALL_MS + 1);
    rig.done("put_promise");
    expect(gossipPayloadOf(rig.node).isProgressUrgent).toBe(isUrgent);
  },
);

test.each([
  { peers: gossipFanout, delayMs: 200 },
  { peers: LARGE_PEER_COUNT, delayMs: 2_000 },
])(
  "a download that has waited a second for blocks among $peers peers probes again after $delayMs ms",
  ({ peers, delayMs }) => {
    const rig = rigWithPeers(peers);
    rig.open(2);
    rig.upload(2, 1, "x", imageOf(2), START_WALL_MS + 1);
    rig.done("put_promise");
    rig.prepare(imageOf(2), 1, [0]);
    const download = rig.node.downloads.running.get(IMAGE_PATH);
    const view = { ...schedulerView(rig.node), now: download.progress.lastProgressAt + 1_000 };
    scheduleProbe(download, view);
    expect(download.scheduler.probeAt - view.now).toBe(delayMs);
  },
);
