import { expect, test } from "vitest";
import { machineOf, pathOf } from "../../../node-rig.ts";
import {
  CLIENT,
  epochOf,
  holding,
  idOf,
  PATH,
  PEER,
  range,
  recordOf,
  seatOf,
  startCluster,
  successorOf,
  versionAt,
} from "./votes-rig.ts";

/** Starts a server whose first poll finds that voter 2 needs a new seat, or that both peers do, which forces the epoch. */
function elect(vote, isForced = false) {
  const isWiped = (to) => to === 2 || isForced;
  return startCluster({
    reply: (to, operation) =>
      operation.kind === "status" || operation.kind === "copy"
        ? isWiped(to) && { token: idOf(to) }
        : vote(to, operation),
  });
}
const ballotOf = (round) => ({ round, machine: machineOf(1) });
const promise = (promised, accepted = null) => ({ result: { kind: "ballot", promised, accepted } });

test.each([
  ["prepare", [2], false, 2],
  ["prepare", [1, 2], false, 1],
  ["accept", [2], false, 2],
  ["accept", [1, 2], false, 1],
  ["prepare", [], true, 2],
  ["prepare", [2], true, 1],
  ["accept", [2], true, 1],
])(
  "an election needs a majority, or all votes if forced: %s fails on %j, forced: %s",
  (phase, failing, isForced, number) => {
    const { directory } = elect((to, { kind }) => kind === phase && failing.includes(to) && "io", isForced);
    expect(directory.stored.epoch.number).toBe(number);
    expect(directory.rounds.size).toBe(0);
  },
);

test.each([
  ["a successor", false, [false, false], 5],
  ["the forced proposal with the greatest ballot", true, [true, true], 5],
  ["only a forced proposal in a forced election", true, [false, true], 6],
])("an election completes an accepted proposal: %s", (_, isForced, kinds, id) => {
  const proposalOf = (to) => ({
    ballot: ballotOf(3 - to),
    epoch: successorOf([0, 1, 2], [0, 1, 2], { id: idOf(4 + to), isForced: kinds[to - 1] }),
  });
  const cluster = elect(
    (to, { kind, ballot }) => (kind === "prepare" ? promise(ballot, proposalOf(to)) : "pending"),
    isForced,
  );
  expect(cluster.sentOf("accept", 1)).toMatchObject([{ isForced, proposal: { epoch: { id: idOf(id) } } }]);
});

test("an outbid proposer soon retries with a greater ballot, without waiting for silent voters", () => {
  const cluster = elect((to) => (to === 1 ? promise(ballotOf(2 ** 30)) : "pending"));
  cluster.directory.reviewAt = Infinity; // the periodic review would also start a poll
  cluster.wait(99);
  expect(cluster.sentOf("prepare", 1)).toHaveLength(1);
  cluster.wait(401);
  expect(cluster.sentOf("prepare", 1).map(({ ballot }) => ballot.round > 2 ** 30)).toEqual([false, true]);
  expect(cluster.sentOf("accept")).toEqual([]);
});

const PAGE = range(32, 10).map((at) => recordOf({ path: pathOf(`p${at}`), reserved: at }));
const page = (...records) => ({ result: { kind: "records", records } });
const join = (copy) =>
  startCluster({
    epoch: successorOf([1, 2], [0], { isManual: true }),
    stored: { activeIn: null },
    reply: (to, { kind, after }) => (kind === "copy" ? copy(to, after) : { activeIn: idOf(1) }),
  });

test("a new voter copies every page from every source, except records of other directories", () => {
  const { directory, sentOf } = join((to, after) =>
    to === 2 ? page(recordOf(), recordOf({ path: "/other/a" })) : page(...(after === null ? PAGE : [])),
  );
  expect(sentOf("copy").map(({ to, after }) => [to, after])).toEqual([
    [1, null],
    [1, pathOf("p41")],
    [2, null],
  ]);
  expect([...directory.records.values()]).toEqual([...PAGE, recordOf()]);
  expect([directory.stored.activeIn, directory.rounds.size]).toEqual([idOf(2), 0]);
  expect(sentOf("status", 1)).toHaveLength(1);
});

test.each(["io", "pending", { token: idOf("e") }, { result: { kind: "none" } }])(
  "a new voter stays inactive if a source replies %j",
  (reply) => {
    expect(join((to) => to === 2 && reply).directory.stored.activeIn).toBeNull();
  },
);

test("a voter serves its records in sorted pages, including those added since the last copy", () => {
  const cluster = startCluster({ records: PAGE.toReversed(), found: holding(1) });
  const vote = (operation) =>
    cluster.request({ type: "Vote", path: PATH, epoch: epochOf(), operation }).result.records;
  expect(vote({ kind: "copy", after: null })).toEqual(PAGE);
  vote({ kind: "read", attempt: { id: idOf("a"), first: 1, last: 1 } });
  expect([null, pathOf("p40"), pathOf("p41")].map((after) => vote({ kind: "copy", after }))).toEqual([
    [recordOf({ base: versionAt(1) }), ...PAGE.slice(0, 31)],
    PAGE.slice(31),
    [],
  ]);
});

