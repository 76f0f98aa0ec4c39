/** Tests the shortcuts that gossip takes in an idle cluster, and that they never hide a change. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../kernel/boundary/config.ts";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import type { Digest, VPath } from "../../../../kernel/core/model/ids.ts";
import { hasOutstandingRequests } from "../../../../kernel/rpc/connections.ts";
import {
  addressOf,
  createRig,
  foundImage,
  imageOf,
  machineOf,
  EMPTY_GOSSIP,
  pathOf,
  sentFrames,
  sentPackets,
  stateOf,
  START_WALL_MS,
} from "../node-rig.ts";

const ROUND_MS = 1_000;
const SITE = "/site" as VPath;
const IMAGE_PATH = pathOf("x");
const OTHER_DIGEST = "ab".repeat(32) as Digest;
const STORED_IMAGE = foundImage(IMAGE_PATH, stateOf(imageOf(1), START_WALL_MS));

const packetsOf = (effects: readonly Effect[]) =>
  effects.flatMap((each) => (each.kind === "send_datagram" ? [each.bytes] : []));
const digestsIn = (effects: readonly Effect[]) =>
  sentPackets(effects).map(({ packet: { message } }) =>
    message.type === "BaseDirs" ? message.baseDirs.get(SITE) : message.type,
  );

test("reuses the encoded packet while nothing changes, and gossips a change in the next round", () => {
  const rig = createRig({ peers: 1 });
  rig.start([STORED_IMAGE]);
  rig.gossip(1, EMPTY_GOSSIP);
  const [first] = packetsOf(rig.wait(ROUND_MS));
  const [second] = packetsOf(rig.wait(ROUND_MS));
  expect(second).toBe(first);
  // Change the digest without any download, as happens when a server merges new signatures.
  const known = rig.node.antiEntropy.digests.get(SITE);
  if (known === undefined) throw new Error("a directory with an image must have a digest");
  rig.node.antiEntropy.digests.set(SITE, { ...known, digest: OTHER_DIGEST });
  expect(digestsIn(rig.wait(ROUND_MS))).toEqual([OTHER_DIGEST]);
});

test("a server forgets which paths a peer watches when that peer sends a gossip packet that lists none", () => {
  const rig = createRig();
  rig.start([STORED_IMAGE]);
  rig.gossip(1, { ...EMPTY_GOSSIP, watching: [IMAGE_PATH] });
  expect(rig.node.gossip.view.peers.get(machineOf(1))?.watching).toEqual(new Set([IMAGE_PATH]));
  rig.gossip(1, EMPTY_GOSSIP);
  expect(rig.node.gossip.view.peers.get(machineOf(1))?.watching).toEqual(new Set());
});

test("a server tells an idle peer that it has an image when a third server reports that the peer is waiting for it", () => {
  const rig = createRig();
  rig.start([STORED_IMAGE]);
  rig.gossip(1, EMPTY_GOSSIP);
  rig.gossip(2, EMPTY_GOSSIP);
  const digest = rig.node.antiEntropy.digests.get(SITE)?.digest;
  if (digest === undefined) throw new Error("a directory with an image must have a digest");
  rig.gossip(1, { type: "Reconcile", path: SITE, digest, watches: new Map([[IMAGE_PATH, [machineOf(2)]]]) });
  const notifications = sentPackets(rig.wait(ROUND_MS)).filter(
    ({ to, packet: { message } }) =>
      to === addressOf(2) && message.type === "BaseDirs" && message.complete.get(IMAGE_PATH) === imageOf(1),
  );
  expect(notifications).toHaveLength(1);
});

test("stops tracking a request after its response, its timeout or the end of its connection", () => {
  const startListingRequest = () => {
    const rig = createRig();
    rig.start();
    rig.gossip(1, { ...EMPTY_GOSSIP, baseDirs: new Map([[SITE, OTHER_DIGEST]]) });
    const dialled = rig.all.find((each) => each.kind === "dial");
    if (dialled?.kind !== "dial") throw new Error("the server must request the listing");
    rig.feed({ kind: "conn_open", conn: dialled.conn, address: dialled.address, side: "dialled" });
    expect(hasOutstandingRequests(rig.node.connections)).toBe(true);
    return { rig, conn: dialled.conn };
  };
  const closed = startListingRequest();
  closed.rig.feed({ kind: "conn_closed", conn: closed.conn, why: "closed" });
  expect(hasOutstandingRequests(closed.rig.node.connections)).toBe(false);
  const responded = startListingRequest();
  const [request] = sentFrames(responded.rig.all, responded.conn);
  if (request?.kind !== "request") throw new Error("the server must request the listing");
  responded.rig.respond(responded.conn, request.id, {
    type: "GetBaseDir",
    configHash: OTHER_DIGEST,
    keepListHash: OTHER_DIGEST,
    listing: [],
  });
  expect(hasOutstandingRequests(responded.rig.node.connections)).toBe(false);
  const timedOut = startListingRequest();
  // Allow time for several retries.
  for (let time = 0; time < 5 * DEFAULT_LIMITS.requestMs; time += ROUND_MS) timedOut.rig.wait(ROUND_MS);
  expect(timedOut.rig.node.connections.conns.get(timedOut.conn)?.calls.size).toBe(0);
  expect(hasOutstandingRequests(timedOut.rig.node.connections)).toBe(false);
});

test("requests blocks from an uploading client even if it never sent PublishImage", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  const image = imageOf(7);
  rig.upload(2, 1, "x", image);
  rig.done("put_promise");
  const effects = rig.prepare(image, 1, [0]);
  const requests = sentFrames(effects, 2).filter((each) => each.kind === "request");
  expect(requests.map((each) => each.request.type)).toEqual(["GetBlock"]);
});
