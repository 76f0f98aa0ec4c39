/**
 * Tests the `security` field of the status page, and the key problems that tell an operator which server to fix and
 * how.
 */
import { problemMessages } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import type { UnixMs } from "../../../../../../kernel/core/model/ids.ts";
import type { KeyId } from "../../../../../../kernel/boundary/security-mode.ts";
import { statusPage } from "../../../../../../kernel/server/monitoring/status/status.ts";
import { addressOf, EMPTY_GOSSIP, type Rig, START_WALL_MS } from "../../../node-rig.ts";
import { K1, K2, createFakePeer, keyProblemOf, securityOf, startServerInMode } from "./fake-peer.ts";

const DAY_MS = 86_400_000;

type SecurityStatus = {
  readonly mode: string;
  readonly servers: readonly object[];
  readonly next_step: string | null;
};
const securityStatusOf = (rig: Rig): SecurityStatus =>
  (statusPage(rig.node, "/status/") as unknown as { readonly security: SecurityStatus }).security;
const nextStep = (rig: Rig): string | null => securityStatusOf(rig).next_step;
const advance = (rig: Rig, seconds: number, each: () => void = () => {}): void => {
  for (let second = 0; second < seconds; second++) {
    each();
    rig.wait(1_000);
  }
};

test("the security status lists each peer with its authentication state, its current cluster key and the keys that it accepts", () => {
  const rig = startServerInMode("mixed");
  createFakePeer(rig, 2).prove([K1, K2]);
  expect(securityStatusOf(rig)).toEqual({
    mode: "mixed",
    keys: [K1],
    servers: [
      { addr: addressOf(1), name: "n1", mode: null, proved: false, uses: null, accepts: [] },
      {
        addr: addressOf(2),
        name: "n2",
        mode: "mixed",
        proved: true,
        uses: K1,
        accepts: [K1, `${K2.slice(0, 12)}...`],
      },
    ],
    next_step: "wait until these servers have authenticated with a cluster key: n1",
    datagrams_refused: { plain: 0, unproved: 1, repeated: 0, misdirected: 0, unopened: 0 },
  });
});

test("the security status suggests closed mode once every peer has authenticated, and then names the peers still in mixed mode", () => {
  const rig = startServerInMode("mixed");
  const peers = [createFakePeer(rig, 1), createFakePeer(rig, 2)] as const;
  for (const peer of peers) peer.prove();
  expect(nextStep(rig)).toBe("every listed server uses TLS: set mode: closed");
  rig.feed({ kind: "security_changed", security: securityOf("closed") });
  peers[0].send();
  expect(nextStep(rig)).toBe("these servers still accept unencrypted traffic: n2; set mode: closed on them");
  peers[1].send();
  expect(nextStep(rig)).toBeNull();
});

test("the security status names the servers that each step of a cluster key rotation is waiting for", () => {
  const rig = startServerInMode("closed");
  const peers = [createFakePeer(rig, 1), createFakePeer(rig, 2)] as const;
  for (const peer of peers) peer.prove();
  const change = (...keys: readonly KeyId[]) =>
    rig.feed({ kind: "security_changed", security: securityOf("closed", ...keys) });
  change(K1, K2);
  peers[0].send({ keys: [K1, K2] });
  expect(nextStep(rig)).toBe("add the second key to cluster.key on these servers: n2");
  peers[1].send({ keys: [K1, K2] });
  expect(nextStep(rig)).toMatch(/^all servers have both keys/);
  change(K2, K1);
  peers[0].send({ keys: [K2, K1] });
  expect(nextStep(rig)).toBe("put the same key first in cluster.key on these servers: n2");
  peers[1].send({ keys: [K2, K1] });
  expect(nextStep(rig)).toMatch(/^all servers have both keys/);
  change(K2);
  peers[0].send({ keys: [K2] });
  expect(nextStep(rig)).toBe(
    "these servers accept additional keys: n2; give all servers the same cluster.key",
  );
  peers[1].send({ keys: [K2] });
  expect(nextStep(rig)).toBeNull();
});

test("the security status advises adding the new cluster key on a server that missed the first step of a key rotation", () => {
  const rig = startServerInMode("closed");
  const peers = [createFakePeer(rig, 1), createFakePeer(rig, 2)] as const;
  for (const peer of peers) peer.prove();
  rig.feed({ kind: "security_changed", security: securityOf("closed", K2, K1) });
  peers[0].send({ keys: [K2, K1] });
  expect(nextStep(rig)).toBe("add the first key to cluster.key on these servers: n2");
});

test.each(["mixed", "closed"] as const)(
  "the security status of a %s server names a peer that uses an unknown cluster key",
  (mode) => {
    const rig = startServerInMode(mode);
    const peers = [createFakePeer(rig, 1), createFakePeer(rig, 2)] as const;
    for (const peer of peers) peer.prove();
    rig.feed({ kind: "datagram_unopened", from: addressOf(2) });
    expect(nextStep(rig)).toBe(
      "these servers use a cluster key that this server does not have: n2; give all servers the same cluster.key",
    );
    peers[1].send();
    expect(nextStep(rig)).toBe(mode === "mixed" ? "every listed server uses TLS: set mode: closed" : null);
  },
);

