/** Tests the stored form of the `retain` manifest, and how a change affects it. */
import { expect, test } from "vitest";
import { pathOf } from "../../../../../kernel/core/index/accessors.ts";
import {
  adoptWrittenFiles,
  canListPattern,
  isDerivedImage,
  isInManifest,
  manifestTreeOf,
  ownTreeOf,
  readManifest,
} from "../../../../../kernel/core/index/retain-manifest.ts";
import { overlay } from "../../../../../kernel/core/index/trees/overlay.ts";
import { indexOf } from "../../client/update/scripted-routine.ts";

const treeOf = (...files) => indexOf("", ...files);
const pathsOf = (tree) => Array.from({ length: tree.entryCount }, (_, at) => pathOf(tree, at));
const OWN = treeOf("own");
const MANIFEST = {
  patterns: ["*.js"],
  periodMs: 5,
  files: new Map([
    ["/a", null],
    ["/b", 2_000],
  ]),
  outgoing: ["/own"],
};
const imageOf = (fields, tree = treeOf("a", "b", "own")) =>
  overlay(tree, manifestTreeOf({ ...MANIFEST, ...fields }, OWN));

test("preserves the order of patterns, rounds times up and omits missing files", () => {
  const patterns = Array.from({ length: 11 }, (_, at) => `!é/%41\t${at}.`);
  const files = new Map([
    ["/a", null],
    ["/b", 1_001],
    ["/gone", null],
  ]);
  expect(readManifest(imageOf({ patterns, files, outgoing: ["/own", "/gone"] }))).toEqual({
    ...MANIFEST,
    patterns,
  });
});

test.each([
  [16, 1],
  [17, 2],
])("lists %i files in %i entries", (length, entries) => {
  const names = Array.from({ length }, (_, at) => `f${10 + at}`);
  const files = new Map(names.map((name) => [`/${name}`, null]));
  const image = imageOf({ files }, treeOf(...names));
  expect(readManifest(image).files).toEqual(files);
  expect(pathsOf(image).filter((path) => path.includes("latest"))).toHaveLength(entries);
});

test("accepts a pattern only if its encoding fits into a file name", () => {
  expect([238, 239].map((length) => canListPattern(`*${"a".repeat(length)}`))).toEqual([true, false]);
});

test("excludes the manifest's name and the retained files from the build", () => {
  expect(["", "/a", "ed"].map((end) => isInManifest(`/.ciruela-retain${end}`))).toEqual([true, true, false]);
  for (const tree of [imageOf({}), treeOf(".ciruela-retain", "own")])
    expect(pathsOf(ownTreeOf(tree))).toEqual(pathsOf(OWN));
});

test("the mark of a derived image lapses when its build changes", () => {
  const builds = [OWN, treeOf("renamed"), { ...OWN, hashes: new Uint8Array(32).fill(1) }];
  expect(builds.map((build) => isDerivedImage(imageOf({ isDerived: true }), build))).toEqual([
    true,
    false,
    false,
  ]);
});

test("stops retaining a file that a change has written", () => {
  const image = imageOf({});
  const retained = (...trees) => [...readManifest(adoptWrittenFiles(image, ...trees)).files.keys()];
  expect(adoptWrittenFiles(image, image, OWN)).toBe(image);
  expect(retained(image, treeOf("a"))).toEqual(["/b"]);
  expect(retained(treeOf("a"))).toEqual(["/a"]);
  expect(retained({ ...image, hashes: image.hashes.map(() => 1) })).toEqual([]);
});
