/**
 * Bad and forged gossip datagrams. The tests look for two kinds of harm: a datagram that changes the node's state or
 * causes a message to a client, and a response to an address that is not in the peer list. Titles start with a case ID
 * from `case-catalog.ts`.
 */
import { describe, expect, test } from "vitest";
import { peersOf } from "../../../kernel/gossip/peer-table.ts";
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Address, Digest, VPath } from "../../../kernel/core/model/ids.ts";
import { type Cbor, encodeCbor } from "../../../kernel/core/wire/cbor/codec.ts";
import type { BaseDirs } from "../../../kernel/core/wire/packets/packet-codec.ts";
import { legacyStatus } from "../../support/rig/legacy/status-pages.ts";
import {
  addressOf,
  createRig,
  imageOf,
  machineOf,
  pathOf,
  type Rig,
  SELF,
  sentFrames,
  sentPackets,
  EMPTY_GOSSIP,
} from "../../unit/kernel/node-rig.ts";

const hex = (text: string) => Uint8Array.from(Buffer.from(text, "hex"));
const mapOf = (fields: Readonly<Record<string, Cbor>>): Cbor => new Map(Object.entries(fields));
const ID = new Uint8Array(16).fill(7);
const EMPTY = {
  in_progress: mapOf({}),
  watching: [],
  deleted: [],
  base_dirs: mapOf({}),
  complete: mapOf({}),
};
const packet = (
  machine: Cbor,
  type: string,
  body: Readonly<Record<string, Cbor>>,
  more: Readonly<Record<string, Cbor>> = {},
) => encodeCbor(mapOf({ machine_id: machine, your_config: null, message: [type, mapOf(body)], ...more }));
const VALID_PACKET = packet(ID, "BaseDirs", EMPTY);

function startRig(): Rig {
  const rig = createRig();
  rig.start();
  return rig;
}

/** Serialises the node's view of its peers and its protocol state, excluding the counters of dropped packets. */
function serializeState({ node, pending }: Rig): string {
  const { peers, listed, selfAt } = node.gossip.view;
  const currentPeers = Array.from(listed.values(), ({ address, currentPeer }) => [
    address,
    currentPeer?.machine,
  ]);
  const replacer = (_: string, value: unknown): unknown =>
    value instanceof Map ? [...value] : value instanceof Set ? [...value] : value;
  const { catalog, antiEntropy, downloads, receipts } = node;
  return JSON.stringify(
    {
      peers,
      there: currentPeers,
      selfAt,
      catalog,
      reconcile: antiEntropy,
      downloads,
      watch: receipts,
      pending,
    },
    replacer,
  );
}

test.each<readonly [id: string, what: string, bytes: Uint8Array]>([
  ["BG1", "no bytes", hex("")],
  ["BG1", "one byte", hex("a0")],
  ["BG1", "65,507 bytes", new Uint8Array(65_507)],
  ["BG1", "random bytes", hex("8fd3a10bb7e93f4c5582")],
  ["BG5", "a machine id of 15 bytes", packet(ID.subarray(1), "BaseDirs", EMPTY)],
  ["BG5", "a machine id of 17 bytes", packet(new Uint8Array(17), "BaseDirs", EMPTY)],
  ["BG5", "a machine id of 31 digits", packet("a".repeat(31), "BaseDirs", EMPTY)],
  ["BG11", "100 nested tags", hex(`${"c1".repeat(100)}00`)],
  ["BG11", "10,000 nested arrays", hex("81".repeat(10_000))],
  ["BG11", "an array length of 2^32 - 1", hex("9affffffff")],
  ["BG11", "a byte string length of 2^63", hex("5b8000000000000000")],
  ["BG13", "an unknown message type", packet(ID, "Rumour", EMPTY)],
  ["BG13", "a message without its fields", packet(ID, "BaseDirs", {})],
])("%s drops and counts a datagram that contains %s, without responding", (_, __, bytes) => {
  const rig = startRig();
  const before = serializeState(rig);
  expect(rig.feed({ kind: "datagram", from: addressOf(1), bytes })).toEqual([]);
  expect(rig.node.gossip.view.undecodable).toBe(1);
  expect(serializeState(rig)).toBe(before);
});

