/**
 * Tests the failure detector with IPv6 addresses, large clusters and cluster keys. `gossip/silent-peers.story` covers the common
 * cases.
 */
import { problemMessages } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import type { Effect } from "../../../../../../kernel/boundary/effect.ts";
import type { Address, MachineId } from "../../../../../../kernel/core/model/ids.ts";
import { connectionTo } from "../../../../../../kernel/rpc/connections.ts";
import {
  handleTcpFailure,
  recordTcpResponse,
} from "../../../../../../kernel/server/cluster/membership/failure-detector.ts";
import { statusPage } from "../../../../../../kernel/server/monitoring/status/status.ts";
import { legacyStatus } from "../../../../../support/rig/legacy/status-pages.ts";
import { encodePacket } from "../../../../../../kernel/core/wire/packets/packet-codec.ts";
import { addressOf, createRig, machineOf, EMPTY_GOSSIP, type Rig, SELF } from "../../../node-rig.ts";
import { createFakePeer, startServerInMode } from "../auth/fake-peer.ts";

const packetOf = (machine: MachineId) => encodePacket({ machine, yourConfig: null, message: EMPTY_GOSSIP });
const page = (value: object) => new TextEncoder().encode(JSON.stringify(value));

/** Returns the status page of the server with this number. */
const statusOfServer = (number: number) => page({ machine_id: machineOf(number), run: `run ${number}` });
const numberAt = (address: Address): number => Number(/\.(\d+):/.exec(address)?.[1]);

/**
 * Advances time by `seconds` while the peers in `active` gossip. `statusAt` returns the status page at an address; by
 * default only the gossiping peers respond.
 */
function advance(
  rig: Rig,
  seconds: number,
  active: readonly number[],
  statusAt = (address: Address) =>
    active.includes(numberAt(address)) ? statusOfServer(numberAt(address)) : null,
): void {
  const reply = (effects: readonly Effect[]): void => {
    for (const effect of effects)
      if (effect.kind === "http_get")
        reply(
          rig.feed({
            kind: "http_got",
            op: effect.op,
            body: statusAt(effect.address),
          }),
        );
  };
  for (let second = 0; second < seconds; second++) {
    for (const each of active) rig.gossip(each, EMPTY_GOSSIP);
    reply(rig.wait(1_000));
  }
}

const problemsOf = (rig: Rig) => Object.fromEntries(problemMessages(rig.node));
const silentOf = (rig: Rig) =>
  (statusPage(rig.node, "/status/") as { peers: { silent: readonly object[] } }).peers.silent;
/** Returns the log messages of newly reported problems. */
const loggedProblems = (rig: Rig) =>
  rig.all.flatMap((effect) =>
    effect.kind === "trace" && effect.mark === "problem" ? [String(effect.fields["what"])] : [],
  );

test("a 0.6.12 peer that gossips from its IPv4 address is not reported as silent at the IPv6 address of the same host name", () => {
  const rig = createRig();
  rig.start();
  const peers = [addressOf(1), "[fd00::1]:24783" as Address].map((address) => ({ address, name: "old" }));
  rig.feed({ kind: "peers_resolved", peers });
  advance(rig, 100, [1], () => page(legacyStatus({ machine_id: machineOf(1) })));
  expect([problemsOf(rig), silentOf(rig)]).toEqual([{}, []]);
});

test.each([
  ["one IPv4 and one IPv6 address, one of them active", [1], []],
  ["one IPv4 and one IPv6 address, neither active", [], [1]],
  ["two servers, one active on IPv4 and one on IPv6", [1, 12], []],
  ["two servers, only one of them active", [1], [2]],
] as const)(
  "the failure detector reports each silent server once when a host name has %s",
  (description, active, silent) => {
    const rig = createRig();
    rig.start();
    const addressAt = (number: number): Address =>
      number > 10 ? (`[fd00::${number - 10}]:24783` as Address) : addressOf(number);
    const numbers = description.startsWith("one") ? [1, 11] : [1, 2, 11, 12];
    const peers = numbers.map((number) => ({ address: addressAt(number), name: "node" }));
    const other = { address: addressOf(3), name: "other" };
    rig.feed({ kind: "peers_resolved", peers: [...peers, other] });
    for (let round = 0; round < 100; round++) {
      for (const number of active)
        rig.feed({ kind: "datagram", from: addressAt(number), bytes: packetOf(machineOf(number)) });
      advance(rig, 1, [3], (address) => {
        const number = [3, ...active].find((each) => addressAt(each) === address);
        return number === undefined ? null : statusOfServer(number);
      });
    }
    expect(silentOf(rig)).toMatchObject(silent.map((number) => ({ addr: addressAt(number) })));
    expect(Object.keys(problemsOf(rig))).toEqual(silent.map((number) => `peer ${addressAt(number)}`));
  },
);

test("never reports itself as silent, even if it cannot reach its own address", () => {
  const rig = createRig({ peers: 1 });
  rig.start();
  const peers = [addressOf(1), addressOf(2)].map((address, at) => ({ address, name: `n${at}` }));
  rig.feed({ kind: "peers_resolved", peers }); // n0 is this server's own name.
  rig.gossip(2, EMPTY_GOSSIP, SELF);
  advance(rig, 100, []);
  expect([problemsOf(rig), silentOf(rig)]).toEqual([{}, []]);
});

test("clears the problem of a silent server when it leaves the peer list", () => {
  const rig = createRig({ peers: 2 });
  rig.start();
  advance(rig, 90, [1]);
  expect(Object.keys(problemsOf(rig))).toHaveLength(1);
  rig.feed({ kind: "peers_resolved", peers: [{ address: addressOf(1), name: "n1" }] });
  expect(problemsOf(rig)).toEqual({});
});

