/**
 * Tests which datagrams a server accepts, depending on its security mode and on whether the sender has authenticated.
 */
import { expect, test } from "vitest";
import type { ConnId, MachineId } from "../../../../../../kernel/core/model/ids.ts";
import { SEAL_BYTES } from "../../../../../../kernel/boundary/security-mode.ts";
import { receiverIdOf } from "../../../../../../kernel/server/state/cluster/auth-envelope.ts";
import { hasEncryptionOffer } from "../../../../../../kernel/core/wire/packets/encryption-offer.ts";
import { addressOf, machineOf, EMPTY_GOSSIP, type Rig, sentPackets } from "../../../node-rig.ts";
import {
  isKnownPeer,
  K1,
  K2,
  createFakePeer,
  sealedEnvelopesTo,
  securityOf,
  startServerInMode,
} from "./fake-peer.ts";

test("a server ignores sealed datagrams from a newly started peer process until that process responds to a challenge", () => {
  const rig = startServerInMode("closed");
  const peer = createFakePeer(rig, 1);
  const [reply] = sealedEnvelopesTo(peer.send(), 1);
  expect(reply?.ask).toMatch(/^[0-9a-f]{16}$/);
  expect(reply?.packet.length).toBe(0);
  expect(isKnownPeer(rig, 1)).toBe(false);
  peer.send({ answer: reply?.ask as string });
  expect(isKnownPeer(rig, 1)).toBe(true);
});

test("does not authenticate a peer that echoes the wrong nonce", () => {
  const rig = startServerInMode("closed");
  const peer = createFakePeer(rig, 1);
  peer.send();
  peer.send({ answer: "00".repeat(8) });
  expect(isKnownPeer(rig, 1)).toBe(false);
});

test("a server challenges an authenticated peer again when its datagrams arrive from another address", () => {
  const rig = startServerInMode("closed");
  const peer = createFakePeer(rig, 1);
  peer.prove();
  const effects = peer.send({ from: 2 });
  expect(sealedEnvelopesTo(effects, 2).map(({ ask }) => ask !== null)).toEqual([true]);
  expect(rig.node.gossip.view.listed.get(addressOf(2))?.currentPeer).toBeNull();
});

test("a server accepts each sequence number of a peer's sealed datagrams only once, even when they arrive out of order", () => {
  const rig = startServerInMode("closed");
  const peer = createFakePeer(rig, 1);
  peer.prove(); // This uses sequence numbers 1 and 2.
  const { refused } = rig.node.auth;
  const isReplay = (count: number): boolean => {
    const before = refused.repeated;
    peer.send({ count });
    return refused.repeated > before;
  };
  expect([9, 5, 9, 5, 7, 2, 1].map(isReplay)).toEqual([false, false, true, true, false, true, true]);
  for (let count = 100; count < 200; count++) peer.send({ count });
  expect([50, 199, 160, 200].map(isReplay)).toEqual([true, true, true, false]);
});

test("a server rejects as a replay any datagram that a peer sent before its response to the challenge", () => {
  const rig = startServerInMode("closed");
  const peer = createFakePeer(rig, 1);
  const [reply] = sealedEnvelopesTo(peer.send({ count: 50 }), 1);
  peer.send({ count: 51, answer: reply?.ask as string, message: null });
  peer.send({ count: 49 });
  expect(rig.node.auth.refused.repeated).toBe(1);
  expect(isKnownPeer(rig, 1)).toBe(false);
});

test("a server responds to a peer's challenge even if the datagram that carries it arrives late and counts as a replay", () => {
  const rig = startServerInMode("closed");
  const peer = createFakePeer(rig, 1);
  peer.prove(); // This uses sequence numbers 1 and 2.
  const replies = sealedEnvelopesTo(peer.send({ count: 1, ask: "22".repeat(8) }), 1);
  expect(replies.map(({ ask, answer }) => [ask, answer])).toEqual([[null, "22".repeat(8)]]);
  expect(rig.node.auth.refused.repeated).toBe(1);
});

test("does not respond to its own challenge when it is reflected back", () => {
  const rig = startServerInMode("closed");
  const [reply] = sealedEnvelopesTo(createFakePeer(rig, 1).send(), 1);
  const reflected = createFakePeer(rig, 2, "own run").send({ ask: reply?.ask as string, message: null });
  expect(sealedEnvelopesTo(reflected, 2)).toEqual([]);
});

test("ignores a datagram that is addressed to another server", () => {
  const rig = startServerInMode("closed");
  const peer = createFakePeer(rig, 1);
  peer.prove();
  peer.send({ receiver: "ff".repeat(16) as MachineId });
  expect(isKnownPeer(rig, 1)).toBe(false);
  expect(rig.node.auth.refused.misdirected).toBe(1);
  peer.send({ receiver: rig.node.config.machine });
  expect(isKnownPeer(rig, 1)).toBe(true);
  const [envelope] = sealedEnvelopesTo(rig.wait(1_000), 1);
  expect(envelope?.receiver).toBe(receiverIdOf(machineOf(1)));
});

test("does not advance the replay window for datagrams addressed to another server", () => {
  const rig = startServerInMode("closed");
  const peer = createFakePeer(rig, 1);
  peer.prove();
  for (let count = 100; count < 200; count++) peer.send({ count, receiver: "ff".repeat(16) as MachineId });
  peer.send({ count: 50 });
  expect(isKnownPeer(rig, 1)).toBe(true);
});