test.each([
  ["a straggler", { dials: { 2: "dialling" } }, 1_000],
  ["connections that a majority needs", { dials: { 1: "dialling", 2: "dialling" } }, 3_000],
  ["responses that a majority needs", { reply: () => "pending" }, 10_000],
  ["a connected spare", { peers: 3, reply: (to) => to === 3 && "pending" }, 10_000],
  [
    "the other half of an unused pair",
    { peers: 1, epoch: epochOf([0, 1], { cluster: null }), reply: () => "pending" },
    1_000,
  ],
])("a poll waits a limited time for %s", (_, options, ms) => {
  const { wait, directory } = startCluster(options);
  wait(ms - 1);
  expect(directory.lastPoll).toBeNull();
  wait(1);
  expect(directory.lastPoll).toMatchObject({ startedAt: 0 });
});

const resetTo = (seats) =>
  successorOf([0, 1, 2], seats, {
    isForced: true,
    isManual: true,
    cluster: idOf("d"),
    replaces: [idOf("c")],
  });
const STATUS = { kind: "status", sender: machineOf(1), machines: [], versions: [] };
test.each([
  ["a member's poll", [1], STATUS, PEER, 2, null],
  ["a poll that gives us a seat", [0], STATUS, PEER, 2, null],
  ["the poll of a server without a seat", [2], STATUS, PEER, 1, idOf("c")],
  ["the poll of an unlisted host", [0, 1], STATUS, CLIENT, 1, idOf("c")],
  ["another request", [0, 1], { kind: "read", attempt: null }, PEER, 1, null],
])(
  "a server follows a reset only if a member vouches for it: %s",
  (_, seats, operation, conn, id, otherCluster) => {
    const response = startCluster().request(
      { type: "Vote", path: PATH, epoch: resetTo(seats), operation },
      { conn },
    );
    expect(response).toMatchObject({ epochId: idOf(id), otherCluster, newerEpoch: null });
  },
);

test.each([
  ["an unlisted voter", CLIENT, 1, epochOf(), true, 1_000],
  ["a listed voter", PEER, 1, epochOf(), false, null],
  ["an unlisted host without a seat", CLIENT, 7, epochOf(), false, null],
  ["an unlisted host with a newer epoch", CLIENT, 7, successorOf([0], [7]), false, 1_000],
  ["another cluster", CLIENT, 1, resetTo([1]), false, null],
])("only an unlisted voter's poll is an invitation: %s", (_, conn, sender, epoch, isInvited, pollAt) => {
  const { request, directory } = startCluster();
  request({ type: "Vote", path: PATH, epoch, operation: { ...STATUS, sender: machineOf(sender) } }, { conn });
  expect([directory.isInvited, directory.pollAt]).toEqual([isInvited, pollAt]);
});

test.each([
  ["a successor", epochOf(), successorOf([0], [0, 1, 2]), PEER, false, idOf(2), null],
  ["a successor from an unlisted host", epochOf(), successorOf([0], [1]), CLIENT, true, idOf(1), null],
  ["a first epoch from a peer that lists us", null, epochOf(), PEER, true, idOf(1), null],
  ["a first epoch from one that does not", null, epochOf(), PEER, false, undefined, null],
  ["a reset, which needs a poll", epochOf(), resetTo([1]), PEER, true, idOf(1), 1_000],
  ["a reset from a peer that does not list us", epochOf(), resetTo([0]), PEER, false, idOf(1), 1_000],
])(
  "adopts an announced epoch only from its own cluster: %s",
  (_, ours, epoch, conn, isListed, id, pollAt) => {
    const { rig, directory, settle } = startCluster({ epoch: ours });
    rig.frame(conn, {
      kind: "notification",
      notification: { type: "Epoch", path: "/site", epoch, isListed },
    });
    settle();
    expect([directory.stored.epoch?.id, directory.pollAt, directory.pollsAllPeers]).toEqual([
      id,
      pollAt,
      pollAt !== null,
    ]);
  },
);

test.each([
  [{}, { voterCount: 5, isProvisional: true }],
  [{ records: [recordOf()] }, { isProvisional: false }],
  [{ epoch: epochOf([0, 1, 2], { isManual: true }) }, { voterCount: 0, isProvisional: false }],
  [{ settings: { voters: ["n0"] } }, { voterCount: 0 }],
  [{ stored: { wasSelfListed: true } }, { listed: [machineOf(1)] }],
  [{ found: holding(1) }, { held: [] }],
  [
    { dials: { 2: "failed" }, epoch: epochOf([0, 1, { ...seatOf(2), address: null }]) },
    { isListComplete: false },
  ],
  [
    {
      epoch: epochOf([0, 1, 2, 7, { ...seatOf(8), address: null }], { isManual: true }),
      dials: { 7: "failed" },
    },
    {},
  ],
])("a voter's status reports what it lists, holds and supports (case %#)", (options, member) => {
  const operation = {
    ...STATUS,
    machines: [0, 1, 7].map(machineOf),
    versions: [PATH, "/other/a", "/site"].map((path) => ({ path, version: versionAt(2) })),
  };
  const { result } = startCluster({ found: holding(2), ...options }).request(
    { type: "Vote", path: PATH, epoch: null, operation },
    { conn: PEER },
  );
  expect(result.member).toMatchObject({
    listed: [0, 1].map(machineOf),
    held: [PATH],
    isListComplete: true,
    ...member,
  });
});
