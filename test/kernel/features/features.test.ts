/** Features beyond 0.6.12, and the peers that get them. */
import { describe, expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../kernel/config.ts";
import type { Effect } from "../../../kernel/effect.ts";
import { FEATURES, type Features, featuresWithout } from "../../../kernel/features/feature.ts";
import { answerTo, parseOffer, printOffer } from "../../../kernel/features/offer.ts";
import type { Address, ConnId, MonoMs } from "../../../kernel/ids.ts";
import { connectionTo, createLinks, opened, speaks } from "../../../kernel/rpc/links.ts";
import { statusPage } from "../../../kernel/status.ts";
import { type Cbor, decodeCbor, encodeCbor } from "../../../kernel/wire/cbor.ts";
import { encodePacket } from "../../../kernel/wire/packet.ts";
import { addressOf, createRig, imageOf, machineOf, NOTHING, pathOf, type Rig, sentPackets } from "../rig.ts";

describe("the header `ciruela-features`", () => {
  test("a printed offer is read again", () => {
    expect(parseOffer(printOffer(FEATURES))).toEqual(FEATURES);
    expect(printOffer([])).toBe("");
  });

  test.each([
    ["no header", undefined, []],
    ["an empty one", "", []],
    ["names that are not known here", "other, many-blocks,next-year", ["many-blocks"]],
    ["a name twice, spaces, tabs and empty places", " many-blocks,\tmany-blocks ,,", ["many-blocks"]],
    ["a name in capitals", "Many-Blocks", []],
    ["the beginning of a name", "many", []],
    ["another byte beside a good name", "many-blocks, \u00fc", []],
    ["a zero byte", "many-blocks,\0", []],
    ["1,024 characters", `${"x".repeat(1_012)},many-blocks`, ["many-blocks"]],
    ["one character more", `${"x".repeat(1_013)},many-blocks`, []],
    ["a name behind 63 others", `${"x,".repeat(63)}many-blocks`, ["many-blocks"]],
    ["a name behind 64 others", `${"x,".repeat(64)}many-blocks`, []],
  ])("%s", (_, text, features) => {
    expect(parseOffer(text)).toEqual(features);
  });

  test("only a side that sent one is answered, and only by a side that has features", () => {
    expect([answerTo(undefined, "a"), answerTo("", "a"), answerTo("a", ""), answerTo("b", "a")]).toEqual([
      null,
      "a",
      null,
      "a",
    ]);
  });
});

describe("a connection speaks a feature", () => {
  const feature = "many-blocks";
  const address = "10.0.0.1:24783" as Address;

  test.each([
    ["when both sides offer it", FEATURES, "many-blocks", true],
    ["not when the other side sent no header", FEATURES, undefined, false],
    ["not when the other side offers others", FEATURES, "other", false],
    ["not when it is disabled here", featuresWithout([feature]), "many-blocks", false],
  ] as readonly [string, Features, string | undefined, boolean][])("%s", (_, own, offer, expected) => {
    const out: Effect[] = [];
    const links = createLinks<string>(DEFAULT_LIMITS, own);
    const dialled = connectionTo(links, address, 0 as MonoMs, out);
    if (dialled === null) throw new Error("a new address may be dialled");
    expect(speaks(links, dialled, feature)).toBe(false); // nothing is known of it yet
    opened(links, { kind: "conn_open", conn: dialled, address, side: "dialled", offer }, 1 as MonoMs, out);
    const accepted = 2 as ConnId;
    opened(links, { kind: "conn_open", conn: accepted, address, side: "accepted", offer }, 1 as MonoMs, out);
    expect([speaks(links, dialled, feature), speaks(links, accepted, feature)]).toEqual([expected, expected]);
  });
});

describe("gossip says what a server speaks", () => {
  const sayTo = (rig: Rig, from: number, features?: Features) => {
    const more = features === undefined ? {} : { features };
    const packet = {
      machine: machineOf(from),
      yourConfig: rig.node.directories.digest,
      message: NOTHING,
      ...more,
    };
    rig.feed({ kind: "datagram", from: addressOf(from), bytes: encodePacket(packet) });
  };
  const others = (rig: Rig) =>
    (statusPage(rig.node, "/status/") as { peers: { other_features: unknown } }).peers;

  test("in the packets of its rounds, and in no others", () => {
    const rig = createRig();
    rig.start();
    for (const from of [1, 2]) sayTo(rig, from);
    rig.gossip(1, { type: "Complete", path: pathOf("x"), image: imageOf(1) });
    const stranger = encodePacket({ machine: machineOf(2), yourConfig: null, message: NOTHING });
    rig.feed({ kind: "datagram", from: addressOf(2), bytes: stranger });
    rig.wait(1_000);
    const told = sentPackets(rig.all).map(({ packet }) => [packet.message.type, packet.features] as const);
    expect(new Set(told.map(([type]) => type))).toEqual(new Set(["ConfigSync", "CompleteAck", "BaseDirs"]));
    for (const [type, features] of told) expect(features).toEqual(type === "BaseDirs" ? FEATURES : undefined);
  });

  test("what a peer speaks is what it has said last, also after 0.6.12 has taken its place", () => {
    const rig = createRig();
    rig.start();
    const spoken = () => [...rig.node.gossip.view.peers.values()].map(({ features }) => features);
    rig.gossip(1, { type: "CompleteAck", path: pathOf("x") });
    expect(spoken()).toEqual([null]);
    expect(others(rig)).toMatchObject({ other_features: [] }); // it has not said it yet
    sayTo(rig, 1, FEATURES);
    expect([spoken(), others(rig)]).toMatchObject([[FEATURES], { other_features: [] }]);
    rig.gossip(1, { type: "CompleteAck", path: pathOf("x") });
    expect(spoken()).toEqual([FEATURES]);
    sayTo(rig, 1);
    expect(spoken()).toEqual([[]]);
    expect(others(rig)).toMatchObject({ other_features: [{ addr: addressOf(1), name: "n1", features: [] }] });
    expect(statusPage(rig.node, "/peers/")).toMatchObject({ [machineOf(1)]: { features: [] } });
  });

  test.each([
    ["a number", 7, []],
    ["a list", ["many-blocks"], []],
    ["a good name and one that is too long", `many-blocks,${"x".repeat(2_000)}`, []],
    ["names that are not known here", "next-year,many-blocks", ["many-blocks"]],
  ] as readonly [string, Cbor, Features][])(
    "%s in it keeps no server from being heard",
    (_, value, expected) => {
      const rig = createRig();
      rig.start();
      const plain = encodePacket({
        machine: machineOf(1),
        yourConfig: rig.node.directories.digest,
        message: NOTHING,
      });
      const decoded = decodeCbor(plain, "ignore");
      if (!decoded.ok) throw new Error("our own packet is one");
      const bytes = encodeCbor(new Map([...(decoded.value as Map<string, Cbor>), ["features", value]]));
      rig.feed({ kind: "datagram", from: addressOf(1), bytes });
      expect([...rig.node.gossip.view.peers.values()].map(({ features }) => features)).toEqual([expected]);
    },
  );
});
