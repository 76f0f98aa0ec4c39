/**
 * Tests the parser for keep lists in the many forms that people and scripts write, and which images each line protects.
 */
import { expect, test } from "vitest";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import {
  type ImageLookup,
  resolveKeepList,
  parseKeepList,
} from "../../../../../kernel/core/model/keep-list.ts";

const ROOTS = ["/srv/ciruela/releases", "/mnt/disk1/releases"];

/**
 * Returns the images that a keep list protects and the numbers of its unparsable lines. `storedNames` lists the stored images,
 * relative to `/rel`.
 */
function interpret(text: string, storedNames: readonly string[] = ["v1", "v2"], numLevels = 1) {
  const all = storedNames.map((name) => `/rel/${name}` as VPath);
  const images: ImageLookup = {
    has: (path) => all.includes(path),
    in: (base) => all.filter((path) => path.startsWith(`${base}/`)),
  };
  const forms = ["NFC", "NFD"].map((form) => text.normalize(form));
  const { paths, unread } = resolveKeepList(
    parseKeepList({ kind: "text", text, forms }, { key: "rel", numLevels, roots: ROOTS }),
    images,
  );
  const kept = all.filter((path) => paths.has(path)).map((path) => path.slice("/rel/".length));
  return { kept, unread: unread.map(({ line }) => line) };
}

test.each([
  ["v1"],
  ["v1/"],
  ["/v1"],
  ["./v1"],
  ["/rel/v1"],
  ["rel/v1"],
  ["releases/v1/"],
  ["/srv/ciruela/releases/v1"],
  ["/srv/ciruela/releases/v1/"],
  ["/mnt/disk1/releases/v1"],
  ['"v1"'],
  ["'/rel/v1',"],
  ["\u201cv1\u201d"],
  ["v1   # in use by the shop"],
  ["v1# v9"],
  ["- v1"],
  ['  - "v1"   # shop'],
  ["* v1"],
  ["-v1"],
  ["v1:"],
  ["\u001b[0m\u001b[01;34mv1\u001b[0m/"],
  ["\u001b[01;34m/srv/ciruela/releases/v1\u001b[0m"],
  ["\u001b]8;;file://host/srv/ciruela/releases/v1\u0007v1\u001b]8;;\u0007"],
  ["\u200bv1\u00a0"],
])("the keep list line %j protects the image v1", (line) => {
  for (const text of [line, `${line}\n`, `\ufeff# kept\r\n\r\n${line}\r\n`, `# kept\r${line}\r`])
    expect(interpret(text)).toEqual({ kept: ["v1"], unread: [] });
});

test.each([
  ["v1 v2"],
  ["v1, v2"],
  ["v1,v2"],
  ['"v1", "v2"'],
  ["v1\tin use"],
  ["v1=shop"],
  ["v1:shop"],
  ["v*"],
  ["{v1,v2}"],
  ["drwxr-xr-x 2 root root 4096 Dec 20 12:00 v1"],
  ["1. v1"],
  ["v1/index.html"],
  ["/other/v1"],
  ["/srv/ciruela/releases"],
  ["/srv/ciruela"],
  ["/srv"],
  ["/rel"],
  ["[01;34mv1[0m"],
  ["v1\u0085v2"],
  ["\u001b[01;34mv1\u001b[0m  \u001b[01;34mv2\u001b[0m"],
  [`v1 ${"#".repeat(5_000)}`],
])("the keep list parser reports the line %j as unparsable", (line) => {
  expect(interpret(`v2\n${line}\n`)).toEqual({ kept: ["v2"], unread: [2] });
});

test.each(["- v1", '"v1"', "v1 # old", "v1 v2", "v1=shop", "v1,", "/srv", "2026-12-20T18:00"])(
  "the keep list line %j is taken literally when a stored image has exactly that name",
  (name) => {
    const storedNames = ["v1", "v2", name.replace(/^\//, "")];
    expect(interpret(`${name}\n`, storedNames)).toEqual({ kept: storedNames.slice(2), unread: [] });
  },
);

test.each([
  "v9",
  "2026-12-20T18:00:00",
  "/rel/v9",
  "- v9",
  "v9 # gone",
  "\u0432\u0435\u0440\u0441\u0438\u044f-1",
  "[",
  "none",
])("the keep list parser ignores the line %j, which names no stored image, without an error", (line) => {
  expect(interpret(`${line}\nv1\n`)).toEqual({ kept: ["v1"], unread: [] });
});

test("a keep list line for a two-level directory must give both name components, optionally prefixed by the directory's key or location", () => {
  const storedNames = ["eu/v1", "us/v1", "rel/v1"];
  const of = (line: string) => interpret(`${line}\n`, storedNames, 2);
  for (const line of ["eu/v1", "/eu//v1/", "/rel/eu/v1", "releases/eu/v1", "/srv/ciruela/releases/eu/v1 # x"])
    expect(of(line)).toEqual({ kept: ["eu/v1"], unread: [] });
  expect(of("/rel/v1")).toEqual({ kept: ["rel/v1"], unread: [] });
  for (const line of ["v1", "eu", "/rel/eu", "/srv/ciruela/releases/eu"])
    expect(of(line).unread).toEqual([1]);
});

test("a keep list line matches an image name whichever Unicode normalisation form the disk uses", () => {
  expect(interpret("\u00e9t\u00e9\n", ["e\u0301te\u0301"]).kept).toEqual(["e\u0301te\u0301"]);
  expect(interpret("e\u0301te\u0301\n", ["\u00e9t\u00e9"]).kept).toEqual(["\u00e9t\u00e9"]);
});
