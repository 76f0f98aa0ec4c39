/** Tests the ordering and merging of versions, on which the convergence of servers depends. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ImageId } from "../../../../kernel/core/model/ids.ts";
import {
  compareVersions,
  mergeVersions,
  stateOf,
  type Version,
  VERSION_SIGNATURES_MAX,
  versionOf,
} from "../../../../kernel/reconciliation/version.ts";
import { compareBytes } from "../../../../kernel/core/base/text.ts";

/** Generates versions from a small set of timestamps, images and signatures, so that ties are common. */
const versions: fc.Arbitrary<Version> = fc
  .tuple(
    fc.integer({ min: 0, max: 2 }),
    fc.constantFrom("0a", "a0", "ff"),
    fc.uniqueArray(fc.integer({ min: 0, max: 40 }), { minLength: 1, maxLength: VERSION_SIGNATURES_MAX }),
  )
  .map(([timestamp, image, seeds]) => ({
    timestamp,
    image: image.repeat(32) as ImageId,
    signatures: seeds.map((seed) => new Uint8Array(64).fill(seed)).toSorted(compareBytes),
  }));

test("merging versions is commutative, associative, idempotent and monotonic", async () => {
  let ties = 0;
  await fc.assert(
    fc.property(versions, versions, versions, (a, b, c) => {
      if (compareVersions(a, b) === 0) ties += 1;
      expect(mergeVersions(a, b)).toEqual(mergeVersions(b, a));
      expect(mergeVersions(mergeVersions(a, b), c)).toEqual(mergeVersions(a, mergeVersions(b, c)));
      expect(mergeVersions(a, a)).toEqual(a);
      const merged = mergeVersions(a, b);
      expect(compareVersions(merged, a)).toBeGreaterThanOrEqual(0);
      expect(compareVersions(merged, b)).toBeGreaterThanOrEqual(0);
    }),
    { numRuns: 1000 },
  );
  expect(ties).toBeGreaterThan(20);
});

const version = (timestamp: number, image: string): Version => ({
  timestamp,
  image: image.repeat(32) as ImageId,
  signatures: [new Uint8Array(64)],
});

test("prefers the later timestamp, and breaks ties by the greater image ID", () => {
  expect(mergeVersions(version(2, "00"), version(1, "ff"))).toEqual(version(2, "00"));
  expect(mergeVersions(version(1, "9f"), version(1, "a0"))).toEqual(version(1, "a0"));
});

const signature = (timestamp: number, seed: number) => ({
  timestamp,
  bytes: new Uint8Array(64).fill(seed),
});

test("derives a version from the newest signatures, regardless of their order", () => {
  const image = "0a".repeat(32) as ImageId;
  const state = {
    image,
    signatures: [signature(1, 1), signature(5, 9), signature(3, 2), signature(5, 4), signature(5, 9)],
  };
  expect(versionOf(state)).toEqual({
    timestamp: 5,
    image,
    signatures: [new Uint8Array(64).fill(4), new Uint8Array(64).fill(9)],
  });
  expect(versionOf({ image, signatures: [] })).toBeNull();
});

test("round-trips a version through its signed state", async () => {
  await fc.assert(
    fc.property(versions, (one) => {
      expect(versionOf(stateOf(one))).toEqual(one);
    }),
  );
});
