import { expect, test } from "vitest";
import { ADDRESS, OTHER_ADDRESS, PoolRig } from "./pool-rig.ts";

/** Returns a rig that has just resolved the name `a`, and a machine that has seen nothing. */
function resolvedRig({ isConnected }) {
  const rig = new PoolRig();
  rig.machine().resolve("a");
  rig.lookups.pop().done([ADDRESS]);
  if (isConnected) rig.connected();
  return { rig, machine: rig.machine() };
}

test("shares a lookup between concurrent callers of the same name and port", () => {
  const rig = new PoolRig();
  const machines = [rig.machine().resolve("a"), rig.machine().resolve("a"), rig.machine().resolve("a", 80)];
  expect(rig.lookups.map(({ port }) => port)).toEqual([undefined, 80]);
  rig.lookups[0].done([ADDRESS]);
  expect(machines.map(({ seen }) => seen)).toEqual([[ADDRESS], [ADDRESS], []]);
});

test("waits for the first lookup of a name however long it takes, and reports its failure", () => {
  const rig = new PoolRig();
  const machine = rig.machine().resolve("a");
  rig.advance(60_000);
  expect(machine.seen).toEqual([]);
  rig.lookups[0].done([]);
  expect(machine.events).toEqual([{ kind: "resolved", op: 1, addresses: [] }]);
});

test("needs no lookup for five seconds while a connection is open, and then follows a change", () => {
  const { rig, machine } = resolvedRig({ isConnected: true });
  rig.advance(4_999);
  machine.resolve("a");
  expect([machine.seen, rig.lookups]).toEqual([[ADDRESS], []]);
  rig.advance(1);
  machine.resolve("a");
  rig.lookups[0].done([OTHER_ADDRESS]);
  expect(machine.seen).toEqual([ADDRESS, OTHER_ADDRESS]);
});

test("looks up a name without a connection each time, and keeps the last good addresses", () => {
  const { rig, machine } = resolvedRig({ isConnected: false });
  for (const found of [[], [OTHER_ADDRESS], []]) {
    machine.resolve("a");
    rig.lookups.pop().done(found);
  }
  expect(machine.seen).toEqual([ADDRESS, OTHER_ADDRESS, OTHER_ADDRESS]);
});

test.each([
  [true, 250],
  [false, 1_000],
])("with a connection (%s), uses the last good addresses after %i ms of a slow lookup", (isConnected, ms) => {
  const { rig, machine } = resolvedRig({ isConnected });
  rig.advance(5_000);
  machine.resolve("a");
  expect([ms - 1, 1].map((step) => (rig.advance(step), machine.seen.length))).toEqual([0, 1]);
  rig.lookups[0].done([OTHER_ADDRESS]);
  expect(machine.seen).toEqual([ADDRESS]);
});

test.each([
  ["hangs", (rig) => rig.advance(250)],
  ["has failed", (rig) => (rig.lookups[0].done([]), rig.advance(5_000))],
])("does not wait again with an open connection while DNS %s", (_, act) => {
  const { rig, machine } = resolvedRig({ isConnected: true });
  rig.advance(5_000);
  machine.resolve("a");
  act(rig);
  expect(machine.resolve("a").seen).toEqual([ADDRESS, ADDRESS]);
});
