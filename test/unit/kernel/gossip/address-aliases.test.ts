/**
 * Tests address aliases. A server that sends from an unlisted address is accepted once it echoes a nonce that was sent
 * to its listed address.
 */
import { expect, test } from "vitest";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import type { Address, MachineId } from "../../../../kernel/core/model/ids.ts";
import { statusPage } from "../../../../kernel/server/monitoring/status/status.ts";
import { encodePacket, type Packet } from "../../../../kernel/core/wire/packets/packet-codec.ts";
import { addressOf, createRig, machineOf, EMPTY_GOSSIP, type Rig, sentPackets } from "../node-rig.ts";

const ALIAS = "192.168.7.1:4000" as Address;

function receivePacket(
  rig: Rig,
  from: Address,
  machine: MachineId,
  more: Partial<Packet> = {},
): readonly Effect[] {
  const bytes = encodePacket({
    machine,
    yourConfig: rig.node.directories.digest,
    message: EMPTY_GOSSIP,
    ...more,
  });
  return rig.feed({ kind: "datagram", from, bytes });
}

/** Returns the nonce that was last sent to `to`. */
function lastNonceSentTo(rig: Rig, to: Address): string {
  const challenges = sentPackets(rig.all).filter((each) => each.to === to && each.packet.ask !== undefined);
  return challenges.at(-1)?.packet.ask ?? "none";
}

const status = (rig: Rig) =>
  statusPage(rig.node, "/status/") as {
    readonly peers: { readonly known: number };
    readonly datagrams_refused: { readonly unlisted: number; readonly from: readonly string[] };
  };

function rigWithSilentPeers(): Rig {
  const rig = createRig({ peers: 2 });
  rig.start();
  for (let round = 0; round < 4; round++) rig.wait(1_000);
  return rig;
}

test("a server accepts gossip from a peer's unlisted second address once that address echoes a nonce sent to the listed one", () => {
  const rig = rigWithSilentPeers();
  receivePacket(rig, ALIAS, machineOf(1));
  expect(status(rig)).toMatchObject({
    peers: { known: 0 },
    datagrams_refused: { unlisted: 1, from: [ALIAS] },
  });
  receivePacket(rig, ALIAS, machineOf(1), { answers: ["00".repeat(8), lastNonceSentTo(rig, addressOf(1))] });
  expect(status(rig)).toMatchObject({ peers: { known: 1 }, datagrams_refused: { unlisted: 2, from: [] } });
  receivePacket(rig, ALIAS, machineOf(1));
  expect(status(rig).datagrams_refused.unlisted).toBe(2);
  // Outgoing packets still go to the listed address.
  expect(new Set(sentPackets(rig.wait(1_000)).map(({ to }) => to))).toEqual(
    new Set([addressOf(1), addressOf(2)]),
  );
});

test("ignores an unlisted host that forges a machine ID or replays a nonce, and sends it nothing", () => {
  const rig = rigWithSilentPeers();
  const nonce = lastNonceSentTo(rig, addressOf(1));
  receivePacket(rig, ALIAS, machineOf(1), { answers: [nonce] });
  const unlistedHost = "192.168.7.66:24783" as Address;
  const more = [
    receivePacket(rig, unlistedHost, machineOf(1)),
    receivePacket(rig, unlistedHost, machineOf(1), { answers: [nonce] }),
    receivePacket(rig, unlistedHost, machineOf(9), { ask: "11".repeat(8) }),
  ].flat();
  for (let round = 0; round < 10; round++) more.push(...rig.wait(1_000));
  expect(sentPackets(more).filter(({ to }) => to === unlistedHost || to === ALIAS)).toEqual([]);
  expect(status(rig)).toMatchObject({ peers: { known: 1 }, datagrams_refused: { from: [unlistedHost] } });
});

test("a server echoes a listed peer's nonce to that peer, but a nonce from an unlisted address only to listed peers that are silent", () => {
  const rig = rigWithSilentPeers();
  const [one, two] = ["11".repeat(8), "22".repeat(8)];
  const replies = sentPackets(receivePacket(rig, addressOf(2), machineOf(2), { ask: two }));
  expect(replies.map(({ to, packet }) => [to, packet.answers])).toEqual([[addressOf(2), [two]]]);
  expect(sentPackets(receivePacket(rig, ALIAS, machineOf(1), { ask: one }))).toEqual([]);
  const echoes = [1, 2]
    .flatMap(() => sentPackets(rig.wait(1_000)))
    .filter(({ packet }) => packet.answers !== undefined);
  expect(echoes.map(({ to, packet }) => [to, packet.answers])).toEqual([[addressOf(1), [one]]]);
});

test("a server immediately sends a challenge to a peer's listed address when that peer's gossip arrives from a new address", () => {
  const rig = createRig({ peers: 2 });
  rig.start();
  for (const each of [1, 2]) rig.gossip(each, EMPTY_GOSSIP);
  const challenges = sentPackets(receivePacket(rig, ALIAS, machineOf(1)));
  expect(challenges.map(({ to }) => to)).toEqual([addressOf(1)]);
  expect(sentPackets(receivePacket(rig, ALIAS, machineOf(1)))).toEqual([]);
  receivePacket(rig, ALIAS, machineOf(1), { answers: [lastNonceSentTo(rig, addressOf(1))] });
  const before = status(rig).datagrams_refused.unlisted;
  receivePacket(rig, ALIAS, machineOf(1));
  expect(status(rig).datagrams_refused.unlisted).toBe(before);
});

test("a server stops accepting a peer's second address when the peer's listed address is removed from the peer list", () => {
  const rig = rigWithSilentPeers();
  receivePacket(rig, ALIAS, machineOf(1), { answers: [lastNonceSentTo(rig, addressOf(1))] });
  rig.feed({ kind: "peers_resolved", peers: [{ address: addressOf(2), name: "n2" }] });
  receivePacket(rig, ALIAS, machineOf(1));
  expect(status(rig)).toMatchObject({ peers: { known: 0 }, datagrams_refused: { from: [ALIAS] } });
});
