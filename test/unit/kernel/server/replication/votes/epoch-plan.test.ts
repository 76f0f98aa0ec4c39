import { expect, test } from "vitest";
import { obstacleIn, planEpochStep } from "../../../../../../kernel/server/replication/votes/epoch-plan.ts";
import { machineOf } from "../../../node-rig.ts";
import { epochOf, idOf, namesOf, pollOf, range, seatOf } from "./votes-rig.ts";

function plan({ hasDemand = true, isOfAllPeers = true, ...options }) {
  const {
    kind,
    members = [],
    absorbs = [],
  } = planEpochStep(pollOf(options).poll, { hasDemand, isOfAllPeers });
  return [kind, namesOf(members), ...absorbs.map((id) => `+${id[0]}`)].join(" ").trim();
}
const listOf = (...servers) => ({ machines: servers.map(machineOf), size: servers.length });
const lists = (servers, more = {}) => ({ member: { listed: servers.map(machineOf), ...more } });
const WIPED = { token: idOf("e"), activeIn: null };
const FETCHING = { member: { isFetching: true } };
const FOREIGN = { otherCluster: idOf("d") };
const UNRESOLVED = { summary: { isResolved: false } };
const PAIR = { peers: 1, epoch: epochOf([0, 1], { cluster: null }) };

test.each([
  ["three servers respond", {}, "forced n1 n2 n0"],
  ["no client needs it", { hasDemand: false }, "none"],
  ["some peers were not polled", { isOfAllPeers: false }, "poll_all"],
  ["a peer is down", { replies: { 2: "failed" } }, "none"],
  ["a peer does not list us", { replies: { 2: { isListed: false } } }, "none"],
  ["a peer does not serve the directory", { peers: 3, replies: { 2: "not_served" } }, "forced n1 n3 n0"],
  ["there are two servers", { peers: 1 }, "none"],
  ["one of four is fetching", { peers: 3, replies: { 1: FETCHING } }, "forced n2 n3 n0"],
  ["there are seven servers", { peers: 6 }, "forced n1 n2 n3 n4 n5"],
  ["voter-count is 3", { peers: 6, settings: { voterCount: 3 } }, "forced n1 n2 n3"],
  ["four are pinned", { peers: 3, settings: { voters: ["n0", "n1", "n2", "n3"] } }, "forced n0 n1 n2 n3"],
  [
    "a pinned one is not served",
    { settings: { voters: ["n0", "n1"] }, replies: { 1: "not_served" } },
    "none",
  ],
  [
    "a pinned one has a clone",
    { settings: { voters: ["n1"] }, replies: { 2: { machine: machineOf(1) } } },
    "none",
  ],
  ["a pair may have chosen one", { peers: 1, stored: { accepted: {} } }, "forced n1 n0"],
])("a first epoch needs every configured server: %s", (_, options, step) => {
  expect(plan({ epoch: null, ...options })).toBe(step);
});

const OLDER = { replies: { 1: "unsupported" } };
test.each([
  ["three servers", {}, null],
  ["an older server", OLDER, "older_server"],
  ["an older server and an epoch", { ...OLDER, epoch: epochOf() }, null],
  ["an older server and a pinned list", { ...OLDER, settings: { voters: ["n1"] } }, null],
  ["an older server and an accepted proposal", { ...OLDER, stored: { accepted: {} } }, null],
  ["an older server and another cluster", { replies: { 1: "unsupported", 2: FOREIGN } }, null],
  ["a clone", { replies: { 2: { machine: machineOf(1) } } }, "duplicate_machine_id"],
  [
    "one peer at two addresses",
    { replies: { 2: { machine: machineOf(1), token: seatOf(1).token } } },
    "two_voters",
  ],
  ["an older release's pair", PAIR, "two_voters"],
  ["an older release's pinned pair", { ...PAIR, settings: { voters: ["n0", "n1"] } }, null],
  ["an unresolved list with an address", { peers: 1, ...UNRESOLVED }, "two_voters"],
  [
    "only an unresolved name",
    { summary: { isResolved: false, configured: [{ address: null }, { address: null }] } },
    null,
  ],
])("changes are unguarded only if no epoch can exist: %s", (_, options, reason) => {
  expect(obstacleIn(pollOf({ epoch: null, ...options }).poll)).toBe(reason);
});

