/** Server 0 has become the only voter of a pair, after server 2 was delisted. */
import { expect, test } from "vitest";
import { compareEpochs } from "../../../../../../kernel/server/replication/votes/epoch-order.ts";
import { machineOf } from "../../../node-rig.ts";
import { epochOf, idOf, namesOf, recordOf, startCluster, successorOf } from "./votes-rig.ts";

const DISSOLVED = epochOf([], { number: 3, id: idOf("c"), previous: { id: idOf(2), members: [] } });
const CONSENT = { activeIn: idOf(1), member: { supportsDissolution: true } };

function handOver({ replies = {}, stored = {}, epoch = {}, ...options } = {}) {
  const cluster = startCluster({
    peers: 1,
    epoch: successorOf([0, 1, 2], [0], epoch),
    stored: { activeIn: idOf(1), ...stored },
    reply: (to) => replies[to] ?? CONSENT,
    ...options,
  });
  cluster.wait(12_000, 500);
  return cluster;
}

test("dissolves the list without ever voting in it, and notifies its peer", () => {
  const { directory, logged, sentOf } = handOver();
  expect(directory.stored.epoch).toMatchObject({ number: 3, members: [], id: idOf("c"), cluster: idOf("c") });
  expect(logged()).toEqual(["voters_changed"]);
  expect(sentOf("status", 1).length).toBeGreaterThan(1);
});

test.each([
  ["the former voter is down", { replies: { 2: "io" } }],
  ["it never responds", { replies: { 2: "pending" } }],
  ["it has a new database", { replies: { 2: { ...CONSENT, token: idOf("e") } } }],
  ["it is an older release, or has a record", { replies: { 2: { activeIn: idOf(1) } } }],
  ["the other server does not list us", { replies: { 1: { ...CONSENT, isListed: false } } }],
  ["another machine responds in its place", { replies: { 2: { ...CONSENT, machine: machineOf(7) } } }],
  ["we have a record", { records: [recordOf({ reserved: 5 })] }],
  ["voter-count is set", { settings: { voterCount: 1 } }],
  ["the list is manual", { epoch: { isManual: true } }],
  ["a reset has chosen the list", { epoch: { isForced: true } }],
  ["three servers are listed", { peers: 2 }],
])("joins the list if %s", (_, options) => {
  const { directory, logged } = handOver(options);
  expect(logged()[0]).toBe("voter_active");
  expect(namesOf(directory.stored.epoch.members)).toContain("n0");
});

test("completes an accepted dissolution after a restart, although a member fails", () => {
  const ballot = { round: 1, machine: machineOf(0) };
  const stored = { promised: ballot, accepted: { ballot, epoch: DISSOLVED } };
  const { directory, logged } = handOver({ stored, replies: { 2: "io" } });
  expect([directory.stored.epoch, logged()]).toEqual([DISSOLVED, ["voters_changed"]]);
});

const OTHER = epochOf([3, 4, 5], { cluster: idOf("a") });
test.each([
  ["its former list", epochOf(), true, "older"],
  ["a list that replaces it", { ...OTHER, replaces: [idOf("c")] }, true, "newer"],
  ["another cluster that lists it", OTHER, true, "newer"],
  ["another cluster that does not", OTHER, false, "foreign"],
  ["another dissolved list", { ...DISSOLVED, id: idOf("d"), cluster: idOf("d") }, true, "newer"],
])("orders a dissolved list and %s", (_, theirs, isMutual, order) => {
  const reverse = { older: "newer", newer: "older", foreign: "foreign" }[order];
  expect(compareEpochs(theirs, DISSOLVED, isMutual)).toBe(order);
  expect(compareEpochs(DISSOLVED, theirs, isMutual)).toBe(reverse);
});