test("reports no peer as silent in a large cluster where peers gossip rarely but reply when contacted", () => {
  const peers = 200;
  const rig = createRig({ peers });
  rig.start();
  const numberOf = (address: Address): number => Number(/\.(\d+):/.exec(address)?.[1]);
  for (let at = 1; at <= peers; at++) rig.gossip(at, EMPTY_GOSSIP);
  const greeted = new Set<number>();
  for (let second = 0; second < 400; second++)
    for (const effect of rig.wait(1_000)) {
      expect(effect).not.toMatchObject({ kind: "http_get", path: "/status/" });
      if (effect.kind !== "send_datagram") continue;
      greeted.add(numberOf(effect.to));
      rig.gossip(numberOf(effect.to), EMPTY_GOSSIP);
    }
  expect(problemsOf(rig)).toEqual({});
  expect(greeted.size).toBe(peers);
});

const alwaysResponds = (address: Address) => statusOfServer(numberAt(address));

test("a server that stops receiving gossip in a large cluster reports the `network` problem without first probing every peer", () => {
  const rig = createRig({ peers: 200 });
  rig.start();
  for (let at = 1; at <= 200; at++) rig.gossip(at, EMPTY_GOSSIP);
  advance(rig, 58, [1]);
  advance(rig, 25, [], alwaysResponds);
  expect([Object.keys(problemsOf(rig)), loggedProblems(rig).length]).toEqual([["network"], 1]);
});

test("a peer that was downgraded to a release without cluster keys is reported as a key problem, not as silent, until a reload", () => {
  const rig = startServerInMode("mixed", { peers: 1 });
  createFakePeer(rig, 1).prove();
  advance(rig, 400, [1], () => null); // 0.6.12 does not support TLS.
  expect(problemsOf(rig)).toEqual({ [`key of ${addressOf(1)}`]: expect.stringContaining("SIGHUP") });
  rig.feed({ kind: "config_changed", directories: rig.node.config.directories });
  advance(rig, 2, [], alwaysResponds);
  advance(rig, 30, [1]);
  expect([problemsOf(rig), loggedProblems(rig).length]).toEqual([{}, 1]);
});

test("reports a key problem, not silence, for a peer with a different cluster key", () => {
  const rig = startServerInMode("closed", { peers: 1 });
  for (let round = 0; round < 40; round++) {
    rig.feed({ kind: "datagram_unopened", from: addressOf(1) });
    advance(rig, 5, []);
  }
  expect(Object.keys(problemsOf(rig))).toEqual([`key of ${addressOf(1)}`]);
});

/** Starts a server with two peers, and makes its TCP requests to peer 2 fail from now on. */
function startWithFailedRequest(): Rig {
  const rig = createRig({ peers: 2 });
  rig.start();
  advance(rig, 5, [1, 2]);
  handleTcpFailure(rig.node, addressOf(2));
  return rig;
}
const onlyFirstResponds = (address: Address) => (numberAt(address) === 1 ? statusOfServer(1) : null);

test.each([12, 18, 30, 55])("does not blame a firewall when a peer returns after %i seconds", (seconds) => {
  const rig = startWithFailedRequest();
  advance(rig, seconds, [1]);
  advance(rig, 30, [1, 2]);
  expect(loggedProblems(rig)).toEqual([]);
});

test("does not blame its own firewall when one peer's TCP port is closed and the other peer is down", () => {
  const rig = startWithFailedRequest();
  advance(rig, 30, [2], () => null);
  expect(Object.keys(problemsOf(rig))).toEqual([`peer ${addressOf(2)}`]);
});

test("clears the diagnosis of a closed TCP port as soon as a connection to the peer opens", () => {
  const rig = startWithFailedRequest();
  advance(rig, 400, [1, 2], onlyFirstResponds);
  expect(problemsOf(rig)).toEqual({ [`peer ${addressOf(2)}`]: expect.stringContaining("not over TCP") });
  const conn =
    connectionTo(rig.node.connections, addressOf(2), rig.node.now.mono, []) ??
    rig.node.connections.dialled.get(addressOf(2));
  rig.feed({ kind: "conn_open", conn: conn!, address: addressOf(2), side: "dialled" });
  advance(rig, 2, [1, 2]);
  expect(problemsOf(rig)).toEqual({});
});

test("corrects the diagnosis of a closed UDP port soon after the peer stops", () => {
  const rig = createRig({ peers: 2 });
  rig.start();
  advance(rig, 5, [1, 2]);
  advance(rig, 100, [1], (address) => statusOfServer(numberAt(address)));
  expect(problemsOf(rig)[`peer ${addressOf(2)}`]).toContain("not over UDP");
  advance(rig, 75, [1]);
  expect(problemsOf(rig)[`peer ${addressOf(2)}`]).toContain("is not responding");
});

test("one slow peer causes no probes of other peers while any peer responds over TCP", () => {
  const rig = createRig({ peers: 6 });
  const all = [1, 2, 3, 4, 5, 6];
  rig.start();
  advance(rig, 5, all);
  handleTcpFailure(rig.node, addressOf(6));
  advance(rig, 1, all);
  recordTcpResponse(rig.node, addressOf(3));
  const from = rig.all.length;
  advance(rig, 20, all, (address) => (numberAt(address) === 6 ? null : statusOfServer(numberAt(address))));
  const probed = rig.all
    .slice(from)
    .flatMap((effect) => (effect.kind === "http_get" && effect.path === "/livez" ? [effect.address] : []));
  expect(new Set(probed)).toEqual(new Set([addressOf(6)]));
});
