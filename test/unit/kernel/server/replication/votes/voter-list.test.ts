import { expect, test } from "vitest";
import { DEFAULT_SETTINGS } from "../../../../../../kernel/boundary/config.ts";
import {
  areListsCompatible,
  voterListOf,
  wantedVotersOf,
} from "../../../../../../kernel/server/replication/votes/voter-list.ts";
import { openDirectoryVotes } from "../../../../../../kernel/server/state/replication/votes.ts";
import { createRig, machineOf, SELF } from "../../../node-rig.ts";

/** Each entry is a name, an address, and the machine that a poll has found there: null if it does not serve the directory. */
function wantedFor(entries, { voters, event = {} } = {}) {
  const rig = createRig();
  rig.start();
  rig.feed({
    kind: "peers_resolved",
    peers: entries.map(([name, address]) => ({ name, address })),
    ...event,
  });
  const { node } = rig;
  node.config = {
    ...node.config,
    settings: { ...DEFAULT_SETTINGS, everywhere: { ...DEFAULT_SETTINGS.everywhere, voters } },
  };
  const directory = openDirectoryVotes(node.votes, "site");
  for (const [, address, machine] of entries)
    if (machine !== undefined) directory.identities.set(address, machine);
  const wanted = wantedVotersOf(node, directory);
  return wanted && voterListOf(wanted.voters);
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

test("keeps a seat for an entry that has never responded or does not resolve, but none for a server without the directory", () => {
  const entries = [
    ["b", "10.1.0.2:1"],
    ["c", "10.1.0.3:1", null],
  ];
  const event = { isPartial: true, troubles: [{ name: "d", what: "does not resolve" }] };
  expect(wantedFor(entries, { event })).toEqual(listOf(3, SELF));
  expect(wantedFor(entries, { event: { isPartial: true } })).toBeNull();
});

test("selects the same five of many servers in any order, and removing another server changes nothing", () => {
  const entries = Array.from({ length: 20 }, (_, at) => [
    "all",
    `10.1.0.${at + 1}:1`,
    at === 0 ? SELF : machineOf(at),
  ]);
  const selected = wantedFor(entries);
  expect(selected.machines).toHaveLength(5);
  expect(wantedFor(entries.toReversed())).toEqual(selected);
  const other = entries.findLast(([, , machine]) => !selected.machines.includes(machine));
  expect(wantedFor(entries.filter((entry) => entry !== other))).toEqual(selected);
});

test("finds pinned voters by name, address and machine ID, and keeps a seat for an unknown one", () => {
  const entries = [
    ["Web2:1", "10.1.0.2:1", B],
    ["web3", "10.1.0.3:1", C],
    ["web4", "10.1.0.4:1", machineOf(3)],
  ];
  expect(wantedFor(entries, { voters: ["web2", "10.1.0.3", SELF, "typo"] })).toEqual(listOf(4, SELF, B, C));
});

test("lists agree if they have one size and their known servers fit into it", () => {
  expect(areListsCompatible(listOf(3, SELF, B), listOf(3, B, C))).toBe(true);
  expect(areListsCompatible(listOf(3, SELF, B), listOf(4, SELF, B))).toBe(false);
  expect(areListsCompatible(listOf(3, SELF, B, C), listOf(3, SELF, machineOf(3)))).toBe(false);
});