const gone = (replies = {}) => ({ peers: 3, at: 10_000, replies: { 2: "failed", ...replies } });
const MANUAL = { member: { voterCount: 0 } };
const UNSEATED = { peers: 3, epoch: epochOf([1, 2, 3]), replies: { 2: WIPED } };
const NO_ID = { epoch: epochOf([0, 1, 2], { cluster: null }) };
test.each([
  ["a voter has been silent for 10 s", gone(), "successor n0 n1 n3"],
  ["it has been silent for less", { ...gone(), at: 9_999 }, "none"],
  ["it has dropped the directory", { ...gone({ 2: "not_served" }), at: 0 }, "successor n0 n1 n3"],
  ["the spare is fetching", gone({ 3: FETCHING }), "none"],
  ["the spare is an older release", gone({ 3: { member: null } }), "none"],
  ["the spare has another epoch", gone({ 3: { epochId: null } }), "none"],
  ["the spare has a clone", { ...gone(), summary: { duplicates: new Set([machineOf(3)]) } }, "none"],
  ["a minority lists the spare", gone({ 1: lists([0, 1, 2]) }), "none"],
  ["a minority allows changes", gone({ 1: MANUAL }), "none"],
  ["a majority has delisted a voter", { peers: 3, all: lists([0, 2, 3]) }, "successor n0 n3 n2"],
  ["a minority has delisted a voter", { peers: 3, replies: { 0: lists([0, 2, 3]) } }, "none"],
  ["there are four spares", { peers: 6, replies: { 1: MANUAL } }, "successor n0 n1 n2 n3 n4"],
  [
    "a minority wants more seats",
    { peers: 4, all: { member: { voterCount: 3 } }, replies: { 1: {} } },
    "none",
  ],
  ["a voter has a new database", { replies: { 2: WIPED } }, "successor n0 n1 n2"],
  ["that voter does not list us", { replies: { 2: { ...WIPED, isListed: false } } }, "none"],
  ["our own disk has failed", { peers: 4, replies: { 0: "failed" } }, "none"],
  ["we have no seat", UNSEATED, "none"],
  ["we have only an invitation", { ...UNSEATED, summary: { isInvited: true } }, "successor n1 n2 n3"],
  ["the cluster has no ID", NO_ID, "successor n0 n1 n2"],
  ["a voter could not store an ID", { ...NO_ID, replies: { 1: { member: null } } }, "none"],
  ["an unused pair has no ID", PAIR, "none"],
])("a repair needs the support of a majority: %s", (_, options, step) => {
  expect(plan(options)).toBe(step);
});

const THREE = lists([0, 1, 2]);
const ALONE = { epoch: epochOf(), all: lists([0]), summary: { listedCount: 1 }, left: [1, 2] };
test.each([
  ["two of five are delisted", {}, "n0 n1 n2"],
  ["we still list them", { peers: 4, summary: { listedCount: 3 } }, ""],
  ["our lookup failed", UNRESOLVED, ""],
  ["a voter's lookup failed", { replies: { 1: lists([0, 1, 2], { isListComplete: false }) } }, ""],
  ["a voter still lists them", { replies: { 1: {} } }, ""],
  ["replacements are listed", { summary: { listedCount: 5 } }, ""],
  [
    "one of four is fetching",
    { peers: 3, all: lists(range(4)), replies: { 1: lists(range(4), FETCHING.member) } },
    "n0 n2 n3",
  ],
  ["one of four lists the leaver", { peers: 3, all: lists(range(4)), replies: { 1: {} } }, "n0 n2 n3"],
  ["most stayers do not list us", { all: { ...THREE, isListed: false } }, ""],
  ["none of four is delisted", { peers: 3, epoch: epochOf(range(4)), all: {} }, ""],
  ["all others have left DNS and respond", ALONE, "n0"],
  ["one of those may be restarting", { ...ALONE, replies: { 2: "failed" } }, ""],
  ["that one has left peers.txt", { ...ALONE, peers: 1 }, "n0"],
])("a list shrinks only by servers that the operator removed: %s", (_, { left = [], ...options }, names) => {
  const { poll } = pollOf({ epoch: epochOf(range(5)), all: THREE, ...options });
  for (const at of left) for (const entry of poll.voters[at].entries) entry.isDelisted = true;
  expect(namesOf(planEpochStep(poll, {}).members ?? [])).toBe(names);
});

