/** Tests the shortcuts that gossip takes in an idle cluster, and that they never hide a change. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../kernel/config.ts";
import type { Effect } from "../../../kernel/effect.ts";
import type { Digest, VPath } from "../../../kernel/ids.ts";
import { hasCalls } from "../../../kernel/rpc/links.ts";
import {
  addressOf,
  createRig,
  found,
  imageOf,
  machineOf,
  NOTHING,
  pathOf,
  sentFrames,
  sentPackets,
  stateOf,
  WALL,
} from "../rig.ts";

const ROUND_MS = 1_000;
const SITE = "/site" as VPath;
const X = pathOf("x");
const OTHER = "ab".repeat(32) as Digest;
const HERE = found(X, stateOf(imageOf(1), WALL));

const packetsOf = (effects: readonly Effect[]) =>
  effects.flatMap((each) => (each.kind === "send_datagram" ? [each.bytes] : []));
const digestsIn = (effects: readonly Effect[]) =>
  sentPackets(effects).map(({ packet: { message } }) =>
    message.type === "BaseDirs" ? message.baseDirs.get(SITE) : message.type,
  );

test("reuses the encoded packet while nothing changes, and gossips a change in the next round", () => {
  const rig = createRig({ peers: 1 });
  rig.start([HERE]);
  rig.gossip(1, NOTHING);
  const [first] = packetsOf(rig.wait(ROUND_MS));
  const [second] = packetsOf(rig.wait(ROUND_MS));
  expect(second).toBe(first);
  // Change the digest without any download, as happens when a server merges new signatures.
  const known = rig.node.antiEntropy.digests.get(SITE);
  if (known === undefined) throw new Error("a directory with an image must have a digest");
  rig.node.antiEntropy.digests.set(SITE, { ...known, digest: OTHER });
  expect(digestsIn(rig.wait(ROUND_MS))).toEqual([OTHER]);
});

test("clears a peer's watched paths when it sends an empty packet", () => {
  const rig = createRig();
  rig.start([HERE]);
  rig.gossip(1, { ...NOTHING, watching: [X] });
  expect(rig.node.gossip.view.peers.get(machineOf(1))?.watching).toEqual(new Set([X]));
  rig.gossip(1, NOTHING);
  expect(rig.node.gossip.view.peers.get(machineOf(1))?.watching).toEqual(new Set());
});

test("notifies an idle peer of a complete image when another peer reports that it is waiting for it", () => {
  const rig = createRig();
  rig.start([HERE]);
  rig.gossip(1, NOTHING);
  rig.gossip(2, NOTHING);
  const digest = rig.node.antiEntropy.digests.get(SITE)?.digest;
  if (digest === undefined) throw new Error("a directory with an image must have a digest");
  rig.gossip(1, { type: "Reconcile", path: SITE, digest, watches: new Map([[X, [machineOf(2)]]]) });
  const told = sentPackets(rig.wait(ROUND_MS)).filter(
    ({ to, packet: { message } }) =>
      to === addressOf(2) && message.type === "BaseDirs" && message.complete.get(X) === imageOf(1),
  );
  expect(told).toHaveLength(1);
});

test("stops tracking a request after its response, its timeout or the end of its connection", () => {
  const asking = () => {
    const rig = createRig();
    rig.start();
    rig.gossip(1, { ...NOTHING, baseDirs: new Map([[SITE, OTHER]]) });
    const dialled = rig.all.find((each) => each.kind === "dial");
    if (dialled?.kind !== "dial") throw new Error("the server must request the listing");
    rig.feed({ kind: "conn_open", conn: dialled.conn, address: dialled.address, side: "dialled" });
    expect(hasCalls(rig.node.connections)).toBe(true);
    return { rig, conn: dialled.conn };
  };
  const closed = asking();
  closed.rig.feed({ kind: "conn_closed", conn: closed.conn, why: "closed" });
  expect(hasCalls(closed.rig.node.connections)).toBe(false);
  const answered = asking();
  const [question] = sentFrames(answered.rig.all, answered.conn);
  if (question?.kind !== "request") throw new Error("the server must request the listing");
  answered.rig.respond(answered.conn, question.id, {
    type: "GetBaseDir",
    configHash: OTHER,
    keepListHash: OTHER,
    listing: [],
  });
  expect(hasCalls(answered.rig.node.connections)).toBe(false);
  const late = asking();
  // Allow time for several retries.
  for (let time = 0; time < 5 * DEFAULT_LIMITS.requestMs; time += ROUND_MS) late.rig.wait(ROUND_MS);
  expect(late.rig.node.connections.conns.get(late.conn)?.calls.size).toBe(0);
  expect(hasCalls(late.rig.node.connections)).toBe(false);
});

test("requests blocks from an uploading client even if it never sent PublishImage", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  const image = imageOf(7);
  rig.upload(2, 1, "x", image);
  rig.done("put_promise");
  const effects = rig.prepare(image, 1, [0]);
  const asked = sentFrames(effects, 2).filter((each) => each.kind === "request");
  expect(asked.map((each) => each.request.type)).toEqual(["GetBlock"]);
});
