/** Tests how long a server tracks the download of a 0.6.12 peer, and when it pushes its own version again. */
import { expect, test } from "vitest";
import { FEATURES } from "../../../../../../kernel/core/features/feature.ts";
import type { VPath } from "../../../../../../kernel/core/model/ids.ts";
import { recordPeerDownload } from "../../../../../../kernel/gossip/peer-activity.ts";
import { forgetPeer } from "../../../../../../kernel/gossip/peer-table.ts";
import { advertiseDeletion } from "../../../../../../kernel/gossip/state.ts";
import {
  deletedImages,
  isLegacyPeerStuckOn,
  trackLegacyDownload,
  updateLegacyDownloads,
} from "../../../../../../kernel/server/cluster/membership/legacy-downloads.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";
import { imageOf, pathOf } from "../../../node-rig.ts";
import { createModuleRig } from "../module-rig.ts";

const [PATH, IMAGE] = [pathOf("a"), imageOf(1)];

test.each([
  ["nothing", 299_999, 1],
  ["nothing", 300_000, 0],
  ["an upgrade", 1, 0],
  ["a removal", 1, 0],
])("after %s and %i ms, reports %i awaited images as deleted", (change, ms, count) => {
  const { node, view, at, see } = createModuleRig();
  const peer = see(1);
  for (const path of [PATH, "/other/a" as VPath]) trackLegacyDownload(node, peer, path, IMAGE);
  recordPeerDownload(view, peer, PATH, { image: IMAGE, mask: 0, source: false, stalled: false });
  advertiseDeletion(node.gossip, PATH, IMAGE, node.now);
  if (change === "an upgrade") peer.features = FEATURES;
  if (change === "a removal") forgetPeer(view, peer);
  updateLegacyDownloads(at(ms));
  const images = [[PATH, IMAGE]];
  expect(deletedImages(node)).toEqual(
    count === 1
      ? { awaited: images, awaiting: [peer], deleted: [] }
      : { awaited: [], awaiting: [], deleted: images },
  );
});

test.each([
  [150_000, 1, "a", 1, true],
  [149_999, 1, "a", 1, false],
  [150_000, 1, "b", 1, false],
  [150_000, 1, "a", 2, false],
  [150_000, 2, "a", 2, false],
])(
  "a peer that after %i ms downloads image %i is stuck on %s, image %i: %s",
  (ms, reported, name, image, expected) => {
    const { node, at, see } = createModuleRig();
    trackLegacyDownload(node, see(1), PATH, IMAGE);
    updateLegacyDownloads(node);
    trackLegacyDownload(at(ms), see(1), PATH, imageOf(reported));
    expect(isLegacyPeerStuckOn(node, pathOf(name), imageOf(image))).toBe(expected);
  },
);

test.each([
  ["ReplaceDir", null, false],
  ["AppendDir", null, false],
  ["ReplaceDir", "signature_mismatch", false],
  ["ReplaceDir", "replace_doesnt_match_index", true],
  ["AppendDir", "already_exists", true],
] as const)(
  "closes the connection after %s returns %s, and retries in five seconds: %s",
  (type, reason, isRetried) => {
    const { scene, run } = createStory(
      "has a A@20; start peers=1; gossip n1 ConfigSync; always dial: done dial",
      "gossip n1 Downloading image=B; gossip n1 Complete image=B; wait 5s until=GetBaseDir",
      `done GetBaseDir ${type === "ReplaceDir" ? "a=B@10" : ""}`,
    );
    const conn = scene.conns.get("n1")!;
    const response = { type, accepted: reason === null, reason, hosts: new Map() };
    expect(scene.rig.respond(conn, scene.take(type).id!, response)).toEqual([{ kind: "close", conn }]);
    run("wait 4s");
    expect(scene.hasAttempts("GetBaseDir")).toBe(false);
    run("wait 1s");
    expect(scene.hasAttempts("GetBaseDir")).toBe(isRetried);
  },
);
