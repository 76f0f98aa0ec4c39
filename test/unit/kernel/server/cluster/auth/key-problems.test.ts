/** Tests when problems about a peer's cluster key begin and end, and how long challenges last. */
import { expect, test } from "vitest";
import { OPEN_SECURITY, type SecurityMode } from "../../../../../../kernel/boundary/security-mode.ts";
import { encodePacket } from "../../../../../../kernel/core/wire/packets/packet-codec.ts";
import { setPeerList } from "../../../../../../kernel/gossip/peer-table.ts";
import { hasAuthenticated } from "../../../../../../kernel/server/cluster/auth/authenticated-peers.ts";
import { formatServerList } from "../../../../../../kernel/server/cluster/membership/format-server-list.ts";
import { authenticateDatagram } from "../../../../../../kernel/server/cluster/auth/incoming-datagrams.ts";
import {
  checkPeerKeys,
  forgetAuthenticatedPeers,
  handleUndecryptableDatagram,
  hasRevertedToPlaintext,
  recordAuthenticatedDatagram,
  recordRejectedDatagram,
} from "../../../../../../kernel/server/cluster/auth/key-problems.ts";
import { protectOutgoingEffects } from "../../../../../../kernel/server/cluster/auth/outgoing-traffic.ts";
import { applySecurityChange } from "../../../../../../kernel/server/cluster/auth/reload.ts";
import { openReplayWindow } from "../../../../../../kernel/server/cluster/auth/replay-window.ts";
import { securityPage } from "../../../../../../kernel/server/cluster/auth/security-status.ts";
import { encodeEnvelope, shortKeyId } from "../../../../../../kernel/server/state/cluster/auth-envelope.ts";
import { EMPTY_GOSSIP, SELF, addressOf } from "../../../node-rig.ts";
import { K1, sealedEnvelopesTo, securityOf } from "./fake-peer.ts";
import { createModuleRig, listedPeers, numbersTo } from "../module-rig.ts";

const [PEER, SEAL] = [addressOf(1), { key: K1, run: "a", count: 1 }];
const start = (mode: SecurityMode) => createModuleRig({ security: securityOf(mode) });

test.each([
  [null, 4_999, 0],
  [null, 5_000, 1],
  [null, 60_999, 1],
  [null, 61_000, 0],
  [0, 59_999, 0],
  [0, 60_000, 1],
])(
  "a peer that authenticated at %s and was then rejected for a second has, at %i ms, %i problems",
  (seenMs, ms, count) => {
    const { at, problems } = start("closed");
    if (seenMs !== null) recordAuthenticatedDatagram(at(seenMs), PEER, SEAL, "");
    for (const each of [0, 1_000]) recordRejectedDatagram(at(each), PEER, "plain");
    checkPeerKeys(at(ms));
    expect(Object.values(problems())).toEqual(Array(count).fill(expect.stringMatching(/--mode open$/)));
  },
);

test.each([
  [true, "plain", 5_000, true],
  [true, "plain", 4_999, false],
  [true, "unopened", 5_000, false],
  [false, "plain", 5_000, false],
] as const)("detects a downgrade (authenticated: %s, %s for %i ms): %s", (isKnown, why, ms, expected) => {
  const { node, at } = start("mixed");
  if (isKnown) recordAuthenticatedDatagram(node, PEER, SEAL, "");
  recordRejectedDatagram(node, PEER, why);
  expect(hasRevertedToPlaintext(at(ms), PEER)).toBe(expected);
});

test.each(["removal", "reload", "open mode"])(
  "forgets a peer's authentication and key problem on %s",
  (cause) => {
    const { node, view, at, problems } = start("mixed");
    recordAuthenticatedDatagram(at(-60_000), PEER, SEAL, "");
    handleUndecryptableDatagram(at(0), PEER);
    checkPeerKeys(at(5_000));
    expect([Object.keys(problems()), securityPage(node).datagrams_refused["unopened"]]).toEqual([
      [`key of ${PEER}`],
      1,
    ]);
    if (cause === "removal") setPeerList(view, []);
    else if (cause === "reload") forgetAuthenticatedPeers(node);
    else applySecurityChange({ ...node }, OPEN_SECURITY);
    checkPeerKeys(node);
    setPeerList(view, listedPeers([1]));
    checkPeerKeys(node);
    expect([problems(), hasAuthenticated(node, PEER)]).toEqual([{}, false]);
  },
);

test("repeats a challenge once a second, and replaces its nonce after a minute", () => {
  const { node, at } = start("closed");
  const bytes = encodeEnvelope({ accepts: shortKeyId(K1) });
  const [first, ...later] = [0, 999, 1_000, 1_999, 59_999, 60_000].map((ms) => {
    checkPeerKeys(at(ms));
    authenticateDatagram(node, { kind: "datagram", from: PEER, bytes, seal: SEAL });
    return sealedEnvelopesTo(node.effects.splice(0), 1)[0]?.ask;
  });
  expect(later.map((nonce) => nonce && nonce === first)).toEqual([undefined, true, undefined, true, false]);
});

test.each([
  ["mixed", 9, 1],
  ["mixed", 2, 0],
] as const)(
  "in %s mode with a key holder at address %i, seals %i copies for a silent peer",
  (mode, sender, copies) => {
    const { node, see } = start(mode);
    see(2);
    openReplayWindow(node.auth, addressOf(sender), SEAL);
    checkPeerKeys(node);
    const bytes = encodePacket({ machine: SELF, yourConfig: null, message: EMPTY_GOSSIP });
    for (const peer of [1, 2]) node.effects.push({ kind: "send_datagram", to: addressOf(peer), bytes });
    protectOutgoingEffects(node);
    expect([node.effects.length, sealedEnvelopesTo(node.effects, 1).length]).toEqual([2 + copies, copies]);
  },
);

test.each([
  [4, "n1, n2, n3, n4"],
  [5, "n1, n2, n3, n4 and 1 more"],
])("names %i servers as %s", (count, text) => {
  expect(formatServerList(listedPeers(numbersTo(count).toReversed()))).toBe(text);
});
