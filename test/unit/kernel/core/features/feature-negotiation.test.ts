/** Tests how servers advertise and negotiate protocol features that 0.6.12 does not have. */
import { describe, expect, test } from "vitest";
import { peersOf } from "../../../../../kernel/gossip/peer-table.ts";
import { DEFAULT_LIMITS } from "../../../../../kernel/boundary/config.ts";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import { FEATURES, type Features, featuresWithout } from "../../../../../kernel/core/features/feature.ts";
import {
  featuresResponseHeader,
  parseFeaturesHeader,
  formatFeaturesHeader,
} from "../../../../../kernel/core/features/handshake-header.ts";
import type { Address, ConnId, MonoMs } from "../../../../../kernel/core/model/ids.ts";
import {
  connectionTo,
  createConnectionTable,
  handleConnOpened,
  connSupports,
} from "../../../../../kernel/rpc/connections.ts";
import { statusPage } from "../../../../../kernel/server/monitoring/status/status.ts";
import { type Cbor, decodeCbor, encodeCbor } from "../../../../../kernel/core/wire/cbor/codec.ts";
import { encodePacket } from "../../../../../kernel/core/wire/packets/packet-codec.ts";
import {
  addressOf,
  createRig,
  imageOf,
  machineOf,
  EMPTY_GOSSIP,
  pathOf,
  type Rig,
  sentPackets,
} from "../../node-rig.ts";

describe("the `ciruela-features` header", () => {
  test("round-trips a feature list", () => {
    expect(parseFeaturesHeader(formatFeaturesHeader(FEATURES))).toEqual(FEATURES);
    expect(formatFeaturesHeader([])).toBe("");
  });

  test.each([
    ["a missing header", undefined, []],
    ["an empty header", "", []],
    ["unknown feature names", "other, many-blocks,next-year", ["many-blocks"]],
    ["duplicates, whitespace and empty items", " many-blocks,\tmany-blocks ,,", ["many-blocks"]],
    ["a capitalised name", "Many-Blocks", []],
    ["a prefix of a name", "many", []],
    ["a non-ASCII byte next to a valid name", "many-blocks, \u00fc", []],
    ["a zero byte", "many-blocks,\0", []],
    ["1,024 characters", `${"x".repeat(1_012)},many-blocks`, ["many-blocks"]],
    ["1,025 characters", `${"x".repeat(1_013)},many-blocks`, []],
    ["a name after 63 others", `${"x,".repeat(63)}many-blocks`, ["many-blocks"]],
    ["a name after 64 others", `${"x,".repeat(64)}many-blocks`, []],
  ])("is parsed into the list of known features, given %s", (_, text, features) => {
    expect(parseFeaturesHeader(text)).toEqual(features);
  });

  test("is sent in reply only if the peer sent the header and this side has features", () => {
    expect([
      featuresResponseHeader(undefined, "a"),
      featuresResponseHeader("", "a"),
      featuresResponseHeader("a", ""),
      featuresResponseHeader("b", "a"),
    ]).toEqual([null, "a", null, "a"]);
  });
});

describe("a feature on a connection", () => {
  const feature = "many-blocks";
  const address = "10.0.0.1:24783" as Address;

  test.each([
    ["is enabled when both sides offer it", FEATURES, "many-blocks", true],
    ["is disabled when the peer sent no header", FEATURES, undefined, false],
    ["is disabled when the peer offers only other features", FEATURES, "other", false],
    ["is disabled when it is turned off locally", featuresWithout([feature]), "many-blocks", false],
  ] as readonly [string, Features, string | undefined, boolean][])("%s", (_, own, offer, expected) => {
    const out: Effect[] = [];
    const links = createConnectionTable<string>(DEFAULT_LIMITS, own);
    const dialled = connectionTo(links, address, 0 as MonoMs, out);
    if (dialled === null) throw new Error("dialling a new address must succeed");
    expect(connSupports(links, dialled, feature)).toBe(false); // The connection is not open yet.
    handleConnOpened(
      links,
      { kind: "conn_open", conn: dialled, address, side: "dialled", offer },
      1 as MonoMs,
      out,
    );
    const accepted = 2 as ConnId;
    handleConnOpened(
      links,
      { kind: "conn_open", conn: accepted, address, side: "accepted", offer },
      1 as MonoMs,
      out,
    );
    expect([connSupports(links, dialled, feature), connSupports(links, accepted, feature)]).toEqual([
      expected,
      expected,
    ]);
  });
});

