/**
 * Tests `compareListings`, which decides for each entry of a peer's listing whether to download it, keep ours or notify
 * the peer.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  type CatalogEntry,
  type PendingUpload,
  EMPTY_CATALOG_ENTRY,
} from "../../../../kernel/reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../../kernel/reconciliation/sparse-metadata.ts";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { compareListings, type CompareRules } from "../../../../kernel/reconciliation/compare-listing.ts";
import { compareBytes } from "../../../../kernel/core/base/text.ts";
import {
  compareVersions,
  mergeVersions,
  stateOf,
  type Version,
  VERSION_SIGNATURES_MAX,
} from "../../../../kernel/reconciliation/version.ts";

const NOW = 1000;
const LATEST = NOW + 10;
const sparseMetadata = sparseMetadataAt(new Map(), "/k/a" as VPath);
const never = () => false;
const REPLACE_RULES: CompareRules = () => ({
  appendOnly: false,
  latest: LATEST,
  sparse: sparseMetadata,
  isOnKeepList: never,
  hasNoSource: never,
});
const APPEND_ONLY_RULES: CompareRules = (name) => ({ ...REPLACE_RULES(name), appendOnly: true });
const version = (timestamp: number, image: string, ...seeds: number[]): Version => ({
  timestamp,
  image: image.repeat(32) as ImageId,
  signatures: (seeds.length === 0 ? [1] : seeds).map((seed) => new Uint8Array(64).fill(seed)),
});
const committed = (of: Version): CatalogEntry => ({ ...EMPTY_CATALOG_ENTRY, committed: of });
const pendingVersion = (of: Version): PendingUpload => ({ ...of, stage: "s", mode: "append" });
const decide = (ours: CatalogEntry | null, theirs: Version | null, rules = REPLACE_RULES) =>
  compareListings(ours === null ? [] : [["a", ours]], theirs === null ? [] : [["a", stateOf(theirs)]], rules);

test.each([
  ["the entry is missing locally", null, version(1, "aa"), { kind: "take", ours: null, present: false }],
  ["the entry is missing on the peer", committed(version(1, "aa")), null, { kind: "yield", theirs: null }],
  [
    "the peer's version is newer",
    committed(version(1, "ff")),
    version(2, "aa"),
    { kind: "take", present: false },
  ],
  ["the local version is newer", committed(version(2, "aa")), version(1, "ff"), { kind: "yield" }],
  [
    "timestamps tie and the peer's image ID is greater",
    committed(version(1, "9f")),
    version(1, "a0"),
    { kind: "take" },
  ],
  [
    "timestamps tie and the local image ID is greater",
    committed(version(1, "a0")),
    version(1, "9f"),
    { kind: "yield" },
  ],
  [
    "both versions are identical",
    committed(version(1, "aa")),
    version(1, "aa"),
    { kind: "keep", newSignatures: [], conflict: false },
  ],
  [
    "the peer has a newer signature for the same image",
    committed(version(1, "aa")),
    version(2, "aa"),
    { kind: "keep", newSignatures: version(2, "aa").signatures },
  ],
  ["the local image has a newer signature", committed(version(2, "aa")), version(1, "aa"), { kind: "yield" }],
  [
    "the peer's timestamp is too far in the future",
    committed(version(1, "aa")),
    version(NOW + 11, "bb"),
    { kind: "future" },
  ],
  [
    "the peer's timestamp is exactly at the clock skew limit",
    committed(version(1, "aa")),
    version(NOW + 10, "bb"),
    { kind: "take" },
  ],
  [
    "both sides have the same future version",
    committed(version(NOW + 11, "aa")),
    version(NOW + 11, "aa"),
    { kind: "keep" },
  ],
  [
    "the peer re-signed the committed image while another is downloading",
    { ...EMPTY_CATALOG_ENTRY, committed: version(1, "aa"), pending: pendingVersion(version(2, "bb")) },
    version(3, "aa"),
    { kind: "take", present: true },
  ],
])(
  "`compareListings` makes the expected choice between our version and the peer's when %s",
  (_, ours, theirs, want) => {
    const decisions = decide(ours, theirs);
    expect(decisions).toHaveLength(1);
    expect(decisions[0]).toMatchObject({ name: "a", ...want });
  },
);

test("`compareListings` keeps our image and reports a conflict when a peer has another one in an append-only directory", () => {
  for (const theirs of [version(1, "bb"), version(3, "bb")]) {
    for (const ours of [
      committed(version(2, "aa")),
      { ...EMPTY_CATALOG_ENTRY, pending: pendingVersion(version(2, "aa")) },
    ]) {
      expect(decide(ours, theirs, APPEND_ONLY_RULES)).toMatchObject([
        { kind: "keep", newSignatures: [], conflict: true },
      ]);
    }
  }
  expect(decide(null, version(1, "bb"), APPEND_ONLY_RULES)).toMatchObject([{ kind: "take" }]);
  expect(decide(committed(version(1, "aa")), version(2, "aa"), APPEND_ONLY_RULES)).toMatchObject([
    { kind: "keep", conflict: false },
  ]);
});

test("treats an unsigned entry in the peer's listing as absent", () => {
  const unsigned = { image: "aa".repeat(32) as ImageId, signatures: [] };
  expect(compareListings([], [["a", unsigned]], REPLACE_RULES)).toEqual([]);
  expect(
    compareListings([["a", committed(version(1, "aa"))]], [["a", unsigned]], REPLACE_RULES),
  ).toMatchObject([{ kind: "yield", theirs: null }]);
});

test("`compareListings` returns its decisions newest version first, and by name for equal timestamps", () => {
  const here: [string, CatalogEntry][] = [
    ["b", committed(version(5, "aa"))],
    ["a", committed(version(5, "aa"))],
    ["old", committed(version(1, "aa"))],
  ];
  const listing = [
    ["new", stateOf(version(9, "aa"))],
    ["old", stateOf(version(7, "aa"))],
  ] as const;
  const names = compareListings(here, listing, REPLACE_RULES).map((each) => each.name);
  expect(names).toEqual(["new", "old", "a", "b"]);
});

test("a version that has the maximum number of signatures takes a peer's signature only if it sorts before the last one", () => {
  const full = version(1, "aa", ...Array.from({ length: VERSION_SIGNATURES_MAX }, (_, n) => 10 + n));
  const [small, large] = [version(1, "aa", 3, 15, 90), version(1, "aa", 15, 90)];
  expect(decide(committed(full), small)).toMatchObject([
    { kind: "keep", newSignatures: [new Uint8Array(64).fill(3)] },
  ]);
  expect(decide(committed(full), large)).toMatchObject([{ kind: "keep", newSignatures: [] }]);
});

const versionArbitrary = fc
  .tuple(
    fc.integer({ min: 0, max: 2 }),
    fc.constantFrom("0a", "a0", "ff"),
    fc.uniqueArray(fc.integer({ min: 0, max: 30 }), { minLength: 1, maxLength: VERSION_SIGNATURES_MAX }),
  )
  .map(([timestamp, image, seeds]) => version(timestamp, image, ...seeds.toSorted((a, b) => a - b)));

test("`compareListings` selects for verification only those of the peer's signatures that would change our version", async () => {
  let mergeCount = 0;
  await fc.assert(
    fc.property(versionArbitrary, versionArbitrary, (ours, theirs) => {
      const [decision] = decide(committed(ours), theirs);
      if (decision?.kind !== "keep") return;
      const merged = mergeVersions(ours, theirs);
      if (decision.newSignatures.length > 0) {
        mergeCount += 1;
        const signatures = decision.newSignatures.toSorted(compareBytes);
        expect(mergeVersions(ours, { ...theirs, signatures })).toEqual(merged);
      } else expect(merged).toEqual(ours);
    }),
    { numRuns: 3000 },
  );
  expect(mergeCount).toBeGreaterThan(100);
});

/** Returns the local version after applying the decision about the peer's version. */
function applyDecision(ours: Version, theirs: Version): Version {
  const [decision] = decide(committed(ours), theirs);
  if (decision?.kind === "take") return decision.theirs;
  if (decision?.kind !== "keep" || decision.newSignatures.length === 0) return ours;
  return mergeVersions(ours, { ...theirs, signatures: decision.newSignatures });
}

test("two servers agree on a version after exchanging listings once, and a second exchange changes nothing", async () => {
  await fc.assert(
    fc.property(versionArbitrary, versionArbitrary, (a, b) => {
      const left = applyDecision(a, b);
      const right = applyDecision(b, a);
      expect(left).toEqual(right);
      expect(compareVersions(left, mergeVersions(a, b))).toBe(0);
      expect(decide(committed(left), right)).toMatchObject([{ kind: "keep", newSignatures: [] }]);
    }),
    { numRuns: 1000 },
  );
});