test("the security status names a server that was down during a key rotation as still using the removed cluster key", () => {
  const rig = startServerInMode("closed");
  const peers = [createFakePeer(rig, 1), createFakePeer(rig, 2)] as const;
  for (const peer of peers) peer.prove();
  rig.feed({ kind: "security_changed", security: securityOf("closed", K2) });
  peers[0].send({ keys: [K2] });
  expect(nextStep(rig)).toBe(
    "these servers were last seen with a cluster key that this server has removed: n2; give them this server's cluster.key, or remove them from peers.txt",
  );
});

test("reports a peer with an unknown key as a problem until it authenticates", () => {
  const rig = startServerInMode("closed");
  advance(rig, 7, () => rig.feed({ kind: "datagram_unopened", from: addressOf(1) }));
  expect(keyProblemOf(rig, 1)).toBe(
    "n1 (10.0.0.1:24783) uses a cluster key that this server does not have: give both servers the same cluster.key",
  );
  expect(keyProblemOf(rig, 2)).toBeNull();
  createFakePeer(rig, 1).prove();
  expect(keyProblemOf(rig, 1)).toBeNull();
});

test("reports a peer without a key as a problem in closed mode", () => {
  const rig = startServerInMode("closed");
  advance(rig, 3, () => rig.gossip(1, EMPTY_GOSSIP));
  expect(keyProblemOf(rig, 1)).toBeNull(); // The peer may have only just started.
  advance(rig, 4, () => rig.gossip(1, EMPTY_GOSSIP));
  expect(keyProblemOf(rig, 1)).toMatch(/^n1 .* sends datagrams without a cluster key, .*copy cluster\.key/);
  advance(rig, 61);
  expect(keyProblemOf(rig, 1)).toBeNull();
});

test("a server reports a peer that stops using its cluster key, but not one for which plaintext datagrams are merely forged", () => {
  const rig = startServerInMode("mixed");
  const peer = createFakePeer(rig, 1);
  peer.prove();
  advance(rig, 90, () => {
    rig.gossip(1, EMPTY_GOSSIP);
    peer.send();
  });
  expect(keyProblemOf(rig, 1)).toBeNull();
  advance(rig, 62, () => rig.gossip(1, EMPTY_GOSSIP));
  expect(keyProblemOf(rig, 1)).toMatch(/^n1 .* has stopped using the cluster key, .*copy cluster\.key/);
});

test("a server ignores an authenticated peer that reverts to plaintext until the configuration is reloaded, and its security status says so", () => {
  const rig = startServerInMode("mixed");
  const peers = [createFakePeer(rig, 1), createFakePeer(rig, 2)] as const;
  for (const peer of peers) peer.prove();
  const acceptsPlaintext = () => {
    const before = rig.node.auth.refused.plain;
    rig.gossip(1, EMPTY_GOSSIP);
    return rig.node.auth.refused.plain === before;
  };
  advance(rig, 7, () => {
    rig.gossip(1, EMPTY_GOSSIP);
    peers[1].send();
  });
  expect([acceptsPlaintext(), nextStep(rig)]).toEqual([
    false,
    expect.stringMatching(/^these servers have stopped using the cluster key and are ignored: n1; .*SIGHUP/),
  ]);
  rig.feed({ kind: "config_changed", directories: rig.node.config.directories });
  expect([acceptsPlaintext(), keyProblemOf(rig, 1)]).toEqual([true, null]);
  peers[1].send();
  expect(nextStep(rig)).toBe("wait until these servers have authenticated with a cluster key: n1");
});

test("a server without a cluster key reports a problem when a peer uses one, until the key is installed", () => {
  const rig = startServerInMode("open", { security: { mode: "open", keys: [] } });
  advance(rig, 7, () => rig.feed({ kind: "datagram_unopened", from: addressOf(1) }));
  expect(keyProblemOf(rig, 1)).toMatch(/^n1 .* but this server has none: copy cluster\.key from that server/);
  rig.feed({ kind: "security_changed", security: securityOf("mixed") });
  createFakePeer(rig, 1).prove();
  expect(keyProblemOf(rig, 1)).toBeNull();
});

test("mentions the cluster key as a possible cause of a silent peer in closed mode", () => {
  const rig = startServerInMode("closed");
  advance(rig, 120, () => {
    for (const each of rig.all.splice(0))
      if (each.kind === "http_get") rig.feed({ kind: "http_got", op: each.op, body: null });
  });
  const problems = problemMessages(rig.node).filter(([about]) => about.startsWith("peer "));
  expect(problems.length).toBe(2);
  for (const [, message] of problems) expect(message).toContain("both servers have the same cluster.key");
});

test("a closed-mode server uses TLS for the requests that check its peers' clocks", () => {
  const rig = startServerInMode("closed");
  const peers = [createFakePeer(rig, 1), createFakePeer(rig, 2)];
  for (const peer of peers) peer.prove();
  advance(rig, 30, () => {
    for (const peer of peers) peer.send();
    for (const each of rig.all.splice(0)) {
      if (each.kind !== "http_get") continue;
      expect(each.tls).toBe(true);
      const date = (START_WALL_MS + rig.now().mono + DAY_MS) as UnixMs;
      rig.feed({ kind: "http_got", op: each.op, body: new Uint8Array([0x7b, 0x7d]), date });
    }
  });
  expect(rig.node.problems.list.get("clocks of peers")?.what).toMatch(
    /2 of 2 peers show about .*correct this server's clock/,
  );
});