describe("feature advertisement in gossip", () => {
  const gossipFrom = (rig: Rig, from: number, features?: Features) => {
    const extra = features === undefined ? {} : { features };
    const packet = {
      machine: machineOf(from),
      yourConfig: rig.node.directories.digest,
      message: EMPTY_GOSSIP,
      ...extra,
    };
    rig.feed({ kind: "datagram", from: addressOf(from), bytes: encodePacket(packet) });
  };
  const peerStatus = (rig: Rig) =>
    (statusPage(rig.node, "/status/") as { peers: { other_features: unknown } }).peers;

  test("lists a server's features only in its greeting and its periodic `BaseDirs` packets", () => {
    const rig = createRig();
    rig.start();
    for (const from of [1, 2]) gossipFrom(rig, from);
    rig.gossip(1, { type: "Complete", path: pathOf("x"), image: imageOf(1) });
    const unsyncedPacket = encodePacket({ machine: machineOf(2), yourConfig: null, message: EMPTY_GOSSIP });
    rig.feed({ kind: "datagram", from: addressOf(2), bytes: unsyncedPacket });
    rig.wait(1_000);
    const sent = sentPackets(rig.all).map(({ packet }) => [packet.message.type, packet.features] as const);
    expect(new Set(sent.map(([type]) => type))).toEqual(new Set(["ConfigSync", "CompleteAck", "BaseDirs"]));
    for (const [type, features] of sent)
      expect(features).toEqual(type === "CompleteAck" ? undefined : FEATURES);
  });

  test("tracks a peer's most recently advertised features, even after a downgrade to 0.6.12", () => {
    const rig = createRig();
    rig.start();
    const peerFeatures = () => peersOf(rig.node.gossip.view).map(({ features }) => features);
    rig.gossip(1, { type: "CompleteAck", path: pathOf("x") });
    expect(peerFeatures()).toEqual([null]);
    expect(peerStatus(rig)).toMatchObject({ other_features: [] }); // The peer has not advertised its features yet.
    gossipFrom(rig, 1, FEATURES);
    expect([peerFeatures(), peerStatus(rig)]).toMatchObject([[FEATURES], { other_features: [] }]);
    rig.gossip(1, { type: "CompleteAck", path: pathOf("x") });
    expect(peerFeatures()).toEqual([FEATURES]);
    gossipFrom(rig, 1);
    expect(peerFeatures()).toEqual([[]]);
    expect(peerStatus(rig)).toMatchObject({
      other_features: [{ addr: addressOf(1), name: "n1", features: [] }],
    });
    expect(statusPage(rig.node, "/peers/")).toMatchObject({ [machineOf(1)]: { features: [] } });
  });

  test.each([
    ["a number", 7, []],
    ["an array", ["many-blocks"], []],
    ["a valid name and an overlong name", `many-blocks,${"x".repeat(2_000)}`, []],
    ["unknown feature names", "next-year,many-blocks", ["many-blocks"]],
  ] as readonly [string, Cbor, Features][])(
    "accepts a packet whose features field contains %s",
    (_, value, expected) => {
      const rig = createRig();
      rig.start();
      const plain = encodePacket({
        machine: machineOf(1),
        yourConfig: rig.node.directories.digest,
        message: EMPTY_GOSSIP,
      });
      const decoded = decodeCbor(plain, "ignore");
      if (!decoded.ok) throw new Error("a packet that we encoded must decode");
      const bytes = encodeCbor(new Map([...(decoded.value as Map<string, Cbor>), ["features", value]]));
      rig.feed({ kind: "datagram", from: addressOf(1), bytes });
      expect(peersOf(rig.node.gossip.view).map(({ features }) => features)).toEqual([expected]);
    },
  );
});