test.each<readonly [id: string, what: string, bytes: Uint8Array]>([
  ["BG5", "a machine id of 32 digits", packet("ab".repeat(16), "BaseDirs", EMPTY)],
  ["BG12", "trailing bytes", Uint8Array.from([...VALID_PACKET, 1, 2, 3])],
  ["BG13", "unknown fields", packet(ID, "BaseDirs", { ...EMPTY, more: 1 }, { more: "x" })],
])("%s accepts a packet with %s, as 0.6.12 does", (_, __, bytes) => {
  const rig = startRig();
  rig.feed({ kind: "datagram", from: addressOf(1), bytes });
  expect([rig.node.gossip.view.undecodable, rig.node.gossip.view.peers.size]).toEqual([0, 1]);
});

const UNLISTED = [
  "10.0.0.99:24783",
  "10.0.0.1:24784",
  "255.255.255.255:24783",
  "224.0.0.1:24783",
  "127.0.0.1:24783",
].concat(["10.0.0.1:0", "10.0.0.1:7", "10.0.0.1:19", "10.0.0.1:53"]) as Address[];
test.each(UNLISTED)("BG2 BG17 drops a valid packet from the unlisted address %s", (from) => {
  const rig = startRig();
  const before = serializeState(rig);
  expect(rig.feed({ kind: "datagram", from, bytes: VALID_PACKET })).toEqual([]);
  expect([rig.node.gossip.view.unlisted, rig.node.gossip.view.undecodable]).toEqual([1, 0]);
  expect(serializeState(rig)).toBe(before);
});

test("BG3 the server ignores gossip packets that carry its own machine ID, and logs only the first", () => {
  const rig = startRig();
  const sendOwnId = () =>
    rig.gossip(1, { ...EMPTY_GOSSIP, complete: new Map([[pathOf("x"), imageOf(1)]]) }, SELF);
  expect(sendOwnId()).toEqual([
    { kind: "http_get", op: expect.any(Number), address: addressOf(1), path: "/status/" },
    { kind: "trace", mark: "own_machine_id_heard", fields: expect.objectContaining({ from: addressOf(1) }) },
  ]);
  expect(sendOwnId()).toEqual([]);
  expect(rig.node.gossip.view.peers.size).toBe(0);
  // A server that is in its own peer list periodically rechecks that address, which must not be logged again.
  rig.wait(DEFAULT_LIMITS.recordExpiryMs);
  expect(sendOwnId()).toMatchObject([{ kind: "http_get" }]);
  rig.gossip(1, EMPTY_GOSSIP, machineOf(9));
  rig.wait(DEFAULT_LIMITS.recordExpiryMs);
  expect(sendOwnId()).toMatchObject([{ kind: "http_get" }, { kind: "trace", mark: "own_machine_id_heard" }]);
});

describe("BG3 identity check of a listed address that sends this server's own machine ID", () => {
  const receiveOwnId = () => {
    const rig = startRig();
    const [requests] = rig.gossip(1, EMPTY_GOSSIP, SELF);
    const respond = (page: object) =>
      requests?.kind === "http_get" &&
      rig.feed({ kind: "http_got", op: requests.op, body: Buffer.from(JSON.stringify(page)) });
    return { rig, say: respond, problem: () => rig.node.problems.list.get("machine id")?.what };
  };
  test("reports no duplicate machine ID and never checks again when the sender turns out to be this server itself", () => {
    const { rig, say: respond, problem } = receiveOwnId();
    respond({ machine_id: SELF, run: rig.node.membership.incarnationId });
    rig.wait(DEFAULT_LIMITS.recordExpiryMs);
    expect(rig.gossip(1, EMPTY_GOSSIP, SELF)).toEqual([]);
    expect(problem()).toBeUndefined();
  });
  test.each([{ machine_id: SELF, run: "another" }, legacyStatus({ machine_id: SELF })])(
    "reports a duplicate machine ID until the cloned server gets its own ID (the clone's status page is %o)",
    (page) => {
      const { rig, say: respond, problem } = receiveOwnId();
      respond(page);
      expect(problem()).toContain(addressOf(1));
      rig.gossip(1, EMPTY_GOSSIP, machineOf(9));
      rig.wait(DEFAULT_LIMITS.gossipIntervalMs);
      expect(problem()).toBeUndefined();
    },
  );
  test("clears the duplicate-ID problem after the cloned machine goes silent", () => {
    const { rig, say: respond, problem } = receiveOwnId();
    respond({ machine_id: SELF, run: "another" });
    rig.wait(DEFAULT_LIMITS.recordExpiryMs - 1);
    expect(problem()).toBeDefined();
    rig.wait(DEFAULT_LIMITS.gossipIntervalMs);
    expect(problem()).toBeUndefined();
  });
  test("reports no duplicate machine ID when the sender's status page shows a different ID from its packet", () => {
    const { say: respond, problem } = receiveOwnId();
    respond({ machine_id: machineOf(1), run: "another" });
    expect(problem()).toBeUndefined();
  });
});

