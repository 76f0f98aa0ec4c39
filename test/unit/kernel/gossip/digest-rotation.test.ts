/**
 * Tests that gossip rotates through all base directories, so that a peer that missed a change eventually sees every
 * digest.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../kernel/boundary/config.ts";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import {
  advanceRound,
  createRounds,
  type LocalGossipState,
  sendRound,
} from "../../../../kernel/gossip/rounds.ts";
import { createPeerTable, recordPeerSeen, setPeerList } from "../../../../kernel/gossip/peer-table.ts";
import { type Digest, type MonoMs, type VPath, VPATH_LENGTH_MAX } from "../../../../kernel/core/model/ids.ts";
import { keyedPrng } from "../../../../kernel/core/base/prng.ts";
import { addressOf, machineOf, SELF, sentPackets } from "../node-rig.ts";

const START = 0 as MonoMs;

/** Returns the base directories that are gossiped within the given number of rounds. */
function gossipedWithin(rounds: number, paths: readonly VPath[]): ReadonlySet<VPath> {
  const view = createPeerTable(SELF, DEFAULT_LIMITS);
  setPeerList(view, [{ address: addressOf(1), name: "n1" }]);
  const peerEntry = view.listed.get(addressOf(1));
  if (peerEntry !== undefined) recordPeerSeen(view, machineOf(1), peerEntry, START);
  const baseDirs = paths.map((path) => [path, "ab".repeat(32) as Digest] as const);
  const updates: LocalGossipState = {
    inProgress: [],
    watching: [],
    deleted: [],
    awaited: [],
    awaiting: [],
    baseDirs,
    complete: [],
    configs: new Set(),
    features: [],
    zone: null,
  };
  const state = createRounds(START);
  const prng = keyedPrng("turns", "");
  const gossiped = new Set<VPath>();
  for (let round = 0; round < rounds; round++) {
    const out: Effect[] = [];
    sendRound(view, state, updates, (round * 1_000) as MonoMs, prng, out);
    advanceRound(state, updates);
    for (const { packet } of sentPackets(out))
      if (packet.message.type === "BaseDirs")
        for (const path of packet.message.baseDirs.keys()) gossiped.add(path);
  }
  return gossiped;
}

const pathOfLength = (length: number, at: number) => `/${String(at).padStart(length, "n")}` as VPath;

test("gossips each of n base directories within n rounds, whatever the lengths of their paths", async () => {
  const lengths = fc.array(
    fc.oneof(fc.integer({ min: 5, max: 60 }), fc.integer({ min: 5, max: VPATH_LENGTH_MAX - 1 })),
    {
      minLength: 1,
      maxLength: 50,
    },
  );
  await fc.assert(
    fc.property(lengths, (all) => {
      const paths = all.map(pathOfLength);
      expect([...gossipedWithin(paths.length, paths)].toSorted()).toEqual(paths.toSorted());
    }),
  );
});

test("gossip skips a base directory whose path is too long for a packet, and still sends the digests of the others", () => {
  const long = (at: number) => `/${"é".repeat(700)}${at}` as VPath; // Each é takes two bytes.
  const paths = [long(0), long(1), pathOfLength(20, 2), long(3), pathOfLength(20, 4)];
  expect([...gossipedWithin(paths.length, paths)]).toEqual([paths[2], paths[4]]);
});

test("one gossip round carries the digests of ten base directories when their paths are short", () => {
  expect(
    gossipedWithin(
      5,
      Array.from({ length: 50 }, (_, at) => pathOfLength(15, at)),
    ).size,
  ).toBe(50);
});
