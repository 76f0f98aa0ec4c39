/** Tests the retention policy, which selects the images that `auto-clean` keeps. */
import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  type ImageAge,
  selectImagesToKeep,
} from "../../../../../../kernel/server/state/maintenance/retention-policy.ts";
import { compareText } from "../../../../../../kernel/core/base/text.ts";

type RetentionVector = {
  readonly note: string;
  readonly config: {
    readonly keep_min_directories: number;
    readonly keep_max_directories: number;
    readonly keep_recent_s: number;
  };
  readonly items: readonly { readonly name: string; readonly signature_ages_s: readonly number[] }[];
  readonly keep_list: readonly string[];
  readonly used: readonly string[];
  readonly unused: readonly string[];
};

const NOW = 1_700_000_000_000;
const { cases } = JSON.parse(
  readFileSync(new URL("../../../../../support/vectors/cleanup.json", import.meta.url), "utf8"),
) as {
  readonly cases: readonly RetentionVector[];
};

describe("retention vectors from cleanup.json", () => {
  test.each(cases.map((each, at) => [`${at + 1}: ${each.note}`, each] as const))(
    "keeps the expected images in case %s",
    (_, each) => {
      const images = each.items.map(({ name, signature_ages_s }) => ({
        name,
        since: Math.min(...signature_ages_s.map((age) => NOW - age * 1000)),
      }));
      const rules = {
        keepMin: each.config.keep_min_directories,
        keepMax: each.config.keep_max_directories,
        keepRecentMs: each.config.keep_recent_s * 1000,
      };
      const retained = selectImagesToKeep(images, (name) => each.keep_list.includes(name), rules, NOW);
      expect([...retained].toSorted()).toEqual(each.used.toSorted());
      expect(
        images
          .map(({ name }) => name)
          .filter((name) => !retained.has(name))
          .toSorted(),
      ).toEqual(each.unused.toSorted());
    },
  );
});

const arbitraryImages: fc.Arbitrary<readonly ImageAge[]> = fc.uniqueArray(
  fc.record({
    name: fc.string({ minLength: 1, maxLength: 3 }),
    since: fc.integer({ min: NOW - 50, max: NOW + 5 }),
  }),
  { selector: ({ name }) => name, maxLength: 20 },
);
const arbitraryRules = fc.record({
  keepMin: fc.integer({ min: 1, max: 6 }),
  keepMax: fc.integer({ min: 1, max: 8 }),
  keepRecentMs: fc.integer({ min: 0, max: 60 }),
});

test("retention keeps the newest images up to its limits and every image on the keep list, regardless of input order", async () => {
  const given = fc.tuple(arbitraryImages, fc.func(fc.boolean()), arbitraryRules);
  await fc.assert(
    fc.property(given, ([images, listed, rules]) => {
      const retained = selectImagesToKeep(images, listed, rules, NOW);
      expect([...selectImagesToKeep(images.toReversed(), listed, rules, NOW)].toSorted()).toEqual(
        [...retained].toSorted(),
      );
      expect(retained.size).toBeGreaterThanOrEqual(Math.min(images.length, rules.keepMin));
      const [newest] = images.toSorted((a, b) => b.since - a.since || compareText(a.name, b.name));
      if (newest !== undefined && rules.keepMin > 0 && !images.some(({ name }) => listed(name)))
        expect(retained.has(newest.name)).toBe(true);
      for (const { name } of images) if (listed(name)) expect(retained.has(name)).toBe(true);
      const unlisted = [...retained].filter((name) => !listed(name)).length;
      expect(unlisted <= Math.max(rules.keepMin, rules.keepMax) || images.length <= rules.keepMin).toBe(true);
    }),
  );
});

test("retention chooses among images of the same age in the same way on every server", () => {
  const images = ["c", "a", "e", "b", "d"].map((name) => ({ name, since: NOW - 1_000 }));
  const retained = (some: readonly ImageAge[]) =>
    [
      ...selectImagesToKeep(some, () => false, { keepMin: 2, keepMax: 2, keepRecentMs: 2_000 }, NOW),
    ].toSorted();
  for (let shift = 0; shift < images.length; shift++) {
    const rotated = [...images.slice(shift), ...images.slice(0, shift)];
    expect([retained(rotated), retained(rotated.toReversed())]).toEqual([retained(images), retained(images)]);
  }
});
