/**
 * Tests the directory descriptors that storage threads hand to each other. Each must be closed exactly once, and none
 * may stay open for a deleted directory.
 */
import {
  closeSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readlinkSync,
  rmdirSync,
  rmSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { SYNC_WATCH_TABLE_BYTES } from "../../../../../adapters/disk/port/sync-watch-table.ts";
import { createSyncWatches } from "../../../../../adapters/disk/port/sync-watches.ts";

const directory = mkdtempSync(join(tmpdir(), "ciruela-watches-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

function createOpenDirectory(name: string): { readonly path: string; readonly fd: number } {
  const path = join(directory, name);
  mkdirSync(path);
  return { path, fd: openSync(path, "r") };
}

/** Counts this process's open descriptors that refer to the test's directories. */
function countOpenDescriptors(): number {
  return readdirSync("/proc/self/fd").filter((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`).startsWith(directory);
    } catch {
      return false; // the descriptor of readdir itself, now closed
    }
  }).length;
}

test("a directory descriptor that one thread adds to the shared table can be taken by another thread exactly once", () => {
  const list = new SharedArrayBuffer(SYNC_WATCH_TABLE_BYTES);
  const [one, other] = [createSyncWatches(list), createSyncWatches(list)];
  const [first, second] = [createOpenDirectory("first"), createOpenDirectory("second")];
  one.add(first.fd);
  expect(other.take(second.fd)).toBeUndefined();
  const taken = other.take(first.fd);
  if (taken === undefined) throw new Error("nothing was taken");
  expect(one.take(first.fd)).toBeUndefined();
  for (const fd of [taken, first.fd, second.fd]) closeSync(fd);
  expect(countOpenDescriptors()).toBe(0);
});

test("the shared descriptor table closes descriptors of deleted directories on the next add, and all others when it is closed", () => {
  const watches = createSyncWatches(new SharedArrayBuffer(SYNC_WATCH_TABLE_BYTES));
  const [deleted, next] = [createOpenDirectory("gone"), createOpenDirectory("next")];
  watches.add(deleted.fd);
  rmdirSync(deleted.path);
  closeSync(deleted.fd);
  expect(countOpenDescriptors()).toBe(2);
  watches.add(next.fd);
  closeSync(next.fd);
  expect(countOpenDescriptors()).toBe(1);
  watches.closeAll();
  expect(countOpenDescriptors()).toBe(0);
});

test("the shared descriptor table does not keep another directory descriptor open when it is full", () => {
  const watches = createSyncWatches(new SharedArrayBuffer(SYNC_WATCH_TABLE_BYTES));
  const all = Array.from({ length: SYNC_WATCH_TABLE_BYTES / 4 + 1 }, (_, at) =>
    createOpenDirectory(`full-${at}`),
  );
  for (const { fd } of all) watches.add(fd);
  expect(countOpenDescriptors()).toBe(2 * all.length - 1);
  expect(watches.take(all.at(-1)?.fd ?? -1)).toBeUndefined();
  watches.closeAll();
  for (const { fd } of all) closeSync(fd);
  expect(countOpenDescriptors()).toBe(0);
});
