/** Tests how the file descriptor limit caps the number of connections. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import {
  connectionLimitFor,
  readOpenFilesLimit,
  parseOpenFilesLimit,
  watcherLimitFor,
} from "../../../../../adapters/daemon/lifecycle/descriptor-limit.ts";

test.each([
  [1_000, 1_048_576, 1_000],
  [1_000, 1_024, 768],
  [1_000, 300, 75],
  [1_000, 64, 16],
  [10, 64, 10],
  [1_000, null, 1_000],
])(
  "with %d connections configured and %d file descriptors, allows %d connections",
  (configured, files, allowed) => {
    expect(connectionLimitFor(configured, files)).toBe(allowed);
  },
);

test.each([
  [null, 4_096],
  [6_352, 4_096],
  [4_096, 1_840],
  [1_024, 48],
])("with %s file descriptors, allows %d watchers", (files, allowed) => {
  expect(watcherLimitFor(4_096, files)).toBe(allowed);
});

test('reads the soft limit from /proc/self/limits, and returns null for "unlimited"', () => {
  const text = readFileSync("/proc/self/limits", "utf8");
  expect(parseOpenFilesLimit(text)).toBe(readOpenFilesLimit());
  const row = "Max open files            64                   4096                 files     \n";
  expect(parseOpenFilesLimit(`Limit Soft Hard Units\n${row}`)).toBe(64);
  expect(parseOpenFilesLimit(row.replace("64  ", "unlimited"))).toBeNull();
});