describe("BG4 a new machine ID at a known peer's address", () => {
  const gossipWithImage: BaseDirs = { ...EMPTY_GOSSIP, complete: new Map([[pathOf("x"), imageOf(1)]]) };
  const statusRequests = (effects: readonly Effect[]) => effects.filter((each) => each.kind === "http_get");
  const respondToAll = (rig: Rig, effects: readonly Effect[], body: string | null) =>
    statusRequests(effects).flatMap(({ op }) =>
      rig.feed({ kind: "http_got", op, body: body === null ? null : Buffer.from(body) }),
    );
  const statusOf = (machine: string) => JSON.stringify(legacyStatus({ machine_id: machine }));

  function rigWithKnownPeer(): Rig {
    const rig = startRig();
    rig.gossip(1, EMPTY_GOSSIP);
    return rig;
  }

  test("ignores gossip with a new machine ID from a known address, and checks the ID with a rate-limited status request", () => {
    const rig = rigWithKnownPeer();
    const before = serializeState(rig);
    const requests = rig.gossip(1, gossipWithImage, machineOf(9));
    expect(requests).toEqual([
      { kind: "http_get", op: expect.any(Number), address: addressOf(1), path: "/status/" },
    ]);
    expect(serializeState(rig)).toBe(before);
    expect(rig.gossip(1, gossipWithImage, machineOf(9))).toEqual([]);
    expect(respondToAll(rig, requests, null)).toEqual([]);
    expect(rig.gossip(1, gossipWithImage, machineOf(9))).toEqual([]);
    expect(serializeState(rig)).toBe(before);
    rig.wait(DEFAULT_LIMITS.identityAskMs);
    expect(statusRequests(rig.gossip(1, gossipWithImage, machineOf(9)))).toHaveLength(1);
  });

  test("replaces the peer and forgets its old state once the status page confirms the new machine ID", () => {
    // A reinstalled server has a new machine ID. No persistent state depends on the old one.
    const rig = startRig();
    rig.gossip(1, gossipWithImage);
    const requests = rig.gossip(1, EMPTY_GOSSIP, machineOf(9));
    expect(respondToAll(rig, requests, statusOf(machineOf(9).toUpperCase()))).toEqual([
      {
        kind: "trace",
        mark: "peer_id_changed",
        fields: { address: addressOf(1), before: machineOf(1), machine: machineOf(9) },
      },
    ]);
    rig.gossip(1, EMPTY_GOSSIP, machineOf(9));
    expect(peersOf(rig.node.gossip.view).map(({ machine }) => machine)).toEqual([machineOf(9)]);
    expect(rig.node.gossip.view.peers.get(machineOf(9))?.complete.size).toBe(0);
    // The server may be reinstalled again immediately, so the next check is not rate-limited.
    expect(statusRequests(rig.gossip(1, EMPTY_GOSSIP, machineOf(8)))).toHaveLength(1);
  });

  test.each([
    ["the previous machine ID", statusOf(machineOf(1))],
    ["this server's machine ID", statusOf(SELF)],
    ["an invalid machine ID", statusOf("../../etc/passwd")],
    ["a number", '{"machine_id":9}'],
    ["a list", "[]"],
    ["not JSON", "<html>"],
    ["empty", ""],
  ])("keeps a peer's old machine ID when the response to the identity check is %s", (_, body) => {
    const rig = rigWithKnownPeer();
    const before = serializeState(rig);
    expect(respondToAll(rig, rig.gossip(1, gossipWithImage, machineOf(9)), body)).toEqual([]);
    expect(serializeState(rig)).toBe(before);
  });

  test("does not move a known peer to another address that claims its machine ID", () => {
    const rig = rigWithKnownPeer();
    rig.gossip(2, EMPTY_GOSSIP);
    const before = serializeState(rig);
    expect(statusRequests(rig.gossip(2, gossipWithImage, machineOf(1)))).toHaveLength(1);
    expect(serializeState(rig)).toBe(before);
  });

  test("limits concurrent identity checks when many addresses change their machine ID at once", () => {
    const many = DEFAULT_LIMITS.identityAsksMax + 2;
    const numbers = Array.from({ length: many }, (_, at) => at + 1);
    const rig = createRig({ peers: many });
    rig.start();
    for (const number of numbers) rig.gossip(number, EMPTY_GOSSIP);
    const requests = numbers.flatMap((number) => rig.gossip(number, EMPTY_GOSSIP, machineOf(100 + number)));
    expect(statusRequests(requests)).toHaveLength(DEFAULT_LIMITS.identityAsksMax);
    respondToAll(rig, requests.slice(0, 1), null);
    expect(statusRequests(rig.gossip(many, EMPTY_GOSSIP, machineOf(200)))).toHaveLength(1);
    expect(statusRequests(rig.gossip(many - 1, EMPTY_GOSSIP, machineOf(200)))).toHaveLength(0);
  });
});

