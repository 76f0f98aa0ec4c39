/** A new server follows closed servers, and modes that differ for a day are a problem. */
import { expect, test } from "vitest";
import type { Effect } from "../../../kernel/effect.ts";
import type { KeyedMode } from "../../../kernel/security.ts";
import { shortIds, unwrap, wrap } from "../../../kernel/trust/envelope.ts";
import { addressOf, createRig, NOTHING, type Rig } from "../rig.ts";
import { isHeard, K1, peerOf, sealedTo, securityOf, serverIn } from "./peer.ts";

const DAY_MS = 86_400_000;
const kindsOf = (effects: readonly Effect[]): readonly string[] =>
  effects.flatMap(({ kind }) => (kind === "disk" || kind === "trace" ? [] : [kind]));
const settledIn = ({ all }: Rig): readonly string[] =>
  all.flatMap((each) => (each.kind === "settle_mode" ? [each.mode] : []));

function newServer(): Rig {
  const rig = createRig({ security: { ...securityOf("mixed"), follows: true } });
  rig.start();
  return rig;
}

/** Answers the open questions for the mode of a peer; null: no answer. False when there was none. */
function answer(rig: Rig, peer: number, mode: KeyedMode | null, run = "other"): boolean {
  const { waiting } = rig.node.life.operations;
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

/** No server has answered at its start. */
function alone(): Rig {
  const rig = newServer();
  for (const peer of [1, 2]) answer(rig, peer, null);
  expect(kindsOf(rig.all)).toContain("ready");
  return rig;
}

test("a new server says nothing in plain before it has asked the others, and is closed if one of them is", () => {
  const rig = newServer();
  rig.wait(1_000);
  answer(rig, 1, "mixed");
  rig.wait(1_000);
  answer(rig, 2, "closed");
  expect([kindsOf(rig.all), settledIn(rig)]).toEqual([["http_get", "http_get", "settle_mode"], ["closed"]]);
  expect(kindsOf(rig.feed({ kind: "security_changed", security: securityOf("closed") }))).toEqual(["ready"]);
});

test("a new server waits for the names of its peer list, and three seconds at most", () => {
  const rig = newServer();
  const peers = [1, 2].map((peer) => ({ address: addressOf(peer), name: `n${peer}` }));
  rig.feed({ kind: "peers_resolved", peers, isPartial: true });
  for (const peer of [1, 2]) answer(rig, peer, "mixed");
  expect(kindsOf(rig.wait(2_000))).toEqual([]);
  expect(kindsOf(rig.wait(1_500))).toContain("ready");
  rig.wait(1_500);
  expect(settledIn(rig)).toEqual([]); // the server without an address may be closed
});

test("a new server takes no datagram of a closed server that comes later, and follows it", () => {
  const rig = alone();
  const peer = peerOf(rig, 1);
  peer.mode = "closed";
  peer.send();
  expect(settledIn(rig)).toEqual([]); // it may have been recorded
  rig.wait(1_000);
  peer.prove();
  peer.send();
  expect([isHeard(rig, 1), settledIn(rig)[0]]).toEqual([false, "closed"]);
});

test.each([
  ["closed", false, "closed"],
  ["mixed", true, undefined],
] as const)(
  "a server of an older release is asked before its datagrams count: %s",
  (mode, counts, settled) => {
    const rig = alone();
    rig.wait(1_000);
    const peer = peerOf(rig, 1);
    peer.mode = null;
    peer.prove();
    peer.send();
    expect(isHeard(rig, 1)).toBe(false);
    expect(answer(rig, 1, mode)).toBe(true);
    peer.send();
    expect([isHeard(rig, 1), settledIn(rig)[0]]).toEqual([counts, settled]);
  },
);

test("a closed server that does not list the new one is asked again", () => {
  const rig = alone();
  rig.wait(11_000);
  answer(rig, 2, "closed");
  expect(settledIn(rig)).toEqual(["closed"]);
});

test("a new server stays mixed for good when each listed server has proved that it is mixed", () => {
  const rig = alone();
  peerOf(rig, 1).prove();
  rig.gossip(2, NOTHING);
  rig.wait(11_000);
  expect([isHeard(rig, 2), answer(rig, 2, null), settledIn(rig)]).toEqual([true, false, []]);
  peerOf(rig, 2).prove();
  rig.wait(1_500);
  expect(settledIn(rig)).toEqual(["mixed"]);
});

test("the own status page of a new server decides nothing", () => {
  const rig = newServer();
  for (const peer of [1, 2]) answer(rig, peer, "mixed", rig.node.peers.run);
  rig.wait(1_500);
  expect(settledIn(rig)).toEqual([]);
});

test("a server that is mixed for good follows no closed one", () => {
  const rig = serverIn("mixed");
  const peer = peerOf(rig, 1);
  peer.mode = "closed";
  peer.prove();
  peer.send();
  expect([isHeard(rig, 1), settledIn(rig)]).toEqual([true, []]);
});

test("the mode in a sealed datagram moves none of the bytes that older releases read", () => {
  const envelope = {
    ask: "01".repeat(8),
    receiver: "02".repeat(4),
    accepts: shortIds([K1]),
    packet: Uint8Array.of(9),
  };
  const [flags = 0, ...rest] = wrap({ ...envelope, mode: "closed" });
  expect([flags & 7, ...rest]).toEqual([...wrap(envelope)]);
  expect(unwrap(wrap(envelope))?.mode).toBeNull();
  const rig = serverIn("closed");
  expect(new Set(sealedTo(rig.all, 1).map(({ mode }) => mode))).toEqual(new Set(["closed"]));
});

/** The problem after so much more time, in which the peer speaks. */
function problemAfter(rig: Rig, ms: number, speak: () => void): string | undefined {
  rig.setClock(ms);
  speak();
  rig.wait(1_500);
  return rig.node.problems.list.get("modes");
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
] as const)("modes that differ for a day are a problem of the %s server", (own, other, words) => {
  const rig = serverIn(own);
  const peer = peerOf(rig, 1);
  peer.mode = other;
  peer.prove();
  expect(problemAfter(rig, 0, () => peer.send())).toBeUndefined();
  rig.feed({ kind: "config_changed", directories: rig.node.config.directories });
  expect(problemAfter(rig, DAY_MS - 60_000, () => peer.send())).toBeUndefined();
  expect(problemAfter(rig, 60_000, () => peer.send())).toMatch(words);
  peer.mode = own;
  expect(problemAfter(rig, 0, () => peer.send())).toBeUndefined();
});

test("a server of an older release that begins to speak is asked at once, also if it was asked a moment ago", () => {
  const rig = alone();
  rig.feed({ kind: "security_changed", security: securityOf("closed") });
  const peer = peerOf(rig, 1);
  peer.mode = null;
  peer.prove();
  rig.wait(1_500);
  expect(answer(rig, 1, "mixed")).toBe(true);
});

test("the mode of an older release comes from its status page, and a server without a key differs, too", () => {
  const rig = serverIn("closed");
  const peer = peerOf(rig, 1);
  peer.mode = null;
  peer.prove();
  rig.wait(1_500);
  expect(problemAfter(rig, 0, () => answer(rig, 1, "mixed"))).toBeUndefined();
  expect(problemAfter(rig, DAY_MS, () => peer.send())).toMatch(/these servers are in mixed mode: n1/);
  rig.wait(10_000);
  expect(problemAfter(rig, 0, () => answer(rig, 1, "closed"))).toBeUndefined();

  const mixed = serverIn("mixed");
  problemAfter(mixed, 0, () => mixed.gossip(2, NOTHING));
  expect(problemAfter(mixed, DAY_MS, () => mixed.gossip(2, NOTHING))).toMatch(
    /have no cluster key: n2; give them/,
  );
});
