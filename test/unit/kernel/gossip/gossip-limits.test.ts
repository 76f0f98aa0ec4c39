/** Tests the limits and lifetimes of gossip state, and the reuse of encoded packets. */
import { expect, test } from "vitest";
import { FEATURES } from "../../../../kernel/core/features/feature.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import type { BaseDirs } from "../../../../kernel/core/wire/packets/packet-codec.ts";
import {
  confirmAlias,
  recordUnlistedNonce,
  sendChallenge,
  sendPing,
} from "../../../../kernel/gossip/address-aliases.ts";
import {
  activePeersOf,
  expirePeerState,
  hasNoGossipState,
  recordPeerCompletion,
  recordPeerDownload,
  recordPeerWatch,
} from "../../../../kernel/gossip/peer-activity.ts";
import { isPeerHost, peersOf, successorOf } from "../../../../kernel/gossip/peer-table.ts";
import { type LocalGossipState, sendRound, watchesWithin } from "../../../../kernel/gossip/rounds.ts";
import {
  advertiseDeletion,
  expireDeleted,
  forgetDeleted,
  setSealOverhead,
} from "../../../../kernel/gossip/state.ts";
import { deletedImages } from "../../../../kernel/server/cluster/membership/legacy-downloads.ts";
import { EMPTY_GOSSIP, SELF, addressOf, imageOf, machineOf, pathOf, sentPackets } from "../node-rig.ts";
import { createModuleRig, numbersTo } from "../server/cluster/module-rig.ts";

const [A, B, C] = [pathOf("a"), pathOf("b"), pathOf("c")];
const [IMAGE, OTHER] = [imageOf(1), imageOf(2)];
const PROGRESS = { image: IMAGE, mask: 0, source: false, stalled: false };
const IDLE: LocalGossipState = {
  inProgress: [],
  watching: [],
  deleted: [],
  awaited: [],
  awaiting: [],
  baseDirs: [],
  complete: [],
  configs: new Set(),
  features: [],
  zone: null,
};

function start(peers: number) {
  const rig = createModuleRig({ peers });
  const { node, view, at, see } = rig;
  for (const peer of numbersTo(peers)) see(peer);
  const round = (ms: number, local: object) => {
    sendRound(
      view,
      node.gossip.rounds,
      { ...IDLE, ...local },
      at(ms).now.mono,
      node.runtime.prng,
      node.effects,
    );
    return sentPackets(node.effects.splice(0));
  };
  return { ...rig, round };
}

test.each([
  ["log", [undefined, "11".repeat(8)]],
  ["zone", [null, "a"]],
  ["watching", [[], [A], [B], []]],
  ["deleted", [[], [[A, IMAGE]], [[A, OTHER]], [[B, OTHER]], []]],
  ["inProgress", [[], [[A, PROGRESS]], [[A, { ...PROGRESS, image: OTHER }]]]],
])("sends each change of %s to the full fan-out, and then slows down", (field, values) => {
  const { round } = start(5);
  for (const [nth, value] of values.entries()) {
    const local = { [field]: value };
    const [fresh] = start(1).round(0, local);
    expect(round(nth * 2_000, local).map(({ packet }) => packet)).toEqual(Array(4).fill(fresh?.packet));
    if (field !== "watching") expect(round(nth * 2_000 + 1_500, local)).toHaveLength(1);
  }
});

test("sends the end of a download and each list of complete images at once, but to no more peers than usual", () => {
  const { round } = start(5);
  round(0, { inProgress: [[A, PROGRESS]] });
  for (const [nth, complete] of [[], [[A, IMAGE]], [[A, OTHER]], []].entries()) {
    const [fresh] = start(1).round(0, { complete });
    expect(round((nth + 1) * 2_000, { complete }).map(({ packet }) => packet)).toEqual([fresh?.packet]);
  }
});

test("repeats an unacknowledged receipt with exponential backoff, which another image resets", () => {
  const { view, round } = start(5);
  // Without random recipients, a quiet round sends only receipts.
  Object.assign(view, { limits: { ...view.limits, quietFanout: 0 } });
  round(0, {});
  recordPeerWatch(view, machineOf(1), A);
  const roundsWithReceipt = (from: number, image: typeof IMAGE) =>
    numbersTo(25).filter((nth) => round(from + nth * 1_000, { complete: [[A, image]] }).length > 0);
  expect(roundsWithReceipt(2_000, IMAGE)).toEqual([1, 2, 4, 8, 16, 24]);
  expect(roundsWithReceipt(27_000, OTHER)).toEqual([1, 2, 4, 8, 16, 24]);
});

test.each([
  [499, false, 4],
  [500, false, 1],
  [500, true, 4],
])("after %i ms (urgent: %s), sends current progress to %i peers", (ms, isProgressUrgent, count) => {
  const { round } = start(5);
  round(0, { inProgress: [[A, PROGRESS]] });
  const inProgress = [[A, { ...PROGRESS, mask: 1 }]] as const;
  expect(round(ms, { inProgress, isProgressUrgent }).map(({ packet }) => packet.message)).toEqual(
    numbersTo(count).map(() => ({ ...EMPTY_GOSSIP, inProgress: new Map(inProgress) })),
  );
});