test("BG6 the server drops only the invalid paths from a peer's gossiped watch list, and stores a limited number per peer", () => {
  const rig = startRig();
  const many = Array.from({ length: DEFAULT_LIMITS.recordPathsMax + 500 }, (_, at) => pathOf(`x${at}`));
  rig.gossip(1, { ...EMPTY_GOSSIP, watching: ["/a" as VPath, ...many] });
  const { watching } = rig.node.gossip.view.peers.get(machineOf(1)) ?? { watching: new Set() };
  expect(watching.size).toBe(DEFAULT_LIMITS.recordPathsMax);
  expect(watching.has("/a" as VPath)).toBe(false);
  const root = packet(ID, "BaseDirs", { ...EMPTY, watching: ["/", "x", "/a/../b"] });
  rig.feed({ kind: "datagram", from: addressOf(2), bytes: root });
  expect(rig.node.gossip.view.peers.get("07".repeat(16) as never)?.watching.size).toBe(0);
});

/** Returns a rig whose node has accepted a client's upload and is downloading it. */
function rigWithActiveDownload(): Rig {
  const rig = startRig();
  rig.open(2);
  rig.frame(2, { kind: "notification", notification: { type: "PublishImage", image: imageOf(1) } });
  rig.upload(2, 1, "x", imageOf(1));
  rig.done("put_promise");
  return rig;
}

test.each<readonly [id: string, what: string, forged: Partial<BaseDirs>]>([
  ["BG7", "an unknown image as complete", { complete: new Map([[pathOf("other"), imageOf(9)]]) }],
  [
    "BG7",
    "a different image as complete at the same path",
    { complete: new Map([[pathOf("x"), imageOf(9)]]) },
  ],
  [
    "BG8",
    "the image as deleted",
    {
      deleted: [
        [pathOf("x"), imageOf(1)],
        [pathOf("y"), imageOf(1)],
      ],
    },
  ],
  [
    "BG8",
    "the download as stalled",
    { inProgress: new Map([[pathOf("x"), { image: imageOf(1), mask: 0, source: false, stalled: true }]]) },
  ],
])(
  "%s forged gossip that reports %s neither completes nor aborts a download, and causes no disk access",
  (_, __, forged) => {
    const rig = rigWithActiveDownload();
    const before = rig.pending.length;
    const effects = rig.gossip(1, { ...EMPTY_GOSSIP, ...forged });
    const notifications = sentFrames(effects, 2).flatMap((each) =>
      each.kind === "notification" ? [each.notification] : [],
    );
    // The node may forward the peer's receipt for a different image. This is harmless: the receipt names the peer, and
    // the client checks the image ID.
    for (const each of notifications)
      expect(each).toMatchObject({
        type: "ReceivedImage",
        image: imageOf(9),
        machine: machineOf(1),
        forwarded: true,
      });
    expect(rig.node.downloads.running.size).toBe(1);
    expect(rig.pending.length).toBe(before);
  },
);

