/**
 * Tests the exchange of config lists that do not fit in one packet. Many networks drop fragmented datagrams, so servers
 * gossip a digest and fetch the list over HTTP.
 *
 * @module-tag ci
 */
import { FEATURES } from "../../../../../../kernel/core/features/feature.ts";
import { expect, test } from "vitest";
import { peersOf } from "../../../../../../kernel/gossip/peer-table.ts";
import { DEFAULT_LIMITS } from "../../../../../../kernel/boundary/config.ts";
import type { Effect } from "../../../../../../kernel/boundary/effect.ts";
import type { Address, Digest, VPath } from "../../../../../../kernel/core/model/ids.ts";
import type { NodeState } from "../../../../../../kernel/server/state/node-state.ts";
import type { RootName } from "../../../../../../kernel/storage/io/syscall-types.ts";
import { utf8Encode } from "../../../../../../kernel/core/base/text.ts";
import { encodePacket, type Packet } from "../../../../../../kernel/core/wire/packets/packet-codec.ts";
import { digestOfConfigList } from "../../../../../../kernel/core/wire/files/state-file.ts";
import { kernelCast } from "../../../../../../sim/runner/protocols/kernel-protocol.ts";
import { SECOND } from "../../../../../../sim/world/hosts/timeline.ts";
import { createWorld } from "../../../../../../sim/world/hosts/world.ts";
import { addressOf, createRig, machineOf, EMPTY_GOSSIP, type Rig, sentPackets } from "../../../node-rig.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";
import { createCrypto } from "../../../../../../sim/world/determinism/cached-crypto.ts";

const { packetBytesMax, configSyncIntervalMs } = DEFAULT_LIMITS;
const keysOf = (name: string, count = 300) =>
  Array.from({ length: count }, (_, at) => `${name}-${1_000 + at}`);
const listOf = (keys: readonly string[]) => keys.map((key) => `/${key}` as VPath);
const isOversized = (effect: Effect) =>
  effect.kind === "send_datagram" && effect.bytes.length > packetBytesMax;

test("servers with hundreds of directories learn which directories the others have without sending oversized datagrams", () => {
  const oversized: string[] = [];
  const world = createWorld({
    seed: "lists",
    observer: {
      stepped: (host, _, effects) => {
        if (effects.some(isOversized)) oversized.push(host.name);
      },
    },
  });
  // Servers 1 and 2 have the same directories, server 3 has different ones, and server 4 has only one.
  const configured = [keysOf("a"), keysOf("a"), keysOf("b"), ["a-1000"]];
  const names = configured.map((_, at) => `n${at + 1}`);
  const states: (() => NodeState)[] = [];
  const hosts = configured.map((keys, at) => {
    const directories = keys.map((key) => ({ key, root: `/srv/${key}` as RootName }));
    const spec = {
      name: names[at]!,
      address: addressOf(at + 1),
      machine: machineOf(at + 1),
      db: "/db" as RootName,
      directories,
      levels: 1,
      append: false,
      clean: null,
      keepList: null,
      peers: names.map((name, peer) => ({ name, address: addressOf(peer + 1) })),
      keys: [
        {
          key: "known" as const,
          publicKey: createCrypto().publicKeyOf(new Uint8Array(32).fill(7)),
          until: null,
          uploads: true,
        },
      ],
      isServing: true,
      space: [],
      features: FEATURES,
    };
    const host = world.addHost({
      name: spec.name,
      address: spec.address,
      listens: true,
      disk: "weak",
      boot: (start) => {
        const process = kernelCast.node(spec, start);
        states[at] = () => process.inspect?.() as NodeState;
        return process;
      },
    });
    host.disk.makeRoot(spec.db);
    for (const { root } of directories) host.disk.makeRoot(root);
    return host;
  });
  const [late, ...others] = hosts;
  for (const host of others) host.start();
  world.runUntil(15 * SECOND);
  late!.start();
  world.runUntil(30 * SECOND);
  for (const [at, state] of states.entries())
    for (const [other, keys] of configured.entries()) {
      if (other === at) continue;
      const peer = state().gossip.view.peers.get(machineOf(other + 1));
      expect(peer?.configDigest).toBe(digestOfConfigList(listOf(keys)));
      expect([...(peer?.configs ?? [])].toSorted()).toEqual(listOf(keys));
    }
  expect(oversized).toEqual([]);
});

function receivePacket(
  rig: Rig,
  more: Partial<Packet> = {},
  from: Address = addressOf(1),
): readonly Effect[] {
  const bytes = encodePacket({ machine: machineOf(1), yourConfig: null, message: EMPTY_GOSSIP, ...more });
  return rig.feed({ kind: "datagram", from, bytes });
}

