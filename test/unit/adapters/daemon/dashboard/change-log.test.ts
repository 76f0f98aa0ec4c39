/** Tests the dashboard's log of recent changes, in memory and in `changes.jsonl`. */
import { appendFileSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { openChangeLog } from "../../../../../adapters/daemon/dashboard/change-log-file.ts";
import { createChangeLog, type ChangeLog } from "../../../../../adapters/daemon/dashboard/change-log.ts";

const KEY = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"; // RFC 8032, section 7.1
const SIZES = { fetched_bytes: 1, linked_bytes: 2 };
const directories: string[] = [];
afterEach(() => {
  for (const createDirectory of directories.splice(0)) rmSync(createDirectory, { recursive: true });
});

function createDirectory(): string {
  const path = mkdtempSync(join(tmpdir(), "ciruela-history-"));
  directories.push(path);
  return path;
}

function recordStored(changeLog: ChangeLog, path: string, image: string): void {
  changeLog.trace("download_done", { path, image, timestamp: 5, ...SIZES });
}

test("the change log attributes a stored image to the key and client that uploaded it, never to those of another upload", () => {
  const changeLog = createChangeLog([], () => 70);
  const upload = {
    path: "/site/x",
    image: "a",
    timestamp: 5,
    key: KEY,
    key_comment: "anna@build",
    client: "10.0.0.9:1",
  };
  changeLog.trace("upload_learnt", { path: "/site/x", image: "a", timestamp: 5, peer: "10.0.0.2:24783" });
  changeLog.trace("upload_accepted", upload);
  changeLog.trace("upload_learnt", { path: "/site/y", image: "b", timestamp: 5, peer: "10.0.0.2:24783" });
  recordStored(changeLog, "/site/x", "a");
  recordStored(changeLog, "/site/y", "c"); // recovered at startup, after another version was announced
  changeLog.trace("image_removed", { path: "/site/x", image: "a", timestamp: 5 });
  changeLog.trace("download_aborted", { path: "/site/y", image: "b", reason: "no_source" });
  const common = { at: 70, path: "/site/x", image: "a" };
  expect(changeLog.after(0)).toEqual([
    {
      ...common,
      number: 1,
      what: "stored",
      signed: 5,
      ...SIZES,
      key: expect.stringMatching(/^SHA256:/) as string,
      key_comment: "anna@build",
      client: "10.0.0.9:1",
    },
    { number: 2, at: 70, path: "/site/y", what: "stored", image: "c", signed: 5, ...SIZES },
    { ...common, number: 3, what: "removed", signed: 5 },
    {
      number: 4,
      at: 70,
      path: "/site/y",
      what: "given_up",
      image: "b",
      peer: "10.0.0.2:24783",
      reason: "no_source",
    },
  ]);
});

test("the change log retains only the latest changes, and returns those after a given sequence number", () => {
  const changeLog = createChangeLog([], () => 0, 3);
  const numbersAfter = (number: number) => changeLog.after(number).map((each) => each.number);
  expect(numbersAfter(0)).toEqual([]);
  for (let at = 1; at <= 20; at++) {
    recordStored(changeLog, `/site/${at}`, "a");
    expect(numbersAfter(0)).toEqual([at - 2, at - 1, at].filter((number) => number > 0));
    expect(numbersAfter(at - 1)).toEqual([at]);
    expect(numbersAfter(at)).toEqual([]);
  }
});

test("the change log is restored after a restart, even when a crash has left its last line incomplete", async () => {
  const db = createDirectory();
  const first = openChangeLog(db, () => 1);
  recordStored(first, "/site/x", "a");
  await first.save();
  recordStored(first, "/site/y", "b");
  await Promise.all([first.save(), first.save()]);
  appendFileSync(join(db, "changes.jsonl"), '\n{"number":3,"at":1,"pa');

  const second = openChangeLog(db, () => 2);
  expect(second.after(0).map(({ number, path }) => [number, path])).toEqual([
    [1, "/site/x"],
    [2, "/site/y"],
  ]);
  recordStored(second, "/site/z", "c");
  await second.save();
  expect(openChangeLog(db, () => 3).after(2)).toEqual([
    { number: 3, at: 2, path: "/site/z", what: "stored", image: "c", signed: 5, ...SIZES },
  ]);
});

test("changes.jsonl never has more than twice as many lines as the change log retains", async () => {
  const db = createDirectory();
  const changeLog = openChangeLog(db, () => 1);
  for (let round = 0; round < 5; round++) {
    for (let at = 0; at < 5_000; at++) recordStored(changeLog, "/site/x", "a");
    await changeLog.save();
  }
  const lines = readFileSync(join(db, "changes.jsonl"), "utf8").trim().split("\n");
  expect(lines.length).toBeLessThanOrEqual(20_000);
  expect(JSON.parse(lines.at(-1) ?? "")).toMatchObject({ number: 25_000 });
  expect(openChangeLog(db, () => 1).after(0).length).toBe(10_000);
});

test("the change log keeps changes in memory when changes.jsonl cannot be written", async () => {
  const changeLog = openChangeLog("/nowhere/at/all", () => 1);
  recordStored(changeLog, "/site/x", "a");
  await changeLog.save();
  expect(changeLog.after(0).length).toBe(1);
});
