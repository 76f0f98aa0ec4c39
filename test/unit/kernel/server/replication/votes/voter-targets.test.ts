import { expect, test } from "vitest";
import {
  handoverTargetsOf,
  targetsOf,
  wantedListOf,
} from "../../../../../../kernel/server/replication/votes/voter-list.ts";
import { addressOf, machineOf } from "../../../node-rig.ts";
import { idOf, pollOf, range, seatOf, startCluster } from "./votes-rig.ts";

const COPY = { stored: { token: idOf("e") } };

test.each([
  ["is a copy of a database", COPY, false, false],
  ["is a copy with an unresolved name", { ...COPY, isResolved: false }, false, false],
  ["has an invitation", { ...COPY, isInvited: true }, false, true],
  ["has a seat", {}, false, true],
  ["has a seat in a pinned list", { settings: { voters: ["n0"] } }, false, false],
  ["has a seat and an unresolved name", { isResolved: false }, true, true],
  ["is listed by an active voter", { ...COPY, reply: () => ({}) }, true, true],
  ["is listed by an inactive voter", { ...COPY, reply: () => ({ activeIn: null }) }, false, false],
  ["only lists a voter", { ...COPY, reply: () => ({ isListed: false }) }, false, false],
])(
  "a server contacts an unlisted voter only if it belongs to the cluster: it %s",
  (_, given, forChanges, forHandover) => {
    const { isResolved = true, isInvited = false, ...options } = given;
    const { node, directory } = startCluster({ reply: () => "io", dials: { 2: "failed" }, ...options });
    node.auth.isPeerListResolved = isResolved;
    directory.isInvited = isInvited;
    const seats = [seatOf(7), { ...seatOf(8), address: null }];
    expect(targetsOf(node, directory, seats)).toEqual(forChanges ? [addressOf(7)] : []);
    expect(handoverTargetsOf(node, directory, seats)).toEqual(forHandover ? [addressOf(7)] : []);
  },
);

test.each([
  ["its epoch", { peers: 3 }, range(3), 3],
  ["its pinned list", { peers: 5, settings: { voters: range(6).map((at) => `n${at}`) } }, range(6), 6],
  ["up to five listed servers", { peers: 4, epoch: null }, range(5), 5],
  ["no particular five of six servers", { peers: 5, epoch: null }, [], 5],
])("a server supports %s", (_, options, servers, size) => {
  const { node, directory } = pollOf(options);
  expect(wantedListOf(node, directory)).toEqual({ machines: servers.map(machineOf), size });
});
