/** Tests how a server distinguishes clones from one server that has moved or has several addresses. */
import { expect, test } from "vitest";
import { logLine } from "../../../../../../kernel/boundary/log-events.ts";
import { expirePeerState } from "../../../../../../kernel/gossip/peer-activity.ts";
import {
  countServers,
  lastSeenAtAddress,
  peersOf,
  setPeerList,
} from "../../../../../../kernel/gossip/peer-table.ts";
import {
  checkDuplicateIds,
  handleMachineMoved,
  recordIncarnation,
} from "../../../../../../kernel/server/cluster/membership/duplicate-ids.ts";
import { isOwnPeerEntry, serverAt } from "../../../../../../kernel/server/cluster/membership/roster.ts";
import {
  handleIdentityPage,
  handleOwnIdDatagram,
  requestIdentity,
} from "../../../../../../kernel/server/cluster/membership/verify-machine-id.ts";
import { SELF, addressOf, machineOf } from "../../../node-rig.ts";
import { createModuleRig, jsonOf, listedPeers } from "../module-rig.ts";

function start() {
  const rig = createModuleRig({ peers: 3 });
  /** Delivers a status page, and returns the peers whose pages are requested next. */
  const page = (ms: number, peer: number, run: string, machine = 7): number[] => {
    recordIncarnation(rig.at(ms), addressOf(peer), jsonOf({ machine_id: machineOf(machine), run }));
    return rig.take("http_get");
  };
  const report = (ms: number): string | undefined => {
    checkDuplicateIds(rig.at(ms));
    const text = rig.problems()["machine id"];
    return text?.split(" have the same")[0]?.replaceAll(/10\.0\.0\.(\d):\d+/g, "n$1");
  };
  return { ...rig, page, report };
}

test.each([
  ["nothing is known", [], 7, 0, 59_999, [1, 2]],
  ["the former address is silent", [], 7, 0, 60_000, []],
  ["both showed one process", ["a", "a"], 7, 599_000, 599_999, []],
  ["that comparison has expired", ["a", "a"], 7, 599_000, 600_000, [1, 2]],
  ["that process had another ID", ["a", "a"], 8, 0, 1, [1, 2]],
  ["only one page is known", ["a"], 7, 0, 1, [1, 2]],
  ["both are known clones", ["a", "b"], 7, 0, 1, []],
])("decides whether to compare two addresses of one ID when %s", (_, runs, machine, seenMs, ms, expected) => {
  const { at, see, entry, page, take } = start();
  for (const [nth, run] of runs.entries()) page(0, nth + 1, run, machine);
  at(seenMs);
  see(1, 7);
  handleMachineMoved(at(ms), entry(2), machineOf(7));
  expect(take("http_get")).toEqual(expected);
});

test.each([
  ["a", "n1 and n2", 2],
  ["b", undefined, 1],
  ["c", undefined, 1],
])("after processes a and b, a refetch that shows %s reports %s", (run, expected, servers) => {
  const { node, view, entry, see, page, report } = start();
  for (const peer of [1, 2]) see(peer, 7);
  requestIdentity(node, entry(1));
  page(1, 1, "a");
  expect([page(2, 3, "z", 3), page(2, 2, "b"), report(2)]).toEqual([[], [1], undefined]);
  page(3, 1, run);
  expect([report(3), countServers(view)]).toEqual([expected, servers]);
});

test("names one address per clone, rechecks it after 30 seconds, and drops the report after a minute", () => {
  const { view, at, entry, see, page, report, contactsAt } = start();
  for (const peer of [3, 2, 1]) page(0, peer, peer === 1 ? "a" : "b");
  expect([report(0), lastSeenAtAddress(view, entry(1))]).toEqual([undefined, null]);
  contactsAt("http_get", [0], () => [1, 2, 3].map((peer) => see(peer, 7)));
  const { mono } = at(5).now;
  see(3, 7);
  expect([1, 2].map((peer) => lastSeenAtAddress(view, entry(peer)))).toEqual([mono - 5, mono]);
  expect(contactsAt("http_get", [29_999, 30_000], checkDuplicateIds)).toEqual([[], [1, 2]]);
  expect([59_999, 60_000].map(report)).toEqual(["n1 and n2", undefined]);
});

test.each(["page", "packet", "removal"])(
  "identifies a clone by its machine ID again after a %s ends the conflict",
  (cause) => {
    const { node, view, entry, see, page, report } = start();
    for (const peer of [1, 2]) see(peer, 7);
    for (const peer of [1, 2]) page(0, peer, `run ${peer}`);
    expect(report(0)).toBe("n1 and n2");
    if (cause === "page") page(1, 1, "new", 8);
    else if (cause === "packet") see(1, 8);
    else setPeerList(view, listedPeers([2]));
    expect([report(1), serverAt(node, entry(2))]).toEqual([undefined, machineOf(7)]);
  },
);

test("challenges its own clone once, and mistakes neither itself nor a known peer for one", () => {
  const { node, entry, see, page, report, contactsAt } = start();
  see(3);
  page(0, 3, "other", 0);
  for (const peer of [1, 2]) page(0, peer, node.membership.incarnationId, 0);
  const body = jsonOf({ machine_id: SELF, run: "clone" });
  expect(contactsAt("send_datagram", [0, 5_000], () => recordIncarnation(node, addressOf(1), body))).toEqual([
    [1],
    [],
  ]);
  expect(report(64_999)).toBe("this server (n2) and n1");
  expect([1, 2, 3].filter((peer) => isOwnPeerEntry(node, entry(peer)))).toEqual([2]);
  page(64_999, 1, node.membership.incarnationId, 0);
  expect(report(64_999)).toBeUndefined();
});

test.each([
  [null, false],
  [0, false],
  [1, false],
  [5, true],
])("replaces n1 when its page shows machine %s: %s", (number, isReplaced) => {
  const { node, view, entry, see, contactsAt } = start();
  const { address, machine: before } = see(1);
  const request = (...times: number[]): number[][] =>
    contactsAt("http_get", times, () => requestIdentity(node, entry(1)));
  expect(request(0, 9_999, 10_000)).toEqual([[1], [], [1]]);
  handleIdentityPage(node, address, number === null ? null : jsonOf({ machine_id: machineOf(number) }));
  expect(node.effects).toEqual(
    isReplaced ? [logLine("peer_id_changed", { address, before, machine: machineOf(5) })] : [],
  );
  expect([peersOf(view).length, request(10_000)]).toEqual(isReplaced ? [0, [[1]]] : [1, [[]]]);
});

test("checks a listed sender of its own ID once a minute, and logs it once", () => {
  const { node, view, at } = start();
  const kinds = [0, 59_999, 60_000].map((ms) => {
    expirePeerState(view, at(ms).now.mono);
    for (const peer of [1, 9]) handleOwnIdDatagram(node, addressOf(peer));
    return node.effects.splice(0).map(({ kind }) => kind);
  });
  expect(kinds).toEqual([["http_get", "trace"], [], ["http_get"]]);
});
