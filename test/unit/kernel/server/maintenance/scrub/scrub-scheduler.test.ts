/** Tests the memory and CPU cost of scrubbing. `scrub.story` covers its schedule. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../../../kernel/boundary/config.ts";
import type { MonoMs } from "../../../../../../kernel/core/model/ids.ts";
import { tryVerifyInline } from "../../../../../../kernel/server/maintenance/scrub/scrub-scheduler.ts";
import { createScrubState, scrubBases } from "../../../../../../kernel/server/state/maintenance/scrub.ts";
import { createRig, imageOf, indexOf, pathOf } from "../../../node-rig.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";

const { scrubAfterMs, scrubBlocks } = DEFAULT_LIMITS;
const A = pathOf("a");

test("a scrub loads an image's index once, and passes each disk request only the hashes of the blocks that it checks", () => {
  const { scene } = createStory(
    "has a A@0; start scrubBlocks=4 wasClean=false; wait 1s",
    "done scrub_shape blocks=12; wait 1s; done scrub_blocks; wait 1s",
  );
  const { fields } = scene.take("scrub_blocks");
  expect(fields).toMatchObject({ blockBytes: 32_768, hashName: "blake2b/256" });
  const hashes = new DataView((fields["hashes"] as Uint8Array).buffer);
  expect([hashes.byteLength, hashes.getUint32(28), scene.counts.get("scrub_shape")]).toEqual([4 * 32, 4, 1]);
});

test("a scrub holds the image list of only one base directory in memory at a time", () => {
  const { scene } = createStory(
    "has x/a A@0; has x/b A@0; has y/c A@0; start numLevels=2 scrubAfterMs=1s; wait 2s",
  );
  expect(scene.rig.node.scrub).toMatchObject({ bases: ["/site/y"], images: ["/site/x/b"] });
});

test("requeueing 20,000 base directories for scrubbing does not take quadratic time", () => {
  const scrub = createScrubState(0 as MonoMs, scrubAfterMs);
  const bases = () => Array.from({ length: 20_000 }, (_, at) => pathOf(`group-${at}`));
  scrubBases(scrub, bases());
  const start = process.cpuUsage();
  scrubBases(scrub, bases().slice(1).toReversed());
  expect(process.cpuUsage(start).user / 1_000).toBeLessThan(500); // A quadratic search would take seconds.
  expect([scrub.bases.length, scrub.bases[0], scrub.bases[1]]).toEqual([
    20_000,
    pathOf("group-0"),
    pathOf("group-19999"),
  ]);
});

test.each([
  [3_000, true],
  [21_000, false],
])(
  "whether a server verifies a stored 40 MiB image of %i mostly short blocks immediately, while its uploader waits: %s",
  (blockCount, isRead) => {
    const index = { ...indexOf(imageOf(1), 1), blockCount, totalBytes: 40 * 2 ** 20 };
    expect(tryVerifyInline(createRig().node, A, index)).toBe(isRead);
  },
);

test("a server verifies re-uploaded images no faster than the average scrub rate, however often a client uploads them", () => {
  const { node } = createRig({ limits: { readAtOnceBlocks: 2_048 } });
  const seconds = 100;
  let read = 0;
  for (let at = 0; at < 10 * seconds; at++) {
    node.now = { ...node.now, mono: (node.now.mono + 100) as MonoMs };
    if (tryVerifyInline(node, A, indexOf(imageOf(1), scrubBlocks))) read += 1;
  }
  expect(read).toBeGreaterThan(0.9 * seconds);
  expect(read).toBeLessThan(1.2 * seconds);
});