test.each([
  ["all agree", [0, 1, 3], {}, "successor n0 n1 n3"],
  ["only we want it", [0, 1, 3], { 1: {}, 2: { wanted: listOf(0, 1, 2) } }, "none"],
  ["it is the current list", [0, 1, 2], {}, "none"],
  ["an old member is down", [0, 1, 3], { 1: "failed" }, "successor n0 n1 n3"],
  ["it would have no majority", [1, 3], { 1: "failed" }, "none"],
  ["a new member does not list us", [0, 1, 3], { 3: { isListed: false } }, "none"],
])("a pinned list takes effect once it is agreed and live: %s", (_, pinned, replies, step) => {
  const settings = { voters: pinned.map((at) => `n${at}`) };
  expect(plan({ peers: 3, settings, all: { wanted: listOf(...pinned) }, replies })).toBe(step);
});

const LOST = { epoch: epochOf([0, 7, 8]), settings: { forceVoters: 1 } };
const REBUILT = { replies: { 1: WIPED, 2: WIPED } };
const SILENT_PEER = { peers: 3, replies: { ...REBUILT.replies, 3: "failed" } };
test.each([
  ["force-voters names the epoch", LOST, "forced n1 n2 n0"],
  ["it names another", { ...LOST, settings: { forceVoters: 2 } }, "none"],
  ["most configured servers are down", { ...LOST, replies: { 1: "failed", 2: "failed" } }, "none"],
  ["we are not pinned", { ...LOST, settings: { forceVoters: 1, voters: ["n1"] } }, "none"],
  ["most databases are new", REBUILT, "forced n0 n1 n2"],
  ["a name is unresolved", { ...REBUILT, ...UNRESOLVED }, "none"],
  ["a peer is silent", SILENT_PEER, "none"],
  ["an unpinned peer is silent", { ...SILENT_PEER, settings: { voters: ["n0"] } }, "none"],
  ["a database may return", { replies: { 1: WIPED, 2: "not_served" } }, "none"],
  [
    "the absent seat was never taken",
    { peers: 1, epoch: epochOf([0, 1, { ...seatOf(2), token: null }]), ...REBUILT },
    "forced n0 n1",
  ],
  ["most voters are joining", { replies: { 1: { activeIn: null }, 2: { activeIn: null } } }, "none"],
  ["we have no seat", { ...UNSEATED, ...REBUILT }, "none"],
])("an epoch is forced only on request or if the records are lost: %s", (_, options, step) => {
  expect(plan(options)).toBe(step);
});

const UNUSED = { member: { isProvisional: true } };
test.each([
  ["it is unused", {}, {}, "successor n0 n1 n2 +d"],
  ["it has records", { member: {} }, {}, "none"],
  ["it does not list us", { isListed: false }, {}, "none"],
  ["one of its voters is silent", { wanted: listOf(3, 5) }, {}, "none"],
  ["it names no voters", { wanted: listOf() }, {}, "none"],
  ["it sends no list", { wanted: null }, {}, "none"],
  ["it is already absorbed", {}, { epoch: epochOf([0, 1, 2], { replaces: [idOf("d")] }) }, "none"],
  ["we have no ID", {}, NO_ID, "successor n0 n1 n2"],
  ["its ID is smaller", { otherCluster: idOf("b") }, {}, "successor n0 n1 n2 +b"],
  ["both are unused, and our ID is smaller", {}, { all: UNUSED }, "successor n0 n1 n2 +d"],
  ["both are unused, and its ID is smaller", { otherCluster: idOf("b") }, { all: UNUSED }, "none"],
])("another cluster is absorbed only if it has decided nothing: %s", (_, more, options, step) => {
  const other = { ...FOREIGN, ...UNUSED, wanted: listOf(3, 4), ...more };
  expect(plan({ peers: 4, replies: { 3: other, 4: other }, ...options })).toBe(step);
});
