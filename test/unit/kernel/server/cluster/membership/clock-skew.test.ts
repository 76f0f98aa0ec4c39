/** Tests the comparison of this server's clock with those of its peers. */
import { expect, test } from "vitest";
import type { UnixMs } from "../../../../../../kernel/core/model/ids.ts";
import { setPeerList } from "../../../../../../kernel/gossip/peer-table.ts";
import {
  checkPeerClocks,
  recordPeerClock,
} from "../../../../../../kernel/server/cluster/membership/clock-skew.ts";
import { addressOf } from "../../../node-rig.ts";
import { createModuleRig, listedPeers, numbersTo } from "../module-rig.ts";

const HOUR = 3_600_000;

function start(offsetsMs: readonly number[], peers = offsetsMs.length) {
  const rig = createModuleRig({ peers });
  for (const peer of numbersTo(peers)) rig.see(peer);
  const respond = (ms: number, nth: number): void =>
    recordPeerClock(rig.node, addressOf(nth + 1), (rig.node.now.wall + ms) as UnixMs);
  offsetsMs.forEach(respond);
  const report = (): string | undefined =>
    /but (.*) peers .*T(.*)Z/
      .exec(rig.problems()["clocks of peers"] ?? "")
      ?.slice(1)
      .join(" at ");
  return { ...rig, respond, report };
}

test.each([
  [[60_001, 60_001], "2 of 2 at 22:14:20"],
  [[-60_001, -60_001], "2 of 2 at 22:12:19"],
  [[-HOUR, -3 * HOUR, -2 * HOUR], "3 of 3 at 20:13:20"],
  [[HOUR, HOUR, 0, 0, HOUR, 0], "3 of 5 at 23:13:20"],
  [[60_000, 60_001], undefined],
  [[-60_000, -60_001], undefined],
  [[HOUR], undefined],
  [[HOUR, -HOUR], undefined],
])("reports the median skew only of a majority of two to five peers: %j", (offsets, expected) => {
  expect(start(offsets).report()).toBe(expected);
});

test.each([
  [59_999, "2 of 2 at 23:13:20"],
  [60_000, "5 of 5 at 23:14:20"],
])("after a drift of %i ms, reports %s", (ms, expected) => {
  const { respond, report } = start(Array(5).fill(HOUR));
  Array(5)
    .fill(HOUR + ms)
    .forEach(respond);
  expect(report()).toBe(expected);
});

test("ignores a response without a date or from an unknown server", () => {
  const { node, respond, report } = start([HOUR, HOUR]);
  recordPeerClock(node, addressOf(1), undefined);
  expect(report()).toBeDefined();
  respond(0, 0);
  respond(HOUR, 8);
  expect(report()).toBeUndefined();
});

test.each([
  [600_000, 2, true],
  [600_001, 2, false],
  [0, 1, false],
])("keeps its samples after %i ms with %i peers listed: %s", (ms, peers, isKept) => {
  const { view, at, report } = start([HOUR, HOUR]);
  setPeerList(view, listedPeers(numbersTo(peers)));
  checkPeerClocks(at(ms));
  expect(report() !== undefined).toBe(isKept);
});

test("probes one unsampled peer every two seconds until it has five samples", () => {
  const probes = (count: number): number[][] =>
    start(Array(count).fill(0), count + 1).contactsAt("http_get", [0, 1_999, 2_000], checkPeerClocks);
  expect(probes(4)).toEqual([[5], [], [5]]);
  expect(probes(5)).toEqual([[], [], []]);
});
