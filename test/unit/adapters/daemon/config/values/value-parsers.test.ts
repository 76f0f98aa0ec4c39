/**
 * Tests the parsers for configuration values (durations, integers, lines of `peers.txt`) and the helpers that quote and
 * read text.
 */
import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseDuration } from "../../../../../../adapters/config/duration.ts";
import { formatConfigProblem, quoteForMessage } from "../../../../../../adapters/config/config-problem.ts";
import { parseSize } from "../../../../../../adapters/config/integer.ts";
import { parsePeers } from "../../../../../../adapters/daemon/config/peers-file.ts";
import { readTextFile } from "../../../../../../adapters/config/text-file.ts";

const DAY_MS = 86_400_000;
const DURATION_HINT = 'use a number and a unit, such as "2 days" or "1h 30min"';

test.each([
  ["2 days", 2 * DAY_MS],
  ["1 day", DAY_MS],
  ["2h 30min", 9_000_000],
  ["1day12h", 1.5 * DAY_MS],
  [" 1  week ", 7 * DAY_MS],
  ["1M", 2_630_016_000],
  ["1m", 60_000],
  ["1y", 31_557_600_000],
  ["999us", 0],
  ["999us 1us", 1],
  ["1500 ms", 1_500],
  ["0s", 0],
] as const)("parses the duration %j as %d ms", (text, ms) => {
  expect(parseDuration(text)).toEqual({ ok: true, value: ms });
});

test.each([
  ["2 fortnights", '"fortnights" is not a unit; use ms, s, min, h, days or weeks'],
  ["2 days 10 parsecs", '"parsecs" is not a unit; use ms, s, min, h, days or weeks'],
  ["5s garbage", DURATION_HINT],
  ["-1 day", DURATION_HINT],
  ["+1 day", DURATION_HINT],
  ["1.5 days", DURATION_HINT],
  ["1e99 days", '"e" is not a unit; use ms, s, min, h, days or weeks'],
  ["", DURATION_HINT],
  ["  ", DURATION_HINT],
  ["10", DURATION_HINT],
  ["day", DURATION_HINT],
  ["1 Day", '"Day" is not a unit; use ms, s, min, h, days or weeks'],
  ["1 day, 2 h", DURATION_HINT],
  ["1 0 s", DURATION_HINT],
  ["\u0661 s", DURATION_HINT],
  ["9".repeat(21) + "s", "use a smaller number"],
  ["99999999999999 years", "use a smaller number"],
])("rejects the duration %j", (text, detail) => {
  expect(parseDuration(text)).toEqual({ ok: false, code: "bad_duration", detail });
});

/** Milliseconds per unit. This is an independent copy of the parser's table, used as a reference. */
const UNIT_MS: Readonly<Record<string, number>> = {
  millis: 1,
  msec: 1,
  ms: 1,
  seconds: 1e3,
  second: 1e3,
  secs: 1e3,
  sec: 1e3,
  s: 1e3,
  minutes: 6e4,
  minute: 6e4,
  mins: 6e4,
  min: 6e4,
  m: 6e4,
  hours: 36e5,
  hour: 36e5,
  hrs: 36e5,
  hr: 36e5,
  h: 36e5,
  days: DAY_MS,
  day: DAY_MS,
  d: DAY_MS,
  weeks: 7 * DAY_MS,
  week: 7 * DAY_MS,
  w: 7 * DAY_MS,
  months: 2_630_016e3,
  month: 2_630_016e3,
  M: 2_630_016e3,
  years: 31_557_600e3,
  year: 31_557_600e3,
  y: 31_557_600e3,
};

test("parses a duration as the sum of its number and unit pairs, with any spacing", async () => {
  const space = fc.constantFrom("", " ", "  ", "\t");
  const pair = fc.tuple(space, fc.nat(10_000), space, fc.constantFrom(...Object.keys(UNIT_MS)), space);
  await fc.assert(
    fc.property(fc.array(pair, { minLength: 1, maxLength: 5 }), (pairs) => {
      const text = pairs.map((parts) => parts.join("")).join("");
      const sum = pairs.reduce(
        (total, [, number, , unit]) => total + number * (UNIT_MS[unit] ?? Number.NaN),
        0,
      );
      expect(parseDuration(text)).toEqual({ ok: true, value: sum });
      expect(parseDuration(`${text} 7`).ok).toBe(false);
      expect(parseDuration(`-${text}`).ok).toBe(false);
    }),
  );
});

test.each([
  ["2", 2],
  ["007", 7],
  ["1_000", 1_000],
  ["1_", 1],
  ["0x10", 16],
  ["0xfF", 255],
  ["0o17", 15],
  ["0b101", 5],
  ["1k", 1_000],
  ["2M", 2_000_000],
  ["3G", 3e9],
  ["1ki", 1_024],
  ["1Mi", 1_048_576],
  ["1Gi", 1_073_741_824],
  ["0x10ki", 16_384],
  ["0", 0],
  ["9007199254740991", Number.MAX_SAFE_INTEGER],
] as const)("parses the integer %j as %d", (text, value) => {
  expect(parseSize(text)).toEqual({ ok: true, value });
});

