/** Tests when a delisted server leaves the roster. Leaving too early would let a minority act as the whole cluster. */
import { expect, test } from "vitest";
import { logLine } from "../../../../../../kernel/boundary/log-events.ts";
import { FEATURES } from "../../../../../../kernel/core/features/feature.ts";
import { peersOf, recordOwnPacket } from "../../../../../../kernel/gossip/peer-table.ts";
import {
  detectDepartures,
  recordPresence,
  replacePeerList,
} from "../../../../../../kernel/server/cluster/membership/departures.ts";
import {
  isPeerListComplete,
  isWithdrawn,
  listedEntriesOf,
} from "../../../../../../kernel/server/cluster/membership/roster.ts";
import { setPeerListResolved } from "../../../../../../kernel/server/state/cluster/auth.ts";
import { addressOf } from "../../../node-rig.ts";
import { createModuleRig, listedPeers, numbersTo } from "../module-rig.ts";

/** Delists n1 at time zero. Of the others, none has responded yet. */
function start(peers: number, seenMs: number | null, isStopping = false) {
  const rig = createModuleRig({ peers });
  const receive = (ms: number, isLast = false): void => {
    rig.at(ms);
    rig.see(1);
    recordPresence(rig.node, rig.entry(1), isLast);
  };
  const delist = (...numbers: number[]): void =>
    replacePeerList(rig.node, listedPeers(numbersTo(peers), numbers));
  delist(1);
  if (seenMs !== null) receive(seenMs, isStopping);
  const rounds = (...times: number[]): number[] =>
    rig.contactsAt("send_datagram", times, detectDepartures).map(({ length }) => length);
  return {
    ...rig,
    receive,
    delist,
    rounds,
    hasLeft: (): boolean => !listedEntriesOf(rig.node).includes(rig.entry(1)),
  };
}
const FOUR_PINGS = [10_000, 11_000, 12_000, 13_000];

test.each([
  ["a majority responds", 2, 0, false, 11_001, true],
  ["the majority's packet may predate the silence", 2, 0, false, 11_000, false],
  ["only half respond", 3, 0, false, 11_001, false],
  ["it outlived its delisting", 3, 1_001, false, 0, true],
  ["its packet may predate the delisting", 3, 1_000, false, 0, false],
  ["it stopped cleanly", 3, 0, true, 0, true],
  ["it was never seen and half respond", 3, null, false, 11_001, false],
])(
  "decides whether a silent delisted server has left when %s",
  (_, peers, seenMs, isStopping, otherMs, expected) => {
    const { at, see, rounds, hasLeft } = start(peers, seenMs, isStopping);
    at(otherMs);
    see(2);
    rounds(...FOUR_PINGS);
    expect(hasLeft()).toBe(isStopping);
    rounds(14_000);
    expect(hasLeft()).toBe(expected);
  },
);

test("pings four times, a second apart, after two seconds of silence", () => {
  const { see, rounds } = start(1, 0);
  see(1).features = FEATURES;
  expect(rounds(1_999, 2_000, 2_999, 3_000, 4_000, 5_000, 6_000)).toEqual([0, 1, 0, 1, 1, 1, 0]);
});

test("pings at most 32 servers per round, and never itself", () => {
  const { node, view, delist, rounds } = start(35, null);
  recordOwnPacket(view, addressOf(2), node.now.mono);
  delist(...numbersTo(35));
  expect(rounds(0, 1)).toEqual([32, 2]);
});

test.each(["packet", "relisting"])("logs a departure once, and reverses it on a %s", (cause) => {
  const { node, view, at, rounds, receive, delist, hasLeft } = start(1, 2_000);
  rounds(...FOUR_PINGS);
  for (const ms of [14_000, 15_000]) detectDepartures(at(ms));
  delist(1);
  expect([node.effects, peersOf(view), hasLeft()]).toEqual([
    [logLine("peer_left", { address: addressOf(1) })],
    [],
    true,
  ]);
  if (cause === "packet") receive(16_000);
  else delist();
  expect(hasLeft()).toBe(false);
});

test.each([
  ["a running server", 2_000, false, [], false],
  ["a server that was not seen meanwhile", 0, false, [], true],
  ["a stopped server", 2_000, true, [], true],
  ["an unresponsive server", 2_000, false, FOUR_PINGS, true],
])(
  "distrusts delistings for three minutes only if DNS rotates: it returns %s",
  (_, seenMs, isStopping, pings, isTrusted) => {
    const { at, entry, rounds, delist } = start(2, seenMs, isStopping);
    rounds(...pings);
    at(20_000);
    delist(2);
    expect([199_999, 200_000].map((ms) => isWithdrawn(at(ms), entry(2)))).toEqual([isTrusted, true]);
  },
);

test.each([3, 4])(
  "distrusts delistings for a minute if a server recovers after all pings (%i sent)",
  (pings) => {
    const { at, entry, rounds, receive } = start(2, 0);
    rounds(...FOUR_PINGS.slice(0, pings));
    receive(20_000);
    expect([79_999, 80_000].map((ms) => isWithdrawn(at(ms), entry(1)))).toEqual([pings < 4, true]);
  },
);

test.each([
  [[], true, true],
  [[1], true, false],
  [[1, 2], true, true],
  [[2], false, false],
])("with n1 delisted, the list %j (resolved: %s) is complete: %s", (listed, isResolved, expected) => {
  const { node } = createModuleRig();
  replacePeerList(node, listedPeers(listed, [1]));
  setPeerListResolved(node.auth, isResolved, []);
  expect(isPeerListComplete(node)).toBe(expected);
});