test("challenges an address at most once a second, and reuses the same nonce", () => {
  const rig = startServerInMode("closed");
  const peer = createFakePeer(rig, 1);
  const challenges = () => sealedEnvelopesTo(peer.send(), 1).map(({ ask }) => ask);
  const [first] = challenges();
  expect(challenges()).toEqual([]);
  rig.wait(1_000);
  expect(challenges()).toEqual([first]);
});

test("a server sends a limited number of challenge replies to unlisted addresses in each gossip round", () => {
  const rig = startServerInMode("closed");
  const countReplies = (): number => {
    let sent = 0;
    for (let peer = 10; peer < 210; peer++)
      sent += sealedEnvelopesTo(createFakePeer(rig, peer).send({ ask: "11".repeat(8) }), peer).length;
    return sent;
  };
  const first = countReplies();
  expect(first).toBeGreaterThan(0);
  expect(first).toBeLessThanOrEqual(64);
  expect(countReplies()).toBe(0);
  rig.wait(1_000);
  expect(countReplies()).toBeGreaterThan(0);
});

test("neither accepts nor sends plaintext in closed mode", () => {
  const rig = startServerInMode("closed");
  rig.gossip(1, EMPTY_GOSSIP);
  expect(isKnownPeer(rig, 1)).toBe(false);
  for (let second = 0; second < 20; second++) rig.wait(1_000);
  const sent = rig.all.filter(
    ({ kind }) => kind === "send_datagram" || kind === "http_get" || kind === "dial",
  );
  expect(sent.length).toBeGreaterThan(10);
  for (const effect of sent)
    expect(effect).toMatchObject(effect.kind === "send_datagram" ? { sealed: true } : { tls: true });
});

test("uses plaintext with a peer in mixed mode until it authenticates, and only sealed datagrams afterwards", () => {
  const rig = startServerInMode("mixed");
  const sentTo = (peer: number) =>
    rig
      .wait(1_000)
      .flatMap((each) => (each.kind === "send_datagram" && each.to === addressOf(peer) ? [each] : []));
  rig.gossip(1, EMPTY_GOSSIP);
  expect(isKnownPeer(rig, 1)).toBe(true);
  const before = sentTo(1);
  expect(before.length).toBeGreaterThan(0);
  for (const { sealed, bytes } of before)
    expect([sealed, hasEncryptionOffer(bytes)]).toEqual([undefined, true]);
  expect(sentPackets(before).length).toBe(before.length);
  createFakePeer(rig, 1).prove();
  const after = sentTo(1);
  expect(after.length).toBeGreaterThan(0);
  for (const { sealed } of after) expect(sealed).toBe(true);
  const { refused } = rig.node.auth;
  rig.gossip(1, EMPTY_GOSSIP);
  expect(refused.plain).toBe(1);
  rig.gossip(2, EMPTY_GOSSIP);
  expect(isKnownPeer(rig, 2)).toBe(true);
});

test("a mixed-mode server sends a sealed challenge only to a peer whose plaintext packet offers encryption", () => {
  const rig = startServerInMode("mixed");
  expect(sealedEnvelopesTo(rig.gossip(1, EMPTY_GOSSIP), 1)).toEqual([]);
  const offer = rig.all.find((each) => each.kind === "send_datagram" && hasEncryptionOffer(each.bytes));
  if (offer?.kind !== "send_datagram") throw new Error("no offer was sent");
  const bytes = offer.bytes;
  const replies = rig.feed({ kind: "datagram", from: addressOf(2), bytes });
  expect(sealedEnvelopesTo(replies, 2).map(({ ask, answer }) => [ask !== null, answer])).toEqual([
    [true, null],
  ]);
  expect(sealedEnvelopesTo(rig.feed({ kind: "datagram", from: addressOf(2), bytes }), 2)).toEqual([]);
});

test("a mixed-mode server uses TLS only with peers that have authenticated", () => {
  const rig = startServerInMode("mixed");
  createFakePeer(rig, 1).prove();
  rig.gossip(2, EMPTY_GOSSIP);
  for (let second = 0; second < 20; second++) rig.wait(1_000);
  const challenges = new Map(
    rig.all.flatMap((each) => (each.kind === "http_get" ? [[each.address, each.tls]] : [])),
  );
  expect(challenges).toEqual(
    new Map([
      [addressOf(1), true],
      [addressOf(2), undefined],
    ]),
  );
});

test("sealed gossip packets stay within 1,400 bytes, however many directories are configured", () => {
  const keys = Array.from({ length: 60 }, (_, at) => `directory-${at}`.padEnd(60, "x"));
  const sizes = (rig: Rig): readonly number[] =>
    rig.all.flatMap((each) =>
      each.kind === "send_datagram" ? [each.bytes.length + (each.sealed === true ? SEAL_BYTES : 0)] : [],
    );
  for (const mode of ["mixed", "closed"] as const) {
    const rig = startServerInMode(mode, { keys, security: securityOf(mode, K1, K2) });
    createFakePeer(rig, 1).prove();
    for (let second = 0; second < 5; second++) rig.wait(1_000);
    expect(Math.max(...sizes(rig))).toBeLessThanOrEqual(1_400);
  }
});

test("seals nothing in open mode, and ignores sealed datagrams", () => {
  const rig = startServerInMode("open", { security: { mode: "open", keys: [] } });
  createFakePeer(rig, 1).send();
  expect(isKnownPeer(rig, 1)).toBe(false);
  rig.gossip(2, EMPTY_GOSSIP);
  rig.feed({ kind: "conn_closed", conn: 1 as ConnId, why: "closed" });
  rig.wait(1_000);
  for (const each of rig.all) expect("sealed" in each || "tls" in each).toBe(false);
  expect(rig.node.gossip.view.peers.has(machineOf(2))).toBe(true);
});