test("a server sends its full list of configured directories to a peer, such as 0.6.12, that does not acknowledge the list's digest", () => {
  const keys = keysOf("a");
  const rig = createRig({ keys, peers: 1 });
  rig.start();
  const greeting = rig.wait(1_000);
  const first = receivePacket(rig);
  expect([...greeting, ...first].filter(isOversized)).toEqual([]);
  expect(sentPackets(first)).toMatchObject([{ packet: { config: rig.node.directories.digest } }]);
  rig.wait(configSyncIntervalMs);
  const lists = sentPackets(receivePacket(rig)).filter(({ packet }) => packet.message.type === "ConfigSync");
  expect(lists).toMatchObject([{ to: addressOf(1), packet: { message: { paths: listOf(keys) } } }]);
});

test("a server sends only the digest of its list of configured directories for as long as the peer acknowledges that digest", () => {
  const rig = createRig({ keys: keysOf("a"), peers: 1 });
  rig.start();
  const nextExchange = () => {
    rig.wait(configSyncIntervalMs);
    return receivePacket(rig);
  };
  for (let times = 0; times < 3; times++) {
    const effects = nextExchange();
    expect(effects.filter(isOversized)).toEqual([]);
    const [nonce] = sentPackets(effects).flatMap(({ packet }) => packet.ask ?? []);
    receivePacket(rig, { answers: [nonce!] });
  }
  expect([nextExchange(), nextExchange()].map((effects) => effects.filter(isOversized).length)).toEqual([
    0, 1,
  ]);
});

test("a server fetches a list of configured directories once for all peers with the same digest, and tries another peer after a failure", () => {
  const peers = 20;
  const rig = createRig({ peers });
  rig.start();
  const list = listOf(keysOf("a"));
  const gossipDigest = (config: Digest) => {
    for (let at = 1; at <= peers; at++) receivePacket(rig, { machine: machineOf(at), config }, addressOf(at));
  };
  const configRequests = () =>
    rig
      .wait(1_000)
      .flatMap((each) =>
        each.kind === "http_get" && rig.node.runtime.operations.waiting.get(each.op)?.kind === "configs"
          ? [each]
          : [],
      );
  const respond = (op: Effect & { kind: "http_get" }, body: Uint8Array | null) =>
    rig.feed({ kind: "http_got", op: op.op, body });
  gossipDigest(digestOfConfigList(list));
  const [first, ...more] = configRequests();
  expect(more).toEqual([]);
  respond(first!, null);
  const [second] = configRequests();
  expect(second?.address).not.toBe(first?.address);
  const page = Object.fromEntries(list.map((path) => [path.slice(1), {}]));
  respond(second!, utf8Encode(JSON.stringify(page)));
  expect(configRequests()).toEqual([]);
  const known = peersOf(rig.node.gossip.view).filter(({ configs }) => configs.size === list.length);
  expect(known).toHaveLength(peers - 1); // The peer that failed must gossip its digest again.
  gossipDigest(digestOfConfigList(list));
  expect(configRequests()).toEqual([]);
  expect(peersOf(rig.node.gossip.view).every(({ configs }) => configs.size === list.length)).toBe(true);
});

test("a server fetches at most eight peers' lists of configured directories at a time, and never in direct response to a datagram", () => {
  const rig = createRig({ peers: 30 });
  rig.start();
  const effects = Array.from({ length: 30 }, (_, at) =>
    receivePacket(
      rig,
      { machine: machineOf(at + 1), config: digestOfConfigList(listOf([`only-${at}`])) },
      addressOf(at + 1),
    ),
  ).flat();
  const pages = (some: readonly Effect[]) =>
    some.filter((each) => each.kind === "http_get" && each.path === "/configs/");
  expect(pages(effects)).toEqual([]);
  rig.wait(1_000);
  expect(
    [...rig.node.runtime.operations.waiting.values()].filter(({ kind }) => kind === "configs"),
  ).toHaveLength(8);
});

test("after a configuration change, a server sends its new list of directories to a peer that still has the old list", () => {
  const { scene, run } = createStory("start");
  const { rig } = scene;
  const before = rig.node.directories.digest;
  run("config site zone; done adopt");
  const packet = {
    machine: machineOf(1),
    message: { type: "CompleteAck", path: "/site/a" as VPath },
  } as const;
  const receivePacket = (yourConfig: Digest): unknown =>
    sentPackets(
      rig.feed({ kind: "datagram", from: addressOf(1), bytes: encodePacket({ ...packet, yourConfig }) }),
    ).map((each) => each.packet.message);
  expect(receivePacket(before)).toEqual([{ type: "ConfigSync", paths: ["/site", "/zone"] }]);
  expect(receivePacket(rig.node.directories.digest)).toEqual([]);
});
