/** Silent servers at addresses of IPv6, in large clusters and in closed ones. silence.story has the usual cases. */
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

/** The status page of a server. */
const own = (number: number) => page({ machine_id: machineOf(number), run: `run ${number}` });
const numberAt = (address: Address): number => Number(/\.(\d+):/.exec(address)?.[1]);

/**
 * So many seconds, in which these say something. Status pages are what `answer` makes of addresses; without it those that are heard
 * answer.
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
/** Lines of the log about problems that begin. */
const toldOf = (rig: Rig) =>
  rig.all.flatMap((effect) =>
    effect.kind === "trace" && effect.mark === "problem" ? [String(effect.fields["what"])] : [],
  );

test("an address of IPv6 is that of the server of 0.6.12 that is heard at the one of IPv4 with its name", () => {
  const rig = createRig();
  rig.start();
  const peers = [addressOf(1), "[fd00::1]:24783" as Address].map((address) => ({ address, name: "old" }));
  rig.feed({ kind: "peers_resolved", peers });
  pass(rig, 100, [1], () => page(oldStatus({ machine_id: machineOf(1) })));
  expect([problemsOf(rig), silentOf(rig)]).toEqual([{}, []]);
});

test.each([
  ["one address of a kind each, heard at one", [1], []],
  ["one address of a kind each, heard at none", [], [1]],
  ["two servers, one heard at each kind", [1, 12], []],
  ["two servers, one heard", [1], [2]],
] as const)("of a name with %s", (what, heard, silent) => {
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

test("a server is no problem of its own, also where it cannot reach its own address", () => {
  const rig = createRig({ peers: 1 });
  rig.start();
  const peers = [addressOf(1), addressOf(2)].map((address, at) => ({ address, name: `n${at}` }));
  rig.feed({ kind: "peers_resolved", peers }); // n0 is the name of this one
  rig.gossip(2, NOTHING, SELF);
  pass(rig, 100, []);
  expect([problemsOf(rig), silentOf(rig)]).toEqual([{}, []]);
});

test("a server that leaves the list is no problem any more", () => {
  const rig = createRig({ peers: 2 });
  rig.start();
  pass(rig, 90, [1]);
  expect(Object.keys(problemsOf(rig))).toHaveLength(1);
  rig.feed({ kind: "peers_resolved", peers: [{ address: addressOf(1), name: "n1" }] });
  expect(problemsOf(rig)).toEqual({});
});

test("in a cluster where each peer is heard seldom none is a problem as long as greetings are answered", () => {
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

test("in a large cluster `network` does not wait until each server was asked", () => {
  const rig = createRig({ peers: 200 });
  rig.start();
  for (let at = 1; at <= 200; at++) rig.gossip(at, NOTHING);
  pass(rig, 58, [1]);
  pass(rig, 25, [], answering);
  expect([Object.keys(problemsOf(rig)), toldOf(rig).length]).toEqual([["network"], 1]);
});

test("a server that has gone back to a program without the key has that one problem, which a reload ends", () => {
  const rig = serverIn("mixed", { peers: 1 });
  peerOf(rig, 1).prove();
  pass(rig, 400, [1], () => null); // 0.6.12 speaks no TLS
  expect(problemsOf(rig)).toEqual({ [`key of ${addressOf(1)}`]: expect.stringContaining("SIGHUP") });
  rig.feed({ kind: "config_changed", directories: rig.node.config.directories });
  pass(rig, 2, [], answering);
  pass(rig, 30, [1]);
  expect([problemsOf(rig), toldOf(rig).length]).toEqual([{}, 1]);
});

test("a server with a foreign key is not called silent", () => {
  const rig = serverIn("closed", { peers: 1 });
  for (let round = 0; round < 40; round++) {
    rig.feed({ kind: "datagram_unopened", from: addressOf(1) });
    pass(rig, 5, []);
  }
  expect(Object.keys(problemsOf(rig))).toEqual([`key of ${addressOf(1)}`]);
});
