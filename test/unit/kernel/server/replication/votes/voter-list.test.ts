import { expect, test } from "vitest";
import { DEFAULT_SETTINGS } from "../../../../../../kernel/boundary/config.ts";
import {
  configuredServersOf,
  voterListOf,
} from "../../../../../../kernel/server/replication/votes/voter-list.ts";
import { openDirectoryVotes } from "../../../../../../kernel/server/state/replication/votes.ts";
import { createRig, machineOf, SELF } from "../../../node-rig.ts";

/** Each entry is a name, an address, the machine that a poll has found there, and whether it has left DNS. */
function wantedFor(entries, { voters, event = {} } = {}) {
  const rig = createRig();
  rig.start();
  rig.feed({
    kind: "peers_resolved",
    peers: entries.map(([name, address, , left]) => ({ name, address, left })),
    ...event,
  });
  const { node } = rig;
  node.config = {
    ...node.config,
    settings: { ...DEFAULT_SETTINGS, everywhere: { ...DEFAULT_SETTINGS.everywhere, voters } },
  };
  const directory = openDirectoryVotes(node.votes, "site");
  for (const [, address, machine] of entries)
    if (machine !== undefined) directory.machines.set(address, machine);
  return voterListOf(configuredServersOf(node, directory));
}
const [B, C] = [machineOf(1), machineOf(2)];
const listOf = (size, ...machines) => ({ size, machines: machines.toSorted((a, b) => (a < b ? -1 : 1)) });

test("counts the server itself once, whether or not it is listed", () => {
  expect(wantedFor([["b", "10.1.0.2:1", B]])).toEqual(listOf(2, SELF, B));
  expect(
    wantedFor([
      ["a", "10.1.0.1:1", SELF],
      ["b", "10.1.0.2:1", B],
    ]),
  ).toEqual(listOf(2, SELF, B));
});

test("counts a server with several spellings and addresses once", () => {
  const entries = [
    ["b", "10.1.0.2:1", B],
    ["b", "[fd00::2]:1"],
    ["10.2.0.2", "10.2.0.2:1", B],
    ["c", "10.1.0.3:1"],
    ["c", "[fd00::3]:1"],
  ];
  expect(wantedFor(entries)).toEqual(listOf(3, SELF, B));
});

test("counts an entry that has never responded or does not resolve", () => {
  const event = { isPartial: true, unresolved: ["d"] };
  expect(wantedFor([["b", "10.1.0.2:1"]], { event })).toEqual(listOf(3, SELF));
});

test("ignores addresses that have left DNS, unless most have", () => {
  const entries = (left) => [
    ["all", "10.1.0.1:1", SELF],
    ["all", "10.1.0.2:1", B, left],
    ["all", "10.1.0.3:1", C, true],
  ];
  expect(wantedFor(entries(false))).toEqual(listOf(2, SELF, B));
  expect(wantedFor(entries(true))).toEqual(listOf(3, SELF, B, C));
});

test("finds pinned voters by name, address and machine ID, and keeps a seat for an unknown one", () => {
  const entries = [
    ["Web2:1", "10.1.0.2:1", B],
    ["web3", "10.1.0.3:1", C],
    ["web4", "10.1.0.4:1", machineOf(3)],
  ];
  expect(wantedFor(entries, { voters: ["web2", "10.1.0.3", SELF, "typo"] })).toEqual(listOf(4, SELF, B, C));
});
