/**
 * Checks the planned images of `retain` against a model made of plain maps.
 *
 * @module-tag ci
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  canStandIn,
  createAssetMatcher,
  planRetention,
} from "../../../../../kernel/client/deployment/retain/retain-plan.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import { pathOf, sizeOf } from "../../../../../kernel/core/index/accessors.ts";
import {
  addDirectory,
  addFile,
  build,
  createBuilder,
  type IndexBody,
} from "../../../../../kernel/core/index/builder.ts";
import { parseIndex } from "../../../../../kernel/core/index/format/parse.ts";
import { KIND_DIRECTORY } from "../../../../../kernel/core/index/packed.ts";
import {
  isDerivedImage,
  manifestTreeOf,
  ownTreeOf,
  readManifest,
} from "../../../../../kernel/core/index/retain-manifest.ts";
import { obstacleAt, overlay } from "../../../../../kernel/core/index/trees/overlay.ts";
import { isSameTree } from "../../../../../kernel/core/index/trees/same-tree.ts";
import { printIndex } from "../../../../support/print-index.ts";
import { digestBytes } from "../../../../support/reference-hashes.ts";

/** Maps each path to a size, which stands for the content. */
type Files = Readonly<Record<string, number>>;

const PERIOD_MS = 10_000;
const policy = { patterns: ["assets/**"], periodMs: PERIOD_MS };

/** Omits a file whose path conflicts with an earlier one. */
function treeOf(files: Files): IndexBody {
  const single = (path: string, size: number): IndexBody => {
    const builder = createBuilder("blake2b/256", 32_768);
    const parts = path.split("/");
    for (let end = 1; end < parts.length; end++)
      addDirectory(builder, (parts.slice(0, end).join("/") || "/") as ByteString);
    addFile(builder, parts.at(-1) as ByteString, false, size);
    return build(builder);
  };
  return Object.entries(files).reduce(
    (tree, [path, size]) =>
      obstacleAt(tree, path as ByteString) === null ? overlay(tree, single(path, size)) : tree,
    single("/index.html", 1),
  );
}

function filesIn(tree: IndexBody): Files {
  const entries = [...tree.kinds.keys()].filter((at) => tree.kinds[at] !== KIND_DIRECTORY);
  return Object.fromEntries(
    entries
      .map((at) => [pathOf(tree, at), sizeOf(tree, at)] as const)
      .filter(([path]) => !path.startsWith("/.ciruela")),
  );
}

const assetsIn = (tree: IndexBody): string[] =>
  Object.keys(filesIn(tree)).filter((path) => path.startsWith("/assets/"));
const plan = (base: IndexBody | null, next: IndexBody, liveSince = 0, now = 0) =>
  planRetention({ base, build: next, policy, liveSince, now, isDerived: false });
const deploymentsOf = (paths: readonly string[]) =>
  fc.array(
    fc.record({
      files: fc.dictionary(fc.constantFrom(...paths), fc.integer({ min: 0, max: 2 })),
      pauseMs: fc.constantFrom(0, 4_000, 9_000, 10_000),
    }),
    { minLength: 2, maxLength: 8 },
  );
const PATHS = [
  "/index.html",
  "/docs/page",
  "/assets/a",
  "/assets/b",
  "/assets/c",
  "/assets/x/d",
  "/assets/x-y/e\n",
];

