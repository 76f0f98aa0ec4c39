/** Tests which peers are probed, and how much evidence a connectivity fault needs. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../../../kernel/boundary/config.ts";
import type { Address, MonoMs } from "../../../../../../kernel/core/model/ids.ts";
import {
  connectivityFaultOf,
  handleProbeResult,
  recordPeerResponse,
  runConnectivityProbes,
  startProbingPeer,
} from "../../../../../../kernel/server/monitoring/stalls/connectivity-probes.ts";
import { addressOf } from "../../../node-rig.ts";
import { apply, serverAfter } from "../../records/records-rig.ts";

const PEER = addressOf(1);
const INTERVAL_MS = DEFAULT_LIMITS.stillMs / 10;

test("probes at most 16 peers that have gossiped, after one interval and with one probe in flight", () => {
  const node = serverAfter("start peers=18; repeat 17: gossip n%");
  for (let nth = 19; nth > 0; nth--) startProbingPeer(node, addressOf(nth));
  const probedAt = (time: number): Address[] => {
    startProbingPeer(apply(node, time), addressOf(2));
    runConnectivityProbes(node);
    return [
      ...new Set(node.effects.splice(0).flatMap((each) => (each.kind === "http_get" ? each.address : []))),
    ];
  };
  const probed = Array.from({ length: 16 }, (_, at) => addressOf(17 - at));
  expect([INTERVAL_MS - 1, INTERVAL_MS, 2 * INTERVAL_MS].map(probedAt)).toEqual([[], probed, []]);
});

test.each([
  ["none none", null],
  ["none none none", "closed"],
  ["none none silent", null],
  ["none none none short", null],
  ["none none short none", null],
  ["short short short", "narrow"],
  ["short short short none", "narrow"],
  ["short short none", null],
  ["both both both", null],
])(
  "needs three consecutive probes of a live peer to agree when the pages received are: %s",
  (results, fault) => {
    const node = serverAfter("start; gossip n1 features=all");
    startProbingPeer(node, PEER);
    runConnectivityProbes(apply(node, INTERVAL_MS));
    const entry = node.gossip.view.listed.get(PEER)!;
    for (const result of results.split(" ")) {
      handleProbeResult(
        node,
        { kind: "trial", address: PEER, page: "short" },
        result === "short" || result === "both",
      );
      handleProbeResult(node, { kind: "trial", address: PEER, page: "long" }, result === "both");
      apply(node, node.now.mono + INTERVAL_MS);
      if (result !== "silent") entry.lastSeenAt = entry.currentPeer!.lastSeenAt = node.now.mono;
      runConnectivityProbes(node);
    }
    expect(
      [-1, 0].map((ms) => connectivityFaultOf(node, PEER, (DEFAULT_LIMITS.stillMs + ms) as MonoMs)),
    ).toEqual([null, fault]);
  },
);

test.each([
  [1_500, true],
  [1_501, false],
])("stops probing after a response that needs several packets: %i bytes", (bytes, isProbed) => {
  const node = serverAfter("start; gossip n1; connect c1 from=n1");
  startProbingPeer(node, PEER);
  for (const conn of node.connections.conns.keys()) recordPeerResponse(node, conn, bytes);
  expect(node.stalls.probes.has(PEER)).toBe(isProbed);
});