test("BG9 anti-entropy ignores a gossiped digest that has the wrong length or is for an unconfigured directory", () => {
  const rig = startRig();
  const digest = "ab".repeat(32) as Digest;
  const many = new Map(Array.from({ length: 1_000 }, (_, at) => [`/other${at}` as VPath, digest]));
  const before = rig.all.length;
  rig.gossip(1, { ...EMPTY_GOSSIP, baseDirs: many });
  const short = packet(machineBytes(1), "BaseDirs", {
    ...EMPTY,
    base_dirs: mapOf({ "/site": new Uint8Array(31) }),
  });
  rig.feed({ kind: "datagram", from: addressOf(1), bytes: short });
  expect(rig.all.slice(before).filter(({ kind }) => kind === "dial" || kind === "disk")).toEqual([]);
});

function machineBytes(number: number): Uint8Array {
  return Uint8Array.from(Buffer.from(machineOf(number), "hex"));
}

test("BG10 a ConfigSync packet with 5,000 directories is truncated, and an empty one clears only its sender's directory list", () => {
  const rig = startRig();
  rig.gossip(2, { type: "ConfigSync", paths: ["/site" as VPath] });
  rig.gossip(1, { type: "ConfigSync", paths: Array.from({ length: 5_000 }, (_, at) => `/k${at}` as VPath) });
  expect(rig.node.gossip.view.peers.get(machineOf(1))?.configs.size).toBe(DEFAULT_LIMITS.configListMax);
  rig.gossip(1, { type: "ConfigSync", paths: [] });
  expect(rig.node.gossip.view.peers.get(machineOf(1))?.configs.size).toBe(0);
  expect(rig.node.gossip.view.peers.get(machineOf(2))?.configs.size).toBe(1);
});

test("BG14 a replayed packet changes no stored state, whether it arrives immediately, a minute or a day later", () => {
  const rig = rigWithActiveDownload();
  const respond = () => rig.gossip(1, { ...EMPTY_GOSSIP, complete: new Map([[pathOf("y"), imageOf(5)]]) });
  respond();
  const stored = () =>
    JSON.stringify([[...rig.node.downloads.running.keys()], rig.node.catalog.images, rig.pending.length]);
  for (const ms of [1, 60_000, 86_400_000]) {
    rig.wait(ms);
    const before = stored();
    respond();
    expect(stored()).toBe(before);
  }
  expect(rig.node.gossip.view.peers.size).toBe(1);
});

test("BG16 the server keeps its state and continues to gossip after 100,000 packets that are malformed or from unlisted hosts", () => {
  const rig = startRig();
  const before = serializeState(rig);
  const garbage = hex("a1616281");
  for (let at = 0; at < 50_000; at++) {
    rig.feed({ kind: "datagram", from: `10.1.${at >> 8}.${at & 255}:9` as Address, bytes: VALID_PACKET });
    rig.feed({ kind: "datagram", from: addressOf(1), bytes: garbage });
  }
  expect([rig.node.gossip.view.unlisted, rig.node.gossip.view.undecodable]).toEqual([50_000, 50_000]);
  expect(serializeState(rig)).toBe(before);
  rig.gossip(2, EMPTY_GOSSIP);
  expect(sentPackets(rig.wait(2_000)).map(({ to }) => to)).toContain(addressOf(2));
});
