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
import { createWatches, WATCHES_BYTES } from "../../adapters/disk/watches.ts";

const folder = mkdtempSync(join(tmpdir(), "ciruela-watches-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

function made(name: string): { readonly path: string; readonly fd: number } {
  const path = join(folder, name);
  mkdirSync(path);
  return { path, fd: openSync(path, "r") };
}

/** Counts this process's open descriptors that refer to the test's directories. */
function openHere(): number {
  return readdirSync("/proc/self/fd").filter((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`).startsWith(folder);
    } catch {
      return false; // the descriptor of readdir itself, now closed
    }
  }).length;
}

test("a descriptor added by one thread can be taken by another, exactly once", () => {
  const list = new SharedArrayBuffer(WATCHES_BYTES);
  const [one, other] = [createWatches(list), createWatches(list)];
  const [first, second] = [made("first"), made("second")];
  one.add(first.fd);
  expect(other.take(second.fd)).toBeUndefined();
  const taken = other.take(first.fd);
  if (taken === undefined) throw new Error("nothing was taken");
  expect(one.take(first.fd)).toBeUndefined();
  for (const fd of [taken, first.fd, second.fd]) closeSync(fd);
  expect(openHere()).toBe(0);
});

test("closes descriptors of deleted directories on the next add, and all others at the end", () => {
  const watches = createWatches(new SharedArrayBuffer(WATCHES_BYTES));
  const [gone, next] = [made("gone"), made("next")];
  watches.add(gone.fd);
  rmdirSync(gone.path);
  closeSync(gone.fd);
  expect(openHere()).toBe(2);
  watches.add(next.fd);
  closeSync(next.fd);
  expect(openHere()).toBe(1);
  watches.closeAll();
  expect(openHere()).toBe(0);
});

test("holds no further descriptor when the list is full", () => {
  const watches = createWatches(new SharedArrayBuffer(WATCHES_BYTES));
  const all = Array.from({ length: WATCHES_BYTES / 4 + 1 }, (_, at) => made(`full-${at}`));
  for (const { fd } of all) watches.add(fd);
  expect(openHere()).toBe(2 * all.length - 1);
  expect(watches.take(all.at(-1)?.fd ?? -1)).toBeUndefined();
  watches.closeAll();
  for (const { fd } of all) closeSync(fd);
  expect(openHere()).toBe(0);
});
