/**
 * Tests that a new server adopts closed mode from its peers, and that a mode mismatch becomes a problem after a day.
 */
import { expect, test } from "vitest";
import type { Effect } from "../../../../../../kernel/boundary/effect.ts";
import type { KeyedMode } from "../../../../../../kernel/boundary/security-mode.ts";
import {
  shortKeyIds,
  decodeEnvelope,
  encodeEnvelope,
} from "../../../../../../kernel/server/state/cluster/auth-envelope.ts";
import { addressOf, createRig, EMPTY_GOSSIP, type Rig } from "../../../node-rig.ts";
import {
  isKnownPeer,
  K1,
  createFakePeer,
  sealedEnvelopesTo,
  securityOf,
  startServerInMode,
} from "./fake-peer.ts";

const DAY_MS = 86_400_000;
const kindsOf = (effects: readonly Effect[]): readonly string[] =>
  effects.flatMap(({ kind }) => (kind === "disk" || kind === "trace" ? [] : [kind]));
const settledModes = ({ all }: Rig): readonly string[] =>
  all.flatMap((each) => (each.kind === "settle_mode" ? [each.mode] : []));

function newServer(): Rig {
  const rig = createRig({ security: { ...securityOf("mixed"), follows: true } });
  rig.start();
  return rig;
}

/**
 * Responds to the pending requests for a peer's mode; a null `mode` makes them fail. Returns false if none was pending.
 */
function respondWithMode(rig: Rig, peer: number, mode: KeyedMode | null, run = "other"): boolean {
  const { waiting } = rig.node.runtime.operations;
  const body = mode === null ? null : new TextEncoder().encode(JSON.stringify({ run, security: { mode } }));
  const open = rig.all.flatMap((each) =>
    each.kind === "http_get" && each.address === addressOf(peer) && waiting.get(each.op)?.kind === "mode"
      ? [each]
      : [],
  );
  for (const { op, tls } of open) {
    expect(tls).toBe(true);
    rig.feed({ kind: "http_got", op, body });
  }
  return open.length > 0;
}

/** Returns a new server that reached none of its peers at start-up. */
function isolatedNewServer(): Rig {
  const rig = newServer();
  for (const peer of [1, 2]) respondWithMode(rig, peer, null);
  expect(kindsOf(rig.all)).toContain("ready");
  return rig;
}

test("a new server sends no plaintext before querying its peers, and becomes closed if any of them is", () => {
  const rig = newServer();
  rig.wait(1_000);
  respondWithMode(rig, 1, "mixed");
  rig.wait(1_000);
  respondWithMode(rig, 2, "closed");
  expect([kindsOf(rig.all), settledModes(rig)]).toEqual([
    ["http_get", "http_get", "settle_mode"],
    ["closed"],
  ]);
  expect(kindsOf(rig.feed({ kind: "security_changed", security: securityOf("closed") }))).toEqual(["ready"]);
});

test("a new server waits up to three seconds for its peer names to resolve", () => {
  const rig = newServer();
  const peers = [1, 2].map((peer) => ({ address: addressOf(peer), name: `n${peer}` }));
  rig.feed({ kind: "peers_resolved", peers, isPartial: true });
  for (const peer of [1, 2]) respondWithMode(rig, peer, "mixed");
  expect(kindsOf(rig.wait(2_000))).toEqual([]);
  expect(kindsOf(rig.wait(1_500))).toContain("ready");
  rig.wait(1_500);
  expect(settledModes(rig)).toEqual([]); // The unresolved peer might be in closed mode.
});

test("a new server adopts closed mode from a peer that appears later, before accepting its gossip", () => {
  const rig = isolatedNewServer();
  const peer = createFakePeer(rig, 1);
  peer.mode = "closed";
  peer.send();
  expect(settledModes(rig)).toEqual([]); // An unauthenticated datagram could be a replay.
  rig.wait(1_000);
  peer.prove();
  peer.send();
  expect([isKnownPeer(rig, 1), settledModes(rig)[0]]).toEqual([false, "closed"]);
});

test.each([
  ["closed", false, "closed"],
  ["mixed", true, undefined],
] as const)(
  "a new server requests the security mode of a peer that runs an older release before accepting its gossip: %s",
  (mode, isAccepted, settled) => {
    const rig = isolatedNewServer();
    rig.wait(1_000);
    const peer = createFakePeer(rig, 1);
    peer.mode = null;
    peer.prove();
    peer.send();
    expect(isKnownPeer(rig, 1)).toBe(false);
    expect(respondWithMode(rig, 1, mode)).toBe(true);
    peer.send();
    expect([isKnownPeer(rig, 1), settledModes(rig)[0]]).toEqual([isAccepted, settled]);
  },
);

test("a new server keeps polling its peers, and so adopts closed mode from a peer that never contacts it", () => {
  const rig = isolatedNewServer();
  rig.wait(11_000);
  respondWithMode(rig, 2, "closed");
  expect(settledModes(rig)).toEqual(["closed"]);
});

