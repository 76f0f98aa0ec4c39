/** Tests the windows and backoffs of sources, and the choice among them. */
import { expect, test } from "vitest";
import {
  bestSource,
  type DownloadSource,
  type DownloadSources,
  hasViableSource,
  recordRequestFailure,
  recordSourceFailure,
  recordValidBlocks,
  type SourceView,
  typicalResponseMs,
  updateSources,
} from "../../../../../kernel/block-scheduling/sources/source-selection.ts";
import { DEFAULT_LIMITS } from "../../../../../kernel/boundary/config.ts";
import { keyedPrng } from "../../../../../kernel/core/base/prng.ts";
import { candidate, range } from "../download-rig.ts";

const at = (now: number, seed = 0) => ({ limits: DEFAULT_LIMITS, now, prng: keyedPrng(seed) }) as SourceView;

function sourcesOf(fields: Record<string, object>): DownloadSources {
  const sources: DownloadSources = new Map();
  updateSources(
    sources,
    Object.keys(fields).map((holder) => candidate(holder)),
    at(0).now,
  );
  for (const [holder, source] of sources) Object.assign(source, fields[holder]);
  return sources;
}

test.each([
  ["unsent", 3, 20, 16],
  ["lost", 1, 1_000, 8],
  ["refusal", 3, 3_000, 2],
  ["lost", 31, 30_000, 1],
  ["lie", 2, 2_000, 4],
  ["lie", 3, 30_000, 2],
] as const)(
  "after the failure %s, %i times, a source backs off for %i ms with a window of %i",
  (kind, times, ms, window) => {
    const sources = sourcesOf({ n1: {} });
    for (const holder of ["gone", ...range(times).map(() => "n1")])
      recordSourceFailure(sources, holder, at(5), kind);
    expect(sources.get("n1")).toMatchObject({ notBefore: 5 + ms, window, hasRefused: kind === "refusal" });
  },
);

test("a refusal by an incomplete peer costs a short backoff, and none of its window", () => {
  const sources = sourcesOf({ n1: { mask: 1, proven: true }, n2: {}, c1: { mask: null } });
  for (const holder of sources.keys()) recordRequestFailure(sources, holder, at(0), "refused");
  expect([...sources.values()].map(({ window }) => window)).toEqual([16, 8, 8]);
  expect(Math.floor(sources.get("n1")!.notBefore / 300)).toBe(1);
  expect(hasViableSource(new Map([...sources].slice(0, 1)), 2)).toBe(false);
});

test("failures during one backoff count once, and a valid block forgives them", () => {
  const sources = sourcesOf({ n1: {} });
  const viable = [0, 0, 2_000, 5_000].map((now) => {
    recordSourceFailure(sources, "n1", at(now), "refusal");
    return hasViableSource(sources, 1);
  });
  expect(viable).toEqual([true, true, true, false]);
  for (const [units, window] of [
    [2, 3],
    [100, 64],
  ] as const) {
    for (const holder of ["gone", "n1"])
      recordValidBlocks({ sources, index: { blockBytes: 32_768 } }, holder, DEFAULT_LIMITS, units);
    expect(sources.get("n1")).toMatchObject({
      window,
      failures: 0,
      backoffs: 0,
      hasRefused: false,
      proven: true,
      hasDelivered: true,
    });
  }
});

test.each([
  [{ n1: { mask: 1 } }, true],
  [{ n1: { mask: 2 } }, false],
  [{ n1: { mask: null, proven: true } }, true],
  [{ n1: { wrongBlocks: 2, hasRefused: true } }, true],
  [{ n1: { wrongBlocks: 3 } }, false],
  [{ n1: { backoffs: 29, hasDelivered: true } }, true],
  [{ n1: { backoffs: 30, hasDelivered: true } }, false],
  [{ c1: { backoffs: 99 } }, true],
  [{ c1: { hasRefused: true } }, false],
  [{ c1: { mask: null } }, true],
  [{ c1: { mask: null, backoffs: 3 } }, false],
])("decides whether %j may still supply the first slice: %s", (fields, isViable) => {
  expect(hasViableSource(sourcesOf(fields), 1)).toBe(isViable);
});

test.each([
  ["any of equal peers", { n1: {}, n2: {}, n3: {} }, {}, "n1 n2 n3"],
  ["a peer before a client", { c1: {}, n1: {}, c2: {} }, {}, "n1"],
  ["an idle client before a busy peer", { n1: { inflight: 1 }, c1: {} }, {}, "c1"],
  ["no source in a backoff", { n1: { notBefore: 1 } }, {}, ""],
  ["no source with a full window", { n1: { inflight: 16 } }, {}, ""],
  [
    "no excluded source",
    { n1: {}, n2: {} },
    { isExcluded: ({ holder }: DownloadSource) => holder === "n1" },
    "n2",
  ],
  ["a peer that has the slice", { n1: { mask: 2 }, n2: { mask: 1 } }, {}, "n2"],
  [
    "only a proven peer if the slices differ",
    { n1: { mask: 1 }, n2: { mask: 0, proven: true } },
    { aligned: false },
    "n2",
  ],
  ["an idle peer for a probe", { n1: { mask: null } }, { probing: true }, "n1"],
  ["no peer for a second probe", { n1: { mask: null, inflight: 1 } }, { probing: true }, ""],
  ["a busy source before a probe", { n1: { mask: null }, c1: { inflight: 15 } }, { probing: true }, "c1"],
  ["new connections too in a large download", { n1: {}, n2: { connected: false } }, {}, "n1 n2"],
  ["an open connection in a small download", { n1: {}, n2: { connected: false } }, { isSmall: true }, "n1"],
  [
    "the same peer for four blocks",
    { n1: { inflight: 3, connected: false }, n2: { connected: false } },
    { isSmall: true },
    "n1",
  ],
  [
    "another peer for the fifth block",
    { n1: { inflight: 4 }, n2: { connected: false } },
    { isSmall: true },
    "n2",
  ],
])("selects %s", (_, fields, changes, holders) => {
  const criteria = { aligned: true, isSmall: false, probing: false, isExcluded: () => false, ...changes };
  const chosen = range(30).map(
    (seed) => bestSource(sourcesOf(fields), 0, criteria, at(0, seed))?.holder ?? "",
  );
  expect([...new Set(chosen)].toSorted().join(" ")).toBe(holders);
});

test("an update drops idle sources that are gone, and ends the backoff of an honest source with new slices", () => {
  const sources = sourcesOf({
    n1: {},
    n2: { mask: 1, wrongBlocks: 2 },
    n3: { mask: 1, wrongBlocks: 3 },
    n4: { inflight: 1 },
    n5: {},
  });
  for (const source of sources.values()) source.notBefore = at(9).now;
  updateSources(
    sources,
    ["n1", "n2", "n3"].map((holder) => candidate(holder)),
    at(5).now,
  );
  expect([...sources.values()].map(({ notBefore }) => notBefore)).toEqual([9, 5, 9, 9]);
});

test("the typical response time is the harmonic mean of the known sources", () => {
  const sources = sourcesOf({ n1: { responseMs: 2 }, n2: { responseMs: 8 } });
  expect([["n1", "gone", "n2"], []].map((holders) => typicalResponseMs(sources, holders))).toEqual([3.2, 0]);
});
