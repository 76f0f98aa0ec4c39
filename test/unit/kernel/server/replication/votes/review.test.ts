import { expect, test } from "vitest";
import { foundWhenDue } from "../../../../../../kernel/server/replication/votes/founding.ts";
import {
  reportMajority,
  tallyVoters,
} from "../../../../../../kernel/server/replication/votes/majority-health.ts";
import { pingFellowVoters, reviewEpoch } from "../../../../../../kernel/server/replication/votes/review.ts";
import { isBystander } from "../../../../../../kernel/server/replication/votes/voter.ts";
import { notePeerRestart } from "../../../../../../kernel/server/replication/votes/votes.ts";
import { addressOf, machineOf } from "../../../node-rig.ts";
import {
  epochOf,
  holding,
  idOf,
  loadVoter,
  range,
  recordOf,
  removed,
  seatOf,
  startCluster,
  successorOf,
} from "./votes-rig.ts";

/** Returns those of the times at which `review` requests a poll. */
function pollTimes({ node, directory, setTime }, times, review = reviewEpoch) {
  return times.filter((at) => {
    setTime(at);
    directory.pollAt = null;
    review(node, directory);
    return directory.pollAt !== null;
  });
}
const down = (...servers) => ({ reply: (to) => servers.includes(to) && "io" });
const UNSEATED = { peers: 3, epoch: epochOf([1, 2, 3]) };
const SPARES = { peers: 4, ...down(3, 4), seen: [3, 4] };
const MANUAL = { epoch: epochOf([0, 1, 2], { isManual: true }) };

test.each([
  ["all voters responded recently", {}, 9_999, false],
  ["a voter is silent", {}, 10_000, true],
  ["a voter missed the last poll", down(2), 0, true],
  ["a voter is too old to vote", { dials: { 2: "unsupported" } }, 0, false],
  ["a poll is running", { reply: () => "pending" }, 0, false],
  ["two spares gossip", SPARES, 0, true],
  ["one spare gossips", { ...SPARES, seen: [3] }, 0, false],
  ["the spares are older releases", { ...SPARES, features: ["votes"] }, 0, false],
  ["a manual list has spares", { ...SPARES, ...MANUAL }, 0, false],
  ["we have been delisted", { stored: { wasSelfListed: true } }, 0, true],
  ["we have been delisted from a manual list", { stored: { wasSelfListed: true }, ...MANUAL }, 0, false],
  ["we have no seat", UNSEATED, 59_999, false],
  ["we have no seat, and the voters never gossip", UNSEATED, 60_000, true],
  ["we have no seat, and most voters have gossiped", { ...UNSEATED, seen: [1, 2] }, 60_000, false],
  ["we have no seat and no majority", { ...UNSEATED, ...down(1, 2) }, 0, true],
])(
  "a server polls only if the list may need a change: %s",
  (_, { seen = [], features, ...options }, at, polls) => {
    const cluster = startCluster(options);
    cluster.gossip(seen, features);
    expect(pollTimes(cluster, [at])).toEqual(polls ? [at] : []);
  },
);

test("the pause between the polls of an unsettled list grows from 2 s to 10 s", () => {
  const times = [1_000, 2_999, 3_000, 5_499, 5_500, 90_000, 99_999, 100_000];
  expect(pollTimes(startCluster(down(2)), times)).toEqual([1_000, 3_000, 5_500, 90_000, 100_000]);
});

test("an obsolete record causes one poll per minute", () => {
  const cluster = startCluster({ ...UNSEATED, ...down(3), found: removed(5), records: [recordOf()] });
  cluster.gossip([1, 2]);
  expect(pollTimes(cluster, [1_000, 59_000, 61_000])).toEqual([1_000, 61_000]);
});

test("reports a pinned list that has not taken effect after a minute", () => {
  const cluster = startCluster({ settings: { voters: ["n0", "n1"] } });
  pollTimes(cluster, [1_000, 51_000]);
  expect(cluster.problem("voters of site")).toBeNull();
  pollTimes(cluster, [61_000]);
  expect(cluster.problem("voters of site")).toContain("still n0, n1, n2, but server.yaml pins n0, n1:");
});

test("reports a listed address for as long as another cluster responds there", () => {
  const cluster = startCluster({ peers: 3, reply: (to) => to === 3 && { otherCluster: idOf("d") } });
  cluster.wait(2_000, 1_000);
  expect(cluster.problem("voters of site")).toContain(
    `another cluster has the listed address ${addressOf(3)}:`,
  );
  cluster.reply = () => ({});
  cluster.wait(7_000, 1_000);
  expect(cluster.problem("voters of site")).toBeNull();
});

