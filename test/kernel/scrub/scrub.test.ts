/** What the reading of images costs in memory and time. scrub.story tells when they are read. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../kernel/config.ts";
import type { MonoMs } from "../../../kernel/ids.ts";
import { readsAtOnce } from "../../../kernel/scrub/scrub.ts";
import { createScrub, scrubBases } from "../../../kernel/scrub/state.ts";
import { createRig, imageOf, indexOf, pathOf } from "../rig.ts";
import { player } from "../story/play.ts";

const { scrubAfterMs, scrubBlocks } = DEFAULT_LIMITS;
const A = pathOf("a");

test("the index is loaded once for an image, and a piece takes only its own part of it along", () => {
  const { scene } = player(
    "has a A@0; start scrubBlocks=4 wasClean=false; wait 1s",
    "done scrub_shape blocks=12; wait 1s; done scrub_blocks; wait 1s",
  );
  const { fields } = scene.take("scrub_blocks");
  expect(fields).toMatchObject({ blockBytes: 32_768, hashName: "blake2b/256" });
  const hashes = new DataView((fields["hashes"] as Uint8Array).buffer);
  expect([hashes.byteLength, hashes.getUint32(28), scene.counts.get("scrub_shape")]).toEqual([4 * 32, 4, 1]);
});

test("images are listed one base directory at a time", () => {
  const { scene } = player(
    "has x/a A@0; has x/b A@0; has y/c A@0; start numLevels=2 scrubAfterMs=1s; wait 2s",
  );
  expect(scene.rig.node.scrub).toMatchObject({ bases: ["/site/y"], images: ["/site/x/b"] });
});

test("directories that are to be read anew take their place behind the others at once, however many they are", () => {
  const scrub = createScrub(0 as MonoMs, scrubAfterMs);
  const bases = () => Array.from({ length: 20_000 }, (_, at) => pathOf(`group-${at}`));
  scrubBases(scrub, bases());
  const start = process.cpuUsage();
  scrubBases(scrub, bases().slice(1).toReversed());
  expect(process.cpuUsage(start).user / 1_000).toBeLessThan(500); // compared one by one they take seconds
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
  "an image of 40 MiB in %i blocks, most of them short, is read while its uploader waits: %s",
  (blockCount, isRead) => {
    const index = { ...indexOf(imageOf(1), 1), blockCount, totalBytes: 40 * 2 ** 20 };
    expect(readsAtOnce(createRig().node, A, index)).toBe(isRead);
  },
);

test("however often a client uploads, on average no more is read at once than scrubbing reads", () => {
  const { node } = createRig({ limits: { readAtOnceBlocks: 2_048 } });
  const seconds = 100;
  let read = 0;
  for (let at = 0; at < 10 * seconds; at++) {
    node.now = { ...node.now, mono: (node.now.mono + 100) as MonoMs };
    if (readsAtOnce(node, A, indexOf(imageOf(1), scrubBlocks))) read += 1;
  }
  expect(read).toBeGreaterThan(0.9 * seconds);
  expect(read).toBeLessThan(1.2 * seconds);
});
