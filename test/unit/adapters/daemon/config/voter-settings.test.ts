import { expect, test } from "vitest";
import { parseServerFile } from "../../../../../adapters/daemon/config/server-file.ts";
import { settingsOf } from "../../../../../kernel/boundary/config.ts";

const parse = (text: string) => parseServerFile("server.yaml", Buffer.from(text));

test.each([
  [
    "directories:\n  site:\n    voters: [web1, 10.0.0.2:24783, '[fd00::3]:1']\n",
    ["web1", "10.0.0.2:24783", "[fd00::3]:1"],
  ],
  ["\ufeffvoters:\r\n  - web1\r\n  - web2\r\n", ["web1", "web2"]],
  ["voters: web1, web2 web3\n", ["web1", "web2", "web3"]],
  ["voters: [web1]\ndirectories:\n  site: {keep-versions: 1}\n", ["web1"]],
  ["voters: [web1]\ndirectories:\n  site: {voters: auto}\n", undefined],
])("parses the voters from %j", (text, voters) => {
  expect(settingsOf(parse(text).settings, "site").voters).toEqual(voters);
});

test.each([
  ["voter-count: 3\ndirectories:\n  site: {voters: auto}\n", 3],
  ["voter-count: 3\ndirectories:\n  site: {voter-count: off}\n", 0],
  ["voter-count: 0\n", 0],
  ["directories:\n  other: {voter-count: 9}\n", undefined],
])("parses the voter count from %j", (text, count) => {
  expect(settingsOf(parse(text).settings, "site").voterCount).toBe(count);
});

test.each([
  ["voters: [web1, WEB1]\n", /listed twice/],
  ["voters: [web1, {a: b}]\n", /is not a server/],
  ["voters: []\n", /voters/],
  ["voters: [a, b, c, d, e, f, g, h, i, j]\n", /at most 9/],
  ["voter-count: 2\n", /use 1, 3/],
  ["voter-count: 11\n", /use 1, 3/],
  ["force-voters: true\n", /use the number/],
])("refuses %j", (text, message) => {
  const result = parse(text);
  expect(result.ok).toBe(false);
  expect(JSON.stringify(result)).toMatch(message);
});