test("a new server settles on mixed mode once every listed peer has authenticated in mixed mode", () => {
  const rig = isolatedNewServer();
  createFakePeer(rig, 1).prove();
  rig.gossip(2, EMPTY_GOSSIP);
  rig.wait(11_000);
  expect([isKnownPeer(rig, 2), respondWithMode(rig, 2, null), settledModes(rig)]).toEqual([true, false, []]);
  createFakePeer(rig, 2).prove();
  rig.wait(1_500);
  expect(settledModes(rig)).toEqual(["mixed"]);
});

test("a new server ignores its own status page when it chooses a security mode from those of the listed servers", () => {
  const rig = newServer();
  for (const peer of [1, 2]) respondWithMode(rig, peer, "mixed", rig.node.membership.incarnationId);
  rig.wait(1_500);
  expect(settledModes(rig)).toEqual([]);
});

test("a server that has settled on mixed mode does not adopt a peer's closed mode", () => {
  const rig = startServerInMode("mixed");
  const peer = createFakePeer(rig, 1);
  peer.mode = "closed";
  peer.prove();
  peer.send();
  expect([isKnownPeer(rig, 1), settledModes(rig)]).toEqual([true, []]);
});

test("adding the security mode to a datagram envelope moves none of the bytes that older releases read", () => {
  const envelope = {
    ask: "01".repeat(8),
    receiver: "02".repeat(4),
    accepts: shortKeyIds([K1]),
    packet: Uint8Array.of(9),
  };
  const [flags = 0, ...rest] = encodeEnvelope({ ...envelope, mode: "closed" });
  expect([flags & 7, ...rest]).toEqual([...encodeEnvelope(envelope)]);
  expect(decodeEnvelope(encodeEnvelope(envelope))?.mode).toBeNull();
  const rig = startServerInMode("closed");
  expect(new Set(sealedEnvelopesTo(rig.all, 1).map(({ mode }) => mode))).toEqual(new Set(["closed"]));
});

/** Moves the wall clock forward by `ms`, calls `sendFromPeer` to let the peer send, and returns the mode mismatch problem. */
function problemAfter(rig: Rig, ms: number, sendFromPeer: () => void): string | undefined {
  rig.setClock(ms);
  sendFromPeer();
  rig.wait(1_500);
  return rig.node.problems.list.get("modes")?.what;
}

test.each([
  [
    "closed",
    "mixed",
    /closed mode while these servers are in mixed mode: n1; .*set mode: closed in their server\.yaml/,
  ],
  [
    "mixed",
    "closed",
    /mixed mode while these servers are in closed mode: n1; .*set mode: closed in its server\.yaml/,
  ],
] as const)(
  "a %s server reports a problem when a peer's mode has differed for a day",
  (own, other, expectedMessage) => {
    const rig = startServerInMode(own);
    const peer = createFakePeer(rig, 1);
    peer.mode = other;
    peer.prove();
    expect(problemAfter(rig, 0, () => peer.send())).toBeUndefined();
    rig.feed({ kind: "config_changed", directories: rig.node.config.directories });
    expect(problemAfter(rig, DAY_MS - 60_000, () => peer.send())).toBeUndefined();
    expect(problemAfter(rig, 60_000, () => peer.send())).toMatch(expectedMessage);
    peer.mode = own;
    expect(problemAfter(rig, 0, () => peer.send())).toBeUndefined();
  },
);

test("a server requests the security mode of an older peer as soon as that peer authenticates, even right after a failed request", () => {
  const rig = isolatedNewServer();
  rig.feed({ kind: "security_changed", security: securityOf("closed") });
  const peer = createFakePeer(rig, 1);
  peer.mode = null;
  peer.prove();
  rig.wait(1_500);
  expect(respondWithMode(rig, 1, "mixed")).toBe(true);
});

test("a closed-mode server reports a mode mismatch for an older peer whose status page shows mixed mode or that has no cluster key", () => {
  const rig = startServerInMode("closed");
  const peer = createFakePeer(rig, 1);
  peer.mode = null;
  peer.prove();
  rig.wait(1_500);
  expect(problemAfter(rig, 0, () => respondWithMode(rig, 1, "mixed"))).toBeUndefined();
  expect(problemAfter(rig, DAY_MS, () => peer.send())).toMatch(/these servers are in mixed mode: n1/);
  rig.wait(10_000);
  expect(problemAfter(rig, 0, () => respondWithMode(rig, 1, "closed"))).toBeUndefined();

  const mixed = startServerInMode("mixed");
  problemAfter(mixed, 0, () => mixed.gossip(2, EMPTY_GOSSIP));
  expect(problemAfter(mixed, DAY_MS, () => mixed.gossip(2, EMPTY_GOSSIP))).toMatch(
    /have no cluster key: n2; give them/,
  );
});