const INTEGER_HINT = "use a whole number, such as 2, 10_000, 0x10 or 4ki";
test.each([
  ["", INTEGER_HINT],
  ["k", INTEGER_HINT],
  ["_", INTEGER_HINT],
  ["_1", INTEGER_HINT],
  ["0x", INTEGER_HINT],
  ["0x_", INTEGER_HINT],
  ["-1", INTEGER_HINT],
  ["1.5", INTEGER_HINT],
  ["1e3", INTEGER_HINT],
  ["1K", INTEGER_HINT],
  ["1KiB", INTEGER_HINT],
  ["1 k", INTEGER_HINT],
  ["100MiB", INTEGER_HINT],
  ["0b2", INTEGER_HINT],
  ["0o8", INTEGER_HINT],
  ["1kk", INTEGER_HINT],
  ["9007199254740992", "use a smaller number"],
  ["9".repeat(81), INTEGER_HINT],
])("rejects the integer %j", (text, detail) => {
  expect(parseSize(text)).toEqual({ ok: false, code: "bad_integer", detail });
});

test("parses an integer to the same value in decimal, hex, octal and binary, and with underscore separators", async () => {
  await fc.assert(
    fc.property(fc.maxSafeNat(), (value) => {
      const decimal = String(value);
      const forms = [decimal, `0x${value.toString(16)}`, `0o${value.toString(8)}`, `0b${value.toString(2)}`];
      for (const form of [...forms, decimal.split("").join("_")]) {
        expect(parseSize(form)).toEqual({ ok: true, value });
      }
    }),
  );
});

const HOST_HINT =
  "write one host name or address per line, such as web1.example.org, 10.0.0.1, ::1 or [::1]:24783";

test("peers.txt: parses names, IPv4, IPv6 and ports among comments, blank lines and CRLF", () => {
  const text =
    "\ufeff# peers\r\nNode-1.example.org\r\n\r\n  10.0.0.1  \n::1\n[FE80::1]\n[::1]:1\nnode_2:65535\n-x";
  expect(parsePeers("peers.txt", text)).toEqual({
    peers: [
      { text: "Node-1.example.org", host: "node-1.example.org", port: null },
      { text: "10.0.0.1", host: "10.0.0.1", port: null },
      { text: "::1", host: "::1", port: null },
      { text: "[FE80::1]", host: "fe80::1", port: null },
      { text: "[::1]:1", host: "::1", port: 1 },
      { text: "node_2:65535", host: "node_2", port: 65_535 },
      { text: "-x", host: "-x", port: null },
    ],
    warnings: [],
  });
});

test.each([
  ["http://node1/", 'peers.txt:1:1: expected a host, but found the URL "http://node1/"'],
  ["  a b", 'peers.txt:1:3: invalid host "a b"'],
  ["node1:", 'peers.txt:1:1: the port must be from 1 to 65535 in "node1:"'],
  ["node1:0", 'peers.txt:1:1: the port must be from 1 to 65535 in "node1:0"'],
  ["node1:65536", 'peers.txt:1:1: the port must be from 1 to 65535 in "node1:65536"'],
  ["[10.0.0.1]", 'peers.txt:1:1: invalid IPv6 address in "[10.0.0.1]"'],
  ["[::1]:x", 'peers.txt:1:1: the port must be from 1 to 65535 in "[::1]:x"'],
  ["::1:24783", 'peers.txt:1:1: invalid host "::1:24783"'],
  [
    "_ciruela._tcp.a:24783",
    'peers.txt:1:1: a port is not allowed after the SRV name in "_ciruela._tcp.a:24783"',
  ],
  ["\u001b[2Jx", 'peers.txt:1:1: invalid host "\\u001b[2Jx"'],
])("peers.txt: skips the invalid line %j with a warning, and reads the next line", (line, message) => {
  const { peers, warnings } = parsePeers("peers.txt", `${line}\ngood`);
  expect(warnings.map(formatConfigProblem)).toEqual([`${message}, line skipped: ${HOST_HINT}`]);
  expect(peers.map(({ host }) => host)).toEqual(["good"]);
});

test.each([
  ["10.0.0.1 # berlin", "10.0.0.1"],
  ["10.0.0.1\t#berlin", "10.0.0.1"],
  ["node1,", "node1"],
  ["node1, node2,node3;", "node1 node2 node3"],
  ["- node1", "node1"],
  ['"node1",', "node1"],
  ["'::1' # own", "::1"],
  ["\u001b[01;34mnode1\u001b[0m", "node1"],
  ["node1:5 ,", "node1:5"],
  [" , ", ""],
])("peers.txt: parses the line %j as the hosts %j", (line, hosts) => {
  const { peers, warnings } = parsePeers("peers.txt", line);
  expect([peers.map(({ text }) => text).join(" "), warnings]).toEqual([hosts, []]);
});

test("peers.txt: truncates the list at 10,000 hosts with a warning", () => {
  const { peers, warnings } = parsePeers("peers.txt", "a\n".repeat(100_000));
  expect(peers.length).toBe(10_000);
  expect(warnings.map(formatConfigProblem)).toEqual([
    "peers.txt:10001:1: more than 10000 hosts: remove some; the rest of the file is ignored",
  ]);
});

test("quotes, truncates and escapes user text in error messages", () => {
  expect(quoteForMessage("a\u009b\u202eb\n")).toBe('"a\\u009b\\u202eb\\n"');
  expect(quoteForMessage("x".repeat(1_000))).toBe(`"${"x".repeat(60)}"...`);
});

test("readTextFile reads a whole file even if stat reports a size of 0, as in /proc", () => {
  const read = readTextFile("/proc/version");
  expect(read).toMatchObject({ kind: "read", bytes: readFileSync("/proc/version") });
  expect(readTextFile("package.json")).toMatchObject({ kind: "read", bytes: readFileSync("package.json") });
});
