import { expect, test } from "vitest";
import { recordPeerSeen } from "../../../../../../kernel/gossip/peer-table.ts";
import {
  isProvisional,
  missingMajorityIn,
  sourcesOf,
} from "../../../../../../kernel/server/replication/votes/poll-summary.ts";
import { addressOf, machineOf } from "../../../node-rig.ts";
import { epochOf, idOf, namesOf, pollOf, range, seatOf, successorOf } from "./votes-rig.ts";

const JOINING = { activeIn: null };
const UNSEALED = { activeIn: idOf(1), epochId: idOf(1) };

test.each([
  [{}, "ready", "ready"],
  [{ member: { isFetching: true } }, "fetching", "fetching"],
  [{ ...JOINING, isListed: false, member: { isFetching: true } }, "joining", "not_listed"],
  [{ token: idOf("e") }, "new_database", "ready"],
  [{ otherCluster: idOf("d") }, "other_cluster", "other_cluster"],
  ["unsupported", "older_server", "older_server"],
  ["not_served", "not_served", "not_served"],
  ["pending", "unreachable", "unreachable"],
])("the reply %j makes a voter %s and a peer %s", (reply, ...states) => {
  const { voters, peers } = pollOf({ peers: 3, replies: { 2: reply, 3: reply } }).poll;
  expect([voters[2].state, peers.at(-1).state]).toEqual(states);
  expect(namesOf(peers)).toBe(reply.otherCluster ? "n2 n3" : "n3");
});

test.each([
  ["its token", { machine: machineOf(7) }, "new_database"],
  ["the address of an unidentified seat", { machine: null, token: null }, "new_database"],
  ["no address", { machine: null, token: null, address: null }, "not_listed"],
  ["only the address of another machine", { machine: machineOf(7), token: idOf("e") }, "unreachable"],
  ["a token that another member has", { machine: machineOf(7), token: seatOf(1).token }, "unreachable"],
])("matches a seat with a server of another machine ID, given %s", (_, seat, state) => {
  expect(pollOf({ epoch: epochOf([1, { ...seatOf(2), ...seat }]) }).poll.voters[1].state).toBe(state);
});

test.each([
  ["an active voter", {}, { 4: {} }, [4]],
  ["a sealed majority", {}, { 3: "failed" }, [1, 2]],
  ["a sealed minority", {}, { 2: UNSEALED, 3: UNSEALED }, null],
  ["a minority with records", {}, { 2: JOINING, 3: "failed" }, null],
  ["all previous voters, most without records", {}, { 2: JOINING, 3: JOINING }, range(5)],
  ["a first epoch", { previous: null }, {}, []],
  ["all members of a forced epoch", { isForced: true }, { 3: "failed" }, [0, 1, 2, 4]],
  ["some members of a forced epoch", { isForced: true }, { 4: "failed" }, null],
  ["a reset without a predecessor", { previous: null, replaces: [idOf("d")] }, {}, range(5)],
])("a new voter copies only from servers that have every decision: %s", (_, more, replies, sources) => {
  const epoch = successorOf([1, 2, 3], [0, 4], more);
  const { poll } = pollOf({
    peers: 4,
    epoch,
    all: { activeIn: idOf(1) },
    replies: { 0: JOINING, 4: JOINING, ...replies },
  });
  expect(sourcesOf(epoch, poll.responses)?.map(({ machine }) => Number(machine)) ?? null).toEqual(sources);
});

const absent = (at, cause, address = addressOf(at)) => ({ name: `n${at}`, address, cause });
const DOWN = absent(2, "unreachable");
test.each([
  ["responds", {}, {}, null],
  ["is copying", JOINING, {}, null],
  ["has an older epoch", { ...JOINING, epochId: null }, {}, [absent(1, "abstains"), DOWN]],
  ["has a new database", { token: idOf("e") }, {}, [absent(1, "abstains"), DOWN]],
  ["does not serve the directory", "not_served", {}, [absent(1, "abstains"), DOWN]],
  [
    "has lost its address",
    { machine: machineOf(7), token: idOf("e") },
    {},
    [absent(1, "unreachable", null), DOWN],
  ],
  ["is not listed", {}, { epoch: epochOf([0, 7, 2]) }, [absent(7, "unreachable", null), DOWN]],
  ["waits for a first epoch", {}, { epoch: null }, [absent(2, "never_seen")]],
])("names the missing voters if one is down and another %s", (_, reply, options, missing) => {
  const { node, directory, round } = pollOf({ replies: { 1: reply, 2: "failed" }, ...options });
  expect(missingMajorityIn(node, directory, round)).toEqual(
    missing && { epoch: options.epoch === null ? 0 : 1, size: 3, missing },
  );
});

test("a voter that has not responded is slow if it is this server, or if it has gossiped since the request", () => {
  const { node, directory, round } = pollOf({ all: "pending" });
  const { view } = node.gossip;
  recordPeerSeen(view, machineOf(1), view.listed.get(addressOf(1)), round.startedAt + 1);
  recordPeerSeen(view, machineOf(2), view.listed.get(addressOf(2)), round.startedAt);
  const { missing } = missingMajorityIn(node, directory, round);
  expect(missing.map(({ isSlow }) => isSlow)).toEqual([true, true, undefined]);
});

test("voters that have no source for their records are no majority", () => {
  const { node, directory, round } = pollOf({ epoch: successorOf([7], [0, 1, 2]), all: JOINING });
  expect(namesOf(missingMajorityIn(node, directory, round).missing)).toBe("n0 n1 n2");
});

test.each([
  [{ 2: "failed" }, true],
  [{ 2: {} }, false],
  [{ 1: "failed", 2: "failed" }, false],
])("a list is provisional only if a majority responds and none has used it: %j", (replies, expected) => {
  expect(isProvisional(pollOf({ all: { member: { isProvisional: true } }, replies }).poll)).toBe(expected);
});
