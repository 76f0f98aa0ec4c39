/** Tests what a server accepts before its security mode is settled, and when it queries the modes of its peers. */
import { expect, test } from "vitest";
import type { SecurityMode } from "../../../../../../kernel/boundary/security-mode.ts";
import type { Address } from "../../../../../../kernel/core/model/ids.ts";
import { recordOwnPacket, setPeerList } from "../../../../../../kernel/gossip/peer-table.ts";
import {
  discoverClusterMode,
  handleModeResponse,
  mayAcceptPeerUpdates,
  mayAcceptSealed,
} from "../../../../../../kernel/server/cluster/auth/mode-discovery.ts";
import { checkPeerModes, recordPeerMode } from "../../../../../../kernel/server/cluster/auth/peer-modes.ts";
import { securityPage } from "../../../../../../kernel/server/cluster/auth/security-status.ts";
import { setPeerListResolved } from "../../../../../../kernel/server/state/cluster/auth.ts";
import { addressOf } from "../../../node-rig.ts";
import { securityOf } from "./fake-peer.ts";
import { createModuleRig, jsonOf, listedPeers, numbersTo } from "../module-rig.ts";

const PEER = addressOf(1);
const DAY_MS = 86_400_000;

function start(follows: boolean, peers = 1) {
  const rig = createModuleRig({ peers, security: securityOf("mixed") });
  if (follows) rig.node.config = { ...rig.node.config, security: { ...securityOf("mixed"), follows } };
  return rig;
}

test.each([
  [1, "mixed", null, true, []],
  [1, "closed", "mixed", false, ["trace", "settle_mode"]],
  [9, "closed", null, false, ["trace", "settle_mode"]],
  [1, null, "mixed", true, []],
  [1, null, null, false, ["http_get"]],
  [9, null, "mixed", false, []],
] as const)(
  "accepts a datagram of host %i that reports %s while n1 is known as %s: %s",
  (from, reported, known, isAccepted, kinds) => {
    const { node } = start(true);
    recordPeerMode(node, PEER, known);
    expect(mayAcceptSealed(node, addressOf(from), reported)).toBe(isAccepted);
    expect(node.effects.map(({ kind }) => kind)).toEqual(kinds);
  },
);

test("accepts updates only from the exact host of a peer in mixed mode until the mode is settled", () => {
  const { node } = start(true, 11);
  recordPeerMode(node, addressOf(11), "mixed");
  recordPeerMode(node, addressOf(2), "open");
  expect(numbersTo(12).filter((host) => mayAcceptPeerUpdates(node, `10.0.0.${host}:9` as Address))).toEqual([
    11,
  ]);
});

test.each([
  ["the only other server is mixed", [1, 2], [], true, true],
  ["the unknown server is delisted", [1, 3], [3], true, true],
  ["a server is unknown", [1, 3], [], true, false],
  ["a name is unresolved", [1], [], false, false],
  ["it lists only itself", [2], [], true, false],
])("decides whether to settle on mixed mode when %s", (_, listed, delisted, isResolved, isSettled) => {
  const { node, view } = start(true);
  setPeerList(view, listedPeers(listed, delisted));
  recordOwnPacket(view, addressOf(2), node.now.mono);
  setPeerListResolved(node.auth, isResolved, []);
  recordPeerMode(node, PEER, "mixed");
  discoverClusterMode(node);
  expect(node.effects.some(({ kind }) => kind === "settle_mode")).toBe(isSettled);
});

test("queries a peer every ten seconds, except for a minute after its plaintext", () => {
  const { node, contactsAt } = start(true);
  recordPeerMode(node, PEER, "open");
  expect(contactsAt("http_get", [59_999, 60_000, 69_999, 70_000], discoverClusterMode)).toEqual([
    [],
    [1],
    [],
    [1],
  ]);
});

test("keeps at most eight queries in flight", () => {
  const { node, contactsAt } = start(true, 9);
  expect(contactsAt("http_get", [0], discoverClusterMode)).toEqual([numbersTo(8)]);
  handleModeResponse(node, PEER, null);
  expect(contactsAt("http_get", [0], discoverClusterMode)).toEqual([[9]]);
});

test.each([
  ["mixed", 3_600_000],
  ["closed", 10_000],
  ["invalid", 10_000],
])("queries an older peer whose page shows %s mode every %i ms", (mode, ms) => {
  const { node, at, contactsAt } = start(false);
  recordPeerMode(node, PEER, null);
  expect(contactsAt("http_get", [0], checkPeerModes)).toEqual([[1]]);
  handleModeResponse(node, PEER, jsonOf({ security: { mode } }));
  recordPeerMode(at(5), PEER, null);
  expect([node.effects, securityPage(node).servers[0]?.mode]).toEqual([[], mode === "invalid" ? null : mode]);
  expect(contactsAt("http_get", [ms - 1, ms], checkPeerModes)).toEqual([[], [1]]);
});

test.each(["silence", "delisting", "removal", "downgrade"])(
  "reports a mode that has differed for a whole day, until the peer's %s",
  (cause) => {
    const { node, view, at, problems } = start(false);
    const isReported = (ms: number, mode?: SecurityMode): boolean => {
      if (mode !== undefined) recordPeerMode(at(ms), PEER, mode);
      checkPeerModes(at(ms));
      return "modes" in problems();
    };
    isReported(-2, "closed");
    isReported(-1, "mixed");
    expect([0, DAY_MS - 1, DAY_MS].map((ms) => isReported(ms, "closed"))).toEqual([false, false, true]);
    expect([isReported(DAY_MS + 3_599_999), node.effects]).toEqual([true, []]);
    if (cause === "downgrade") recordPeerMode(node, PEER, null);
    else if (cause !== "silence") setPeerList(view, cause === "removal" ? [] : listedPeers([1], [1]));
    expect(isReported(DAY_MS + 3_599_999 + Number(cause === "silence"))).toBe(false);
  },
);