test.each([
  [
    "one of three",
    down(2),
    /^one more failure .*\(2 of 3 voters available; missing: n2\).* replace them in peers.txt$/,
  ],
  ["one of a manual list", { ...down(2), ...MANUAL }, /run `ciruela voters replace`$/],
  [
    "two of three",
    { ...UNSEATED, ...down(1, 2) },
    /are blocked .*\(1 of 3 voters available; missing: n1, n2\)/,
  ],
  ["one of five", { peers: 4, epoch: epochOf(range(5)), ...down(2) }, /^null$/],
  ["none of two", { peers: 1, epoch: epochOf([0, 1]) }, /^null$/],
  ["one of an unused pair", { peers: 1, epoch: epochOf([0, 1], { cluster: null }), ...down(1) }, /^null$/],
  ["one of three, while we have no seat", { ...UNSEATED, ...down(2) }, /^null$/],
])("reports after a minute that no majority is left to spare: %s missing", (_, options, text) => {
  const cluster = startCluster(options);
  pollTimes(cluster, [1_000, 60_999], reportMajority);
  expect(cluster.problem("voter majority of site")).toBeNull();
  pollTimes(cluster, [61_000], reportMajority);
  expect(String(cluster.problem("voter majority of site"))).toMatch(text);
});

test.each([
  [12, [0, 1], 6_999, []],
  [12, [0, 1], 7_000, [1]],
  [12, [0, 1], 10_000, []],
  [12, [1, 2], 7_000, []],
  [2, [0, 1], 7_000, []],
])(
  "a voter among many pings its fellows just before they count as silent: %i peers, seats %j, at %i ms",
  (peers, seats, at, pinged) => {
    const { node, gossip, setTime } = loadVoter({ peers, epoch: epochOf(seats) });
    gossip(range(peers, 1));
    setTime(at);
    const effects = [];
    pingFellowVoters({ ...node, effects });
    expect(effects.map(({ to }) => to)).toEqual(pinged.map(addressOf));
  },
);

test.each([
  [10, [2], [1], true],
  [9, [2], [1], false],
  [10, [0], [1], false],
  [10, [2], [0], false],
  [10, [2], [1, 20], false],
])(
  "only an uninvolved server of a large cluster skips polls: %i peers, seats %j then %j",
  (peers, before, seats, expected) => {
    const { node, directory, gossip } = loadVoter({ peers });
    gossip(range(peers, 1));
    expect(isBystander(node, directory, successorOf(before, seats))).toBe(expected);
  },
);

test.each([
  [{}, 1, 1_000],
  [{}, 3, null],
  [UNSEATED, 1, null],
])("only a fellow voter's restart causes a poll (case %#)", (options, peer, at) => {
  const { node, directory } = startCluster(options);
  notePeerRestart(node, seatOf(peer));
  expect(directory.pollAt).toBe(at);
});

test.each([
  ["it has the smallest ID", {}, [0, 2_100, 6_300]],
  ["both peers have smaller IDs", { config: { machine: machineOf(3) } }, [6_299]],
  ["an epoch exists", { epoch: epochOf() }, []],
  ["there are two servers", { peers: 1, seen: [1] }, []],
  ["a peer was never seen", { peers: 3 }, []],
  ["a name is unresolved", { auth: { isPeerListResolved: false } }, []],
  ...["votes", "membership"].flatMap((name) => [
    [`the peers support only ${name}`, { features: [name] }, []],
    [`it supports only ${name}`, { config: { features: [name] } }, []],
  ]),
])(
  "a server tries to found the list in its turn, with a backoff, while all peers gossip: %s",
  (_, given, times) => {
    const { seen = [1, 2], features, config, auth, ...options } = given;
    const voter = loadVoter({ epoch: null, ...options });
    voter.gossip(seen, features);
    Object.assign(voter.node.config, config);
    Object.assign(voter.node.auth, auth);
    expect(
      pollTimes(voter, [0, 2_099, 2_100, 6_299, 6_300, 20_000], (node) => foundWhenDue(node, "site")),
    ).toEqual(times);
    expect(voter.node.votes.foundings.size).toBe(0);
  },
);

test.each([
  ["agree", {}, 3],
  ["include an older release", { member: null }, 0],
  ["do not serve the directory", "no_config", 0],
])("a list is founded in the background only among three current servers: the peers %s", (_, reply, size) => {
  const cluster = startCluster({ epoch: null, found: holding(1), reply: () => reply });
  cluster.gossip([1, 2]);
  cluster.wait(2_000, 1_000);
  expect([tallyVoters(cluster.node, "site").size, cluster.directory.isFounding]).toEqual([size, false]);
});
