/** Tests the URLs of status pages and the parsing of untrusted responses. */
import { expect, test } from "vitest";
import {
  historyPagePath,
  listPagePath,
  newestPagePaths,
  parseClusterConfigsPage,
  parseJsonPage,
  parsePathParameters,
  parsePeersPage,
  pathsNamedBy,
  signatureTimesOf,
  streamPageFields,
} from "../../../../../kernel/boundary/status/status-page-parser.ts";

test.each(["", "[]", "1", "null", "{", '{"a":"\xff"}'])(
  "rejects the page %j, which is not an object in UTF-8",
  (text) => {
    expect(parseJsonPage(Buffer.from(text, "latin1"))).toBeNull();
  },
);

test.each([
  ["{}", "abc"],
  ["1", "a"],
  ["{x}", "a"],
  ['{"x":{}}', "a"],
])("streams fields until a value is not a flat object: %s", (value, names) => {
  expect([...streamPageFields(Buffer.from(`{"a": {}, "b": ${value}, "c": {}}`))]).toEqual(
    names.split("").map((name) => [name, {}]),
  );
});

test("omits peers without an address or a configuration, and fills in missing names and times", () => {
  expect(parsePeersPage({ a: { addr: "x" }, b: { name: "y" } })).toEqual([
    ["a", { addr: "x", name: "x", hostname: null, lastHeard: null }],
  ]);
  expect(
    parseClusterConfigsPage({ a: { configs: [] }, b: { configs: ["/k"] }, c: { configs: ["/k"] } }, 2),
  ).toEqual([["b", ["/k"]]]);
  expect(signatureTimesOf([{ timestamp: "t" }, { timestamp: 1 }, null])).toEqual(["t", "", ""]);
});

test.each([
  ["/k/5%", "/k/5%"],
  ["/k/%41", "/k/%41"],
  ["/k/5% é", "/k/5%25%20%C3%A9"],
  ["/k/#?&", "/k/%23%3F&"],
])("escapes the path %s only if HTTP requires it, and recovers it", (path, encoded) => {
  expect([listPagePath(path), historyPagePath(path)]).toEqual([`/list-dir${encoded}`, `/history${encoded}/`]);
  expect(pathsNamedBy(`${encoded}/`)).toContain(path);
  expect(parsePathParameters(`${newestPagePaths([path])[0]}&base=/k/a&path=/k/..`)).toEqual([path]);
});

test.each([
  [1_995, 1],
  [1_996, 2],
])("splits a query whose parameters exceed 4,000 characters (%#)", (length, count) => {
  expect(newestPagePaths(["/".padEnd(1_995, "a"), "/".padEnd(length, "b")])).toHaveLength(count);
});
