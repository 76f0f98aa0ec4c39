/** In a cluster of more servers than a round goes to, most of what could be said is of use to no peer. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../kernel/config.ts";
import type { Effect } from "../../../kernel/effect.ts";
import type { Digest, VPath } from "../../../kernel/ids.ts";
import { encodePacket } from "../../../kernel/wire/packet.ts";
import {
  addressOf,
  createRig,
  machineOf,
  found,
  imageOf,
  NOTHING,
  pathOf,
  type Rig,
  sentPackets,
  stateOf,
  WALL,
} from "../rig.ts";

const { gossipFanout, gossipIntervalMs, quietAfterMs, quietFanout } = DEFAULT_LIMITS;
const MANY = 3 * gossipFanout;
const SITE = "/site" as VPath;
const X = pathOf("x");

/** A server that has an image, and has heard all of its peers. */
function among(peers: number): Rig {
  const rig = createRig({ peers });
  rig.start([found(X, stateOf(imageOf(1), WALL))]);
  for (let at = 1; at <= peers; at++) rig.gossip(at, NOTHING);
  return rig;
}

const typesIn = (effects: readonly Effect[]) => sentPackets(effects).map(({ packet }) => packet.message.type);

function quietRound(rig: Rig): readonly Effect[] {
  for (let passed = 0; passed < quietAfterMs; passed += gossipIntervalMs) rig.wait(gossipIntervalMs);
  return rig.wait(gossipIntervalMs);
}

test("a round goes to fewer peers when nothing has changed for a while, and to all of its peers again with news", () => {
  const rig = among(MANY);
  expect(typesIn(rig.wait(gossipIntervalMs))).toHaveLength(gossipFanout);
  expect(typesIn(quietRound(rig))).toHaveLength(quietFanout);
  rig.gossip(1, { ...NOTHING, watching: [X] });
  // The one that waits, and others at random, which may be the same one.
  expect(typesIn(rig.wait(gossipIntervalMs)).length).toBeGreaterThanOrEqual(gossipFanout);
});

test("a server with a client that waits goes on telling so", () => {
  const rig = among(MANY);
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(2), WALL + 1);
  rig.commit(imageOf(2));
  expect(typesIn(quietRound(rig))).toHaveLength(gossipFanout);
});

test("a few servers tell each other everything in every round, as 0.6.12 does", () => {
  const rig = among(gossipFanout);
  expect(typesIn(quietRound(rig))).toHaveLength(gossipFanout);
});

test("a stranger is greeted with the config list, and then told like others until it answers", () => {
  const rig = createRig({ peers: 1 });
  rig.start();
  const [greeting] = sentPackets(rig.wait(gossipIntervalMs));
  expect([greeting?.packet.message.type, greeting?.packet.yourConfig]).toEqual(["ConfigSync", null]);
  expect(typesIn(rig.wait(gossipIntervalMs))).toEqual(["BaseDirs"]);
  // Its answer is the second packet and the last one: it has ours already.
  const bytes = sentPackets(rig.gossip(1, { type: "ConfigSync", paths: [] }));
  expect(bytes).toEqual([]);
});

test("a stranger whose answers do not reach us is told our config list again, each in another round", () => {
  const rig = createRig({ peers: 3 });
  rig.start();
  rig.wait(gossipIntervalMs);
  const rounds = Array.from({ length: 20 }, () => sentPackets(rig.wait(gossipIntervalMs)));
  const toldIn = (type: string) =>
    rounds.map((sent) => sent.filter(({ packet }) => packet.message.type === type).map(({ to }) => to));
  const greeted = toldIn("ConfigSync");
  expect(greeted.flat().toSorted()).toEqual([1, 1, 2, 2, 3, 3].map(addressOf));
  expect(greeted.every((each) => each.length <= 1)).toBe(true);
  // Base directories take turns: a peer that missed each tenth round might never hear of some.
  expect(toldIn("BaseDirs")).toEqual(rounds.map(() => [1, 2, 3].map(addressOf)));
});

test("a peer that greets while the greeting of the server is lost has an answer at once, with which both know all", () => {
  const rig = createRig({ peers: 1 });
  rig.start();
  expect(typesIn(rig.wait(gossipIntervalMs))).toEqual(["ConfigSync"]);
  const message = { type: "ConfigSync", paths: [SITE] } as const;
  const bytes = encodePacket({ machine: machineOf(1), yourConfig: null, message });
  const [answer, ...more] = sentPackets(rig.feed({ kind: "datagram", from: addressOf(1), bytes }));
  expect([answer?.packet.message, answer?.packet.yourConfig]).toEqual([message, rig.node.directories.digest]);
  expect(more).toEqual([]);
});

test("an image that a peer lists as complete is acknowledged among many only when a client waits here, or has just left", () => {
  const complete = new Map([[X, imageOf(1)]]);
  const acknowledged = (rig: Rig): boolean =>
    typesIn(rig.gossip(1, { ...NOTHING, complete })).includes("CompleteAck");
  expect(acknowledged(among(gossipFanout))).toBe(true);
  const rig = among(MANY);
  expect(acknowledged(rig)).toBe(false);
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(2), WALL + 1);
  expect(acknowledged(rig)).toBe(true);
  rig.feed({ kind: "conn_closed", conn: 2 as never, why: "closed" });
  expect(acknowledged(rig)).toBe(true);
  for (let passed = 0; passed <= 600_000; passed += 60_000) rig.wait(60_000);
  expect(acknowledged(rig)).toBe(false);
  // A peer that says it by itself waits for the answer.
  expect(typesIn(rig.gossip(1, { type: "Complete", path: X, image: imageOf(1) }))).toContain("CompleteAck");
});

test("a message in which all is as here is no reason to look further, until something changes here", () => {
  const rig = among(MANY);
  const digest = rig.node.reconcile.digests.get(SITE)?.digest as Digest;
  const said = { ...NOTHING, baseDirs: new Map([[SITE, digest]]) };
  expect(rig.gossip(1, said)).toEqual([]);
  expect(rig.gossip(2, said)).toEqual([]);
  const other = { ...said, baseDirs: new Map([[SITE, "ab".repeat(32) as Digest]]) };
  expect(rig.gossip(2, other).map(({ kind }) => kind)).toContain("dial");
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(2), WALL + 1);
  rig.commit(imageOf(2));
  expect(rig.gossip(3, said)).not.toEqual([]);
});
