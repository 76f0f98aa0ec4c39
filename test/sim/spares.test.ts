/** Versions that are made of replaced trees: each story is well, and fails with the bug that it is about. */
import { expect, test } from "vitest";
import { verdictsOf } from "./planted.ts";

/** A version a second, from 1 s on. `content.ts` says what each bit of a number above 600 changes. */
const versions = (...numbers: readonly number[]): readonly string[] =>
  numbers.map(
    (number, at) => `at ${at + 1}s upload c${at + 1} /site/a #${600 + number} files=0 bytes=200 to n1`,
  );

const STORIES: Readonly<Record<string, readonly [code: string, settings: string, ...lines: string[]]>> = {
  // The damaged file has an earlier time than the good one that a version between has shown.
  spare_brings_damage: ["time_not_later", "", ...versions(0, 1, 3), "at 1500ms rot n1 images nth=9"],
  spare_brings_old_time: ["time_not_later", "oldTreeGraceMs=2300", ...versions(0, 2, 0, 1, 0)],
  scrub_ends_with_version: [
    "damage_unfound",
    "scrubAfterMs=4500 scrubBlocks=1",
    "at 200ms restart n1",
    ...versions(0, 1, 3, 2, 6, 7, 5),
    "at 3700ms rot n1 images nth=8",
  ],
  spare_brings_litter: ["mixed_tree", "", ...versions(0, 1, 3), "at 2700ms litter n1 nth=3"],
  moves_not_synced: ["mixed_tree", "", ...versions(0, 1, 5), "at 3200ms crash n1 disk=weak"],
  folder_patched: ["folder_changed", "", ...versions(0, 1, 9)],
};

test.each(Object.entries(STORIES))("%s", { timeout: 120_000 }, async (bug, [code, settings, ...lines]) => {
  const grace = settings.includes("oldTreeGraceMs") ? "" : "oldTreeGraceMs=1";
  const timeOf = (line: string): number =>
    Number.parseInt(line.slice(3), 10) * (/^at \d+s/.test(line) ? 1_000 : 1);
  const sorted = lines.toSorted((a, b) => timeOf(a) - timeOf(b));
  const script = ["seed 1", `cluster 2 spareEntriesMin=1 ${grace} ${settings}`, ...sorted, ""].join("\n");
  expect(await verdictsOf(script, bug)).toEqual({ healthy: null, planted: code });
});
