/** Tests the intervals and limits of the failure detector's probes and of version probes. */
import { problemSaying } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import { recordOwnPacket } from "../../../../../../kernel/gossip/peer-table.ts";
import {
  detectSilentPeers,
  handleSilenceProbe,
  handleTcpFailure,
  recordTcpResponse,
  updatePeerListProblems,
} from "../../../../../../kernel/server/cluster/membership/failure-detector.ts";
import {
  allPeersSupportNonUtf8,
  forgetUnlistedPeerVersions,
  handleVersionProbe,
  invalidatePeerVersions,
  nonUtf8NameProblem,
  probePeerVersions,
} from "../../../../../../kernel/server/cluster/membership/version-detection.ts";
import { addressOf, pathOf } from "../../../node-rig.ts";
import { createModuleRig, jsonOf, listedPeers, numbersTo } from "../module-rig.ts";

const [PEER, PAGE] = [addressOf(1), jsonOf({ run: "a" })];

test.each([
  ["was never seen", "never", null, [3, 23, 43, 63, 68, 128], 64, "not seen since this server started"],
  ["is down", "once", null, [65, 70, 75, 80, 140], 76, "last seen 2023-11-14T22:13:20"],
  ["responds only over TCP", "once", PAGE, [65, 70, 75, 80, 140], 76, "not over UDP"],
  ["responds only over UDP", "always", null, [5, 10, 15, 20, 80, 140], 16, "not over TCP"],
  ["failed one request", "always", PAGE, [5], null, ""],
])("probes and reports a peer that %s on schedule", (_, seen, body, probes, reportedAt, text) => {
  const { node, at, see, take, problems } = createModuleRig();
  const actual = { probes: [] as number[], reportedAt: null as number | null };
  if (seen !== "never") see(1);
  for (let second = 0; second <= 140; second++) {
    at(second * 1_000);
    see(2);
    recordTcpResponse(node, addressOf(2));
    if (seen === "always") see(1);
    if (second === 0 && seen !== "once") handleTcpFailure(node, PEER);
    detectSilentPeers(node);
    for (const peer of take("http_get")) {
      actual.probes.push(second);
      handleSilenceProbe(node, addressOf(peer), body);
    }
    if (node.problems.list.size > 0) actual.reportedAt ??= second;
  }
  expect(actual).toEqual({ probes, reportedAt });
  expect(problems()).toEqual(text === "" ? {} : { [`peer ${PEER}`]: expect.stringContaining(text) });
});

test("pings two silent peers per round, and resumes at the first that it skipped", () => {
  const { at, see, contactsAt } = createModuleRig({ peers: 6 });
  for (const peer of [2, 3, 4, 5, 6]) see(peer);
  at(1);
  see(1);
  expect(contactsAt("send_datagram", [59_999, 60_000, 60_001, 60_002], detectSilentPeers)).toEqual([
    [],
    [2, 3],
    [4, 5],
    [6, 1],
  ]);
});

test("limits the probes in flight, and sends one at a time to each peer", () => {
  const { node, contactsAt } = createModuleRig({ peers: 3, limits: { silentAsksMax: 2 } });
  expect(contactsAt("http_get", [0, 3_000], detectSilentPeers)).toEqual([[], [1, 2]]);
  handleSilenceProbe(node, addressOf(2), null);
  expect(contactsAt("http_get", [30_000], detectSilentPeers)).toEqual([[2]]);
});

test("probes two witnesses when a TCP probe fails and no peer has responded since", () => {
  const { node, see, contactsAt } = createModuleRig({ peers: 6 });
  for (const peer of numbersTo(6)) see(peer);
  handleTcpFailure(node, PEER);
  expect(contactsAt("http_get", [5_000], detectSilentPeers)).toEqual([[1]]);
  handleSilenceProbe(node, PEER, null);
  expect(contactsAt("http_get", [5_000], detectSilentPeers)[0]).toHaveLength(2);
});

test("reports unresolved names and an oversized peer list until they are corrected", () => {
  const { node, problems } = createModuleRig({ limits: { peersMax: 2 } });
  updatePeerListProblems(node, {
    kind: "peers_resolved",
    peers: listedPeers([1, 2, 3]),
    troubles: [{ name: "a", ...problemSaying("a: b") }],
  });
  expect(problems()).toEqual({
    "peer a": "a: b",
    "peer list": expect.stringContaining("3 addresses, but only 2"),
  });
  updatePeerListProblems(node, { kind: "peers_resolved", peers: listedPeers([1, 2]) });
  expect(problems()).toEqual({});
});

test("repeats a version probe only after its result, and at most once a second", () => {
  const { node, contactsAt } = createModuleRig();
  expect(contactsAt("http_get", [0], probePeerVersions)).toEqual([[1, 2]]);
  handleVersionProbe(node, PEER, null);
  expect(contactsAt("http_get", [999, 1_000], probePeerVersions)).toEqual([[], [1]]);
});

test("keeps 32 version probes in flight", () => {
  const { node, take } = createModuleRig({ peers: 40 });
  probePeerVersions(node);
  expect(take("http_get")).toHaveLength(32);
  handleVersionProbe(node, PEER, PAGE);
  expect(take("http_get")).toHaveLength(1);
  expect(nonUtf8NameProblem(node, pathOf("a"), "f").what).toContain(`${addressOf(10)} and 38 other servers`);
});

test.each([
  [1, 4_999, true],
  [1, 5_000, false],
  [9, 5_000, true],
])("after a connection of host %i, trusts n1's version at %i ms: %s", (host, ms, expected) => {
  const { node, view, at } = createModuleRig();
  recordOwnPacket(view, addressOf(2), node.now.mono);
  probePeerVersions(node);
  handleVersionProbe(node, PEER, PAGE);
  invalidatePeerVersions(at(1), addressOf(host));
  forgetUnlistedPeerVersions(node);
  expect(allPeersSupportNonUtf8(at(ms))).toBe(expected);
});
