/** Tests that a mode mismatch becomes a problem after a day. */
import { expect, test } from "vitest";
import type { KeyedMode } from "../../../../../../kernel/boundary/security-mode.ts";
import {
  shortKeyIds,
  decodeEnvelope,
  encodeEnvelope,
} from "../../../../../../kernel/server/state/cluster/auth-envelope.ts";
import { addressOf, EMPTY_GOSSIP, type Rig } from "../../../node-rig.ts";
import { K1, createFakePeer, sealedEnvelopesTo, startServerInMode } from "./fake-peer.ts";

const DAY_MS = 86_400_000;

/**
 * Responds to the pending requests for a peer's mode; a null `mode` makes them fail. Returns false if none was pending.
 */
function respondWithMode(rig: Rig, peer: number, mode: KeyedMode | null): boolean {
  const { waiting } = rig.node.runtime.operations;
  const body =
    mode === null ? null : new TextEncoder().encode(JSON.stringify({ run: "other", security: { mode } }));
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
