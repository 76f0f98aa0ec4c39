/**
 * Tests the failure detector with IPv6 addresses, large clusters and cluster keys. `silence.story` covers the common
 * cases.
 */
import { expect, test } from "vitest";
import type { Effect } from "../../../kernel/effect.ts";
import type { Address, MachineId } from "../../../kernel/ids.ts";
import { statusPage } from "../../../kernel/status.ts";
import { oldStatus } from "../../rig/old-pages.ts";
import { encodePacket } from "../../../kernel/wire/packet.ts";
import { addressOf, createRig, machineOf, NOTHING, type Rig, SELF } from "../rig.ts";
import { peerOf, serverIn } from "../trust/peer.ts";

const packetOf = (machine: MachineId) => encodePacket({ machine, yourConfig: null, message: NOTHING });
const page = (value: object) => new TextEncoder().encode(JSON.stringify(value));

/** Returns the status page of the server with this number. */
const own = (number: number) => page({ machine_id: machineOf(number), run: `run ${number}` });
const numberAt = (address: Address): number => Number(/\.(\d+):/.exec(address)?.[1]);

/**
 * Advances time by `seconds` while the peers in `heard` gossip. `answer` returns the status page at an address; by
 * default only the gossiping peers respond.
 */
function pass(
  rig: Rig,
  seconds: number,
  heard: readonly number[],
  answer = (address: Address) => (heard.includes(numberAt(address)) ? own(numberAt(address)) : null),
): void {
  const reply = (effects: readonly Effect[]): void => {
    for (const effect of effects)
      if (effect.kind === "http_get")
        reply(
          rig.feed({
            kind: "http_got",
            op: effect.op,
            body: answer(effect.address),
          }),
        );
  };
  for (let second = 0; second < seconds; second++) {
    for (const each of heard) rig.gossip(each, NOTHING);
    reply(rig.wait(1_000));
  }
}

const problemsOf = (rig: Rig) => Object.fromEntries(rig.node.problems.list);
const silentOf = (rig: Rig) =>
  (statusPage(rig.node, "/status/") as { peers: { silent: readonly object[] } }).peers.silent;
/** Returns the log messages of newly reported problems. */
const toldOf = (rig: Rig) =>
  rig.all.flatMap((effect) =>
    effect.kind === "trace" && effect.mark === "problem" ? [String(effect.fields["what"])] : [],
  );

test("attributes a silent IPv6 address to the 0.6.12 server that gossips from the same name's IPv4 address", () => {
  const rig = createRig();
  rig.start();
  const peers = [addressOf(1), "[fd00::1]:24783" as Address].map((address) => ({ address, name: "old" }));
  rig.feed({ kind: "peers_resolved", peers });
  pass(rig, 100, [1], () => page(oldStatus({ machine_id: machineOf(1) })));
  expect([problemsOf(rig), silentOf(rig)]).toEqual([{}, []]);
});

test.each([
  ["one IPv4 and one IPv6 address, one of them active", [1], []],
  ["one IPv4 and one IPv6 address, neither active", [], [1]],
  ["two servers, one active on IPv4 and one on IPv6", [1, 12], []],
  ["two servers, only one of them active", [1], [2]],
] as const)("reports the silent servers behind a host name with %s", (what, heard, silent) => {
  const rig = createRig();
  rig.start();
  const addressAt = (number: number): Address =>
    number > 10 ? (`[fd00::${number - 10}]:24783` as Address) : addressOf(number);
  const numbers = what.startsWith("one") ? [1, 11] : [1, 2, 11, 12];
  const peers = numbers.map((number) => ({ address: addressAt(number), name: "node" }));
  const other = { address: addressOf(3), name: "other" };
  rig.feed({ kind: "peers_resolved", peers: [...peers, other] });
  for (let round = 0; round < 100; round++) {
    for (const number of heard)
      rig.feed({ kind: "datagram", from: addressAt(number), bytes: packetOf(machineOf(number)) });
    pass(rig, 1, [3], (address) => {
      const number = [3, ...heard].find((each) => addressAt(each) === address);
      return number === undefined ? null : own(number);
    });
  }
  expect(silentOf(rig)).toMatchObject(silent.map((number) => ({ addr: addressAt(number) })));
  expect(Object.keys(problemsOf(rig))).toEqual(silent.map((number) => `peer ${addressAt(number)}`));
});

test("never reports itself as silent, even if it cannot reach its own address", () => {
  const rig = createRig({ peers: 1 });
  rig.start();
  const peers = [addressOf(1), addressOf(2)].map((address, at) => ({ address, name: `n${at}` }));
  rig.feed({ kind: "peers_resolved", peers }); // n0 is this server's own name.
  rig.gossip(2, NOTHING, SELF);
  pass(rig, 100, []);
  expect([problemsOf(rig), silentOf(rig)]).toEqual([{}, []]);
});

test("clears the problem of a silent server when it leaves the peer list", () => {
  const rig = createRig({ peers: 2 });
  rig.start();
  pass(rig, 90, [1]);
  expect(Object.keys(problemsOf(rig))).toHaveLength(1);
  rig.feed({ kind: "peers_resolved", peers: [{ address: addressOf(1), name: "n1" }] });
  expect(problemsOf(rig)).toEqual({});
});

test("reports no peer as silent in a large cluster where peers gossip rarely but reply when contacted", () => {
  const peers = 200;
  const rig = createRig({ peers });
  rig.start();
  const numberOf = (address: Address): number => Number(/\.(\d+):/.exec(address)?.[1]);
  for (let at = 1; at <= peers; at++) rig.gossip(at, NOTHING);
  const greeted = new Set<number>();
  for (let second = 0; second < 400; second++)
    for (const effect of rig.wait(1_000)) {
      expect(effect).not.toMatchObject({ kind: "http_get", path: "/status/" });
      if (effect.kind !== "send_datagram") continue;
      greeted.add(numberOf(effect.to));
      rig.gossip(numberOf(effect.to), NOTHING);
    }
  expect(problemsOf(rig)).toEqual({});
  expect(greeted.size).toBe(peers);
});

const answering = (address: Address) => own(numberAt(address));

test("reports the `network` problem in a large cluster without first probing every peer", () => {
  const rig = createRig({ peers: 200 });
  rig.start();
  for (let at = 1; at <= 200; at++) rig.gossip(at, NOTHING);
  pass(rig, 58, [1]);
  pass(rig, 25, [], answering);
  expect([Object.keys(problemsOf(rig)), toldOf(rig).length]).toEqual([["network"], 1]);
});

test("reports only a key problem for a peer that was downgraded to a version without keys, and clears it on reload", () => {
  const rig = serverIn("mixed", { peers: 1 });
  peerOf(rig, 1).prove();
  pass(rig, 400, [1], () => null); // 0.6.12 does not support TLS.
  expect(problemsOf(rig)).toEqual({ [`key of ${addressOf(1)}`]: expect.stringContaining("SIGHUP") });
  rig.feed({ kind: "config_changed", directories: rig.node.config.directories });
  pass(rig, 2, [], answering);
  pass(rig, 30, [1]);
  expect([problemsOf(rig), toldOf(rig).length]).toEqual([{}, 1]);
});

test("reports a key problem, not silence, for a peer with a different cluster key", () => {
  const rig = serverIn("closed", { peers: 1 });
  for (let round = 0; round < 40; round++) {
    rig.feed({ kind: "datagram_unopened", from: addressOf(1) });
    pass(rig, 5, []);
  }
  expect(Object.keys(problemsOf(rig))).toEqual([`key of ${addressOf(1)}`]);
});