test("each image has exactly its build and the assets that left a build within the period", async () => {
  const property = fc.property(deploymentsOf(PATHS), (deployments) => {
    const leftAt = new Map<string, number>();
    let [live, liveBuild, liveSince, now] = [null as IndexBody | null, treeOf({}), 0, 0];
    for (const { files, pauseMs } of deployments) {
      now += pauseMs;
      const next = treeOf(files);
      const planned = plan(live, next, liveSince, now);
      for (const path of assetsIn(liveBuild)) leftAt.set(path, now);
      const unexpired = [...leftAt].filter(([, at]) => now < at + PERIOD_MS).map(([path]) => path);
      expect(new Set(assetsIn(planned.next))).toEqual(new Set([...assetsIn(next), ...unexpired]));
      expect(filesIn(planned.next)).toMatchObject(filesIn(next));
      expect(isSameTree(ownTreeOf(planned.next), next)).toBe(true);
      if (live !== null)
        expect(assetsIn(planned.interim ?? live)).toEqual(expect.arrayContaining(assetsIn(next)));
      if (planned.interim !== null) expect(isSameTree(ownTreeOf(planned.interim), liveBuild)).toBe(true);
      if (planned.next !== live) liveSince = now;
      [live, liveBuild] = [planned.next, next];
    }
  });
  await fc.assert(property, { seed: 91, numRuns: 200 });
});

test("the images are valid indexes when a name changes between a file and a directory", async () => {
  const property = fc.property(
    deploymentsOf([...PATHS, "/assets/x", "/assets/a/f", "/assets"]),
    (deployments) => {
      let live: IndexBody | null = null;
      for (const { files } of deployments) {
        const { interim, next } = plan(live, treeOf(files));
        for (const tree of [interim ?? next, next]) {
          const { text, image } = printIndex(tree, digestBytes);
          expect(parseIndex(text, { image }, digestBytes)).toMatchObject({ ok: true });
        }
        expect(filesIn(next)).toMatchObject(filesIn(treeOf(files)));
        live = next;
      }
    },
  );
  await fc.assert(property, { seed: 92, numRuns: 200 });
});

test("the interim image can be restored as it is, but the author's image of the same build cannot", () => {
  const [a, b] = [treeOf({ "/assets/a": 1 }), treeOf({ "/assets/b": 1 })];
  const first = plan(null, a).next;
  const { interim, next } = plan(first, b);
  expect(canStandIn(interim!, plan(next, a), next)).toBe(true);
  expect(canStandIn(first, plan(next, a), next)).toBe(false);
});

test("the manifest preserves any pattern, and their order", async () => {
  const patterns = fc.array(fc.string({ unit: "grapheme", minLength: 1, maxLength: 8 }), { maxLength: 12 });
  const property = fc.property(patterns, (each) => {
    const manifest = { patterns: each, periodMs: 5, files: new Map(), outgoing: [] };
    expect(readManifest(manifestTreeOf({ ...manifest, isDerived: true }, treeOf({})))).toEqual(manifest);
  });
  await fc.assert(property, { seed: 93 });
});

test("a pattern covers the files of a directory, and a later one can exempt some", () => {
  const isAsset = createAssetMatcher(["_nuxt", "by-hash/", "!_nuxt/builds/latest.json"]);
  const paths = ["/_nuxt/a.js", "/dists/main/by-hash/SHA256/0f", "/_nuxt/builds/latest.json", "/index.html"];
  expect(paths.map((path) => isAsset(path as ByteString))).toEqual([true, true, false, false]);
});

test("the names of a manifest are a stored format", () => {
  const { next } = plan(plan(null, treeOf({ "/assets/a": 1 })).next, treeOf({}));
  expect(
    [...next.kinds.keys()]
      .map((at) => pathOf(next, at))
      .filter((path) => path.startsWith("/.ciruela-retain/")),
  ).toMatchInlineSnapshot(`
    [
      "/.ciruela-retain/latest-14ur2t30eypsfy",
      "/.ciruela-retain/pattern-1-assets%2f%2a%2a",
      "/.ciruela-retain/period-10000",
    ]
  `);
});

test("a change to an interim image is not derived, because its signer is the author of that change", () => {
  const interim = plan(treeOf({ "/assets/a": 1 }), treeOf({ "/assets/b": 1 })).interim!;
  const patched = overlay(interim, treeOf({ "/about.html": 1 }));
  expect([interim, patched].map((tree) => isDerivedImage(tree, ownTreeOf(tree)))).toEqual([true, false]);
});