test.each(["complete", "deleted", "inProgress"])(
  "fills one packet with a long %s list, and sends further downloads separately",
  (field) => {
    const { node, see, round } = start(1);
    see(1).configDigest = node.directories.digest;
    setSealOverhead(node.gossip, 100);
    const list = numbersTo(30).map((nth) => [
      pathOf(String(nth).padEnd(25, "x")),
      field === "inProgress" ? PROGRESS : IMAGE,
    ]);
    const [first, ...rest] = round(0, {
      [field]: list,
      features: FEATURES,
      zone: "z".repeat(60),
      log: "11".repeat(8),
    });
    expect(first?.bytes).toBeGreaterThan(1_150);
    expect(first?.bytes).toBeLessThanOrEqual(1_300);
    expect((first!.packet.message as BaseDirs).inProgress.size + rest.length).toBe(
      field === "inProgress" ? 30 : 0,
    );
  },
);

test("lists the watchers of a base directory's own children, in at most half a packet", () => {
  const { view } = start(1);
  const watches = (own: readonly string[]) => [...watchesWithin(view, "/site" as VPath, own as VPath[])];
  for (const path of [A, B]) recordPeerWatch(view, machineOf(1), path);
  expect(watches([B, "/blog/a", "/site/a/b"])).toEqual([
    [A, [machineOf(1)]],
    [B, [SELF, machineOf(1)]],
  ]);
  expect(watches(numbersTo(40).map((nth) => `/site/${10 + nth}`))).toHaveLength(25);
});

test.each(["complete", "watching", "inProgress"] as const)(
  "limits a peer's %s paths, and keeps them for a minute",
  (field) => {
    const { view, at, see } = createModuleRig({ limits: { recordPathsMax: 2 } });
    const peer = see(1);
    for (const path of [A, B, C]) {
      if (field === "complete") recordPeerCompletion(view, peer, path, IMAGE);
      else if (field === "watching") recordPeerWatch(view, peer.machine, path);
      else recordPeerDownload(view, peer, path, PROGRESS);
    }
    expirePeerState(view, at(59_999).now.mono);
    expect([[...peer[field].keys()], hasNoGossipState(peer), hasNoGossipState(see(2))]).toEqual([
      [A, B],
      false,
      true,
    ]);
    expirePeerState(view, at(60_000).now.mono);
    expect([hasNoGossipState(peer), activePeersOf(view, () => true)]).toEqual([true, []]);
  },
);

test("challenges an address every 1.5 seconds at most, and echoes a nonce for 15 seconds", () => {
  const { node, view, at, entry } = start(1);
  recordUnlistedNonce(view, "11".repeat(8), node.now.mono);
  const echoes = [0, 1_499, 1_500, 13_500, 15_000].map((ms) => {
    sendChallenge(view, entry(1), at(ms).now.mono, node.runtime.prng, node.effects);
    return sentPackets(node.effects.splice(0)).map(({ packet }) => packet.answers?.length);
  });
  expect(echoes).toEqual([[1], [], [1], [1], [undefined]]);
});

test("accepts one echo of the last two nonces, and keeps the four newest aliases of each server", () => {
  const { node, view, entry, see } = start(2);
  for (const alias of [10, 11, 12, 13, 14, 15]) {
    const peer = alias === 10 ? 2 : 1;
    see(peer).features = FEATURES;
    for (let count = 0; count < 3; count++)
      sendPing(view, entry(peer), node.now.mono, node.runtime.prng, node.effects);
    const nonces = sentPackets(node.effects.splice(0)).map(({ packet }) => packet.ask!);
    expect([0, 1, 1, 2].map((nth) => confirmAlias(view, [nonces[nth]!], addressOf(alias)) !== null)).toEqual([
      false,
      true,
      false,
      false,
    ]);
    expect(isPeerHost(view, addressOf(alias))).toBe(true);
  }
  expect(numbersTo(15).filter((host) => isPeerHost(view, addressOf(host)))).toEqual([
    1, 2, 10, 12, 13, 14, 15,
  ]);
});

test.each([
  [0, 1],
  [2, 3],
  [4, 7],
  [8, 1],
])("the successor of machine %i is the next that serves the directory: %i", (self, next) => {
  const { view, see } = createModuleRig({ peers: 7 });
  for (const peer of [5, 1, 7, 3]) {
    see(peer).configs = new Set(peer === 5 ? [] : ["/site" as VPath]);
    peersOf(view);
  }
  expect(successorOf({ ...view, self: machineOf(self) }, A)?.machine).toBe(machineOf(next));
});

test("advertises a deletion for five minutes, unless its directory is dropped", () => {
  const { node, at } = start(1);
  for (const [ms, path] of [A, B, C].entries()) advertiseDeletion(node.gossip, path, IMAGE, at(ms).now);
  forgetDeleted(node.gossip, (path) => path === C);
  const paths = [299_999, 300_000, 300_001].map((ms) => {
    expireDeleted(node.gossip, at(ms).now);
    return deletedImages(node).deleted.map(([path]) => path);
  });
  expect(paths).toEqual([[A, B], [B], []]);
});
