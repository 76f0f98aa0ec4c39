/**
 * Tests that connections close when their key is revoked, and that users learn nothing about directories they may not
 * access.
 */
import { expect, test } from "vitest";
import type { KeyRing } from "../../../../../../kernel/boundary/config.ts";
import type { Effect } from "../../../../../../kernel/boundary/effect.ts";
import type { Address, ConnId, VPath } from "../../../../../../kernel/core/model/ids.ts";
import { connectionTo } from "../../../../../../kernel/rpc/connections.ts";
import type { KeyId, AuthProof } from "../../../../../../kernel/boundary/security-mode.ts";
import type { PublicKey } from "../../../../../../kernel/signatures/public-key.ts";
import {
  addressOf,
  createRig,
  directoryOf,
  foundImage,
  imageOf,
  pathOf,
  type Rig,
  sentFrames,
  stateOf,
  START_WALL_MS,
} from "../../../node-rig.ts";
import { K1, K2, securityOf, startServerInMode } from "./fake-peer.ts";

const [MASTER, TEAM] = ["11".repeat(32) as PublicKey, "22".repeat(32) as PublicKey];
const server = (key: KeyId): AuthProof => ({ by: "cluster", key });
const user = (key: PublicKey): AuthProof => ({ by: "user", keys: [key] });
const closedIn = (effects: readonly Effect[]): readonly number[] =>
  effects.flatMap((each) => (each.kind === "close" ? [each.conn] : []));

function accept(rig: Rig, conn: number, proof: AuthProof): readonly Effect[] {
  const address = "10.9.9.9:40000" as Address;
  return rig.feed({ kind: "conn_open", conn: conn as ConnId, address, side: "accepted", proof });
}

/** Starts dialling a peer, and returns a function that completes the handshake. */
function dial(rig: Rig, peer: number): (proof: AuthProof) => readonly Effect[] {
  const address = addressOf(peer);
  const conn = connectionTo(rig.node.connections, address, rig.now().mono, []) as ConnId;
  return (proof) => rig.feed({ kind: "conn_open", conn, address, side: "dialled", proof });
}

test.each(["closed", "mixed"] as const)(
  "a %s server immediately closes exactly the connections that use a removed cluster key",
  (mode) => {
    const rig = startServerInMode(mode, { security: securityOf(mode, K1, K2) });
    const change = (...keys: readonly KeyId[]) =>
      closedIn(rig.feed({ kind: "security_changed", security: securityOf(mode, ...keys) }));
    dial(rig, 1)(server(K1));
    accept(rig, 2, server(K1));
    accept(rig, 4, server(K2));
    accept(rig, 6, user(MASTER));
    expect(change(K2, K1)).toEqual([]);
    expect(change(K2)).toEqual([1, 2]);
    // Handshakes that were in flight during the change are closed too.
    expect(closedIn(accept(rig, 8, server(K1)))).toEqual([8]);
    expect(closedIn(dial(rig, 2)(server(K1)))).toEqual([3]);
  },
);

test("a server rejects a request on a connection whose cluster key was removed, even before that connection has closed", () => {
  const rig = startServerInMode("closed");
  accept(rig, 2, server(K1));
  rig.feed({ kind: "security_changed", security: securityOf("closed", K2) });
  expect(sentFrames(rig.request(2, 1, { type: "GetBaseDir", path: "/site" as VPath }))).toMatchObject([
    { response: { type: "Error", text: "may_not_read" } },
  ]);
});

const ringOf = (overrides: Partial<KeyRing>): KeyRing => ({
  master: [MASTER],
  named: new Map(),
  ending: [],
  ...overrides,
});
const teamDirectories = (...keys: readonly string[]) =>
  ["other", "site"].map((key) => directoryOf(key, { uploadKeys: keys.includes(key) ? ["team"] : [] }));

/**
 * Returns a server on which the team may use both directories. Connection 2 uses the team's key, and connection 4 a
 * master key.
 */
function withTeam(ring = ringOf({ named: new Map([["team", [TEAM]]]) })): Rig {
  const rig = createRig({ keys: ["other", "site"], security: securityOf("closed") });
  rig.start([foundImage(pathOf("a"), stateOf(imageOf(1), START_WALL_MS))]);
  rig.feed({ kind: "keys_changed", keys: ring });
  rig.feed({ kind: "config_changed", directories: teamDirectories("other", "site") });
  expect([...accept(rig, 2, user(TEAM)), ...accept(rig, 4, user(MASTER))]).toEqual([]);
  return rig;
}

test("closes a user's connection when the key is removed or no directory lists it any more", () => {
  expect(closedIn(withTeam().feed({ kind: "keys_changed", keys: ringOf({}) }))).toEqual([2]);
  expect(closedIn(withTeam().feed({ kind: "config_changed", directories: teamDirectories() }))).toEqual([2]);
  expect(closedIn(withTeam().feed({ kind: "config_changed", directories: teamDirectories("site") }))).toEqual(
    [],
  );
});

test("closes a user's connection when the key expires", () => {
  const rig = withTeam(
    ringOf({ ending: [{ key: TEAM, until: START_WALL_MS + 5_000, name: "team", uploads: true }] }),
  );
  expect([closedIn(rig.wait(3_000)), closedIn(rig.wait(3_000))]).toEqual([[], [2]]);
});

test("keeps a user's connection open while its directory is being reconfigured", () => {
  const directories = teamDirectories("other", "site").map((each) => ({ ...each, numLevels: 2 }));
  expect(closedIn(withTeam().feed({ kind: "config_changed", directories }))).toEqual([]);
});

test("rejects a user's queued requests after access to their directory is revoked", () => {
  const rig = withTeam();
  const requestCount = 40;
  for (let id = 1; id <= requestCount; id++) rig.request(2, id, { type: "GetIndexAt", path: pathOf("a") });
  const pendingReads = (): number =>
    rig.pending.filter(({ request }) => request.kind === "read_index").length;
  const started = pendingReads();
  expect(started).toBeLessThan(requestCount);
  rig.feed({ kind: "config_changed", directories: teamDirectories("other") });
  for (let read = 0; read < started; read++) rig.disk("read_index", { ok: false, code: "io", detail: "" });
  expect(pendingReads()).toBe(0);
  expect(JSON.stringify(sentFrames(rig.all, 2)).match(/may_not_read/g)).toHaveLength(requestCount - started);
});

test("a user who announces an image gets no receipts for it at paths that the user may not access", () => {
  const rig = withTeam();
  rig.feed({ kind: "config_changed", directories: teamDirectories("other") });
  const image = imageOf(2);
  for (const conn of [2, 4])
    rig.frame(conn, { kind: "notification", notification: { type: "PublishImage", image } });
  rig.upload(4, 1, "b", image);
  rig.commit(image);
  expect(JSON.stringify(sentFrames(rig.all, 4))).toContain("ReceivedImage");
  expect(sentFrames(rig.all, 2)).toEqual([]);
});

test("does not request blocks from a user for a path the user may not access", () => {
  const rig = withTeam();
  rig.feed({ kind: "config_changed", directories: teamDirectories("other") });
  const image = imageOf(2);
  rig.frame(2, { kind: "notification", notification: { type: "PublishImage", image } });
  rig.upload(4, 1, "b", image);
  rig.done("put_promise");
  rig.feed({ kind: "conn_closed", conn: 4 as ConnId, why: "closed" });
  rig.prepare(image, 1, [0]);
  for (let second = 0; second < 5; second++) rig.wait(1_000);
  expect(rig.node.downloads.running.size).toBe(1);
  expect(sentFrames(rig.all, 2)).toEqual([]);
});
