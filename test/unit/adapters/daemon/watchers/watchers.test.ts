/**
 * Tests the daemon's background watchers (peer names, configuration files, disk space) and the log's line sink.
 *
 * @module-tag ci
 */
import {
  closeSync,
  mkdtempSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  statfsSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, expect, onTestFinished, test, vi } from "vitest";
import type { PeerEntry } from "../../../../../adapters/daemon/config/peers-file.ts";
import { createFileWatch } from "../../../../../adapters/daemon/watchers/file-watch.ts";
import { createPeerWatch, type PeerWatch } from "../../../../../adapters/daemon/watchers/peer-resolver.ts";
import { createSpaceWatch } from "../../../../../adapters/daemon/watchers/disk-space-poller.ts";
import { createLineSink } from "../../../../../adapters/process/io/line-sink.ts";
import type { DiskSpace } from "../../../../../kernel/boundary/event.ts";
import type { Address } from "../../../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import { until } from "../../../../support/poll-until.ts";

const directory = mkdtempSync(join(tmpdir(), "ciruela-watch-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

let watch: PeerWatch | null = null;
afterEach(() => watch?.close());

const entry = (host: string, port: number | null = null): PeerEntry => ({ text: host, host, port });

test("the peer resolver retries a failed name within seconds, and keeps the last addresses of a name that stops resolving", async () => {
  const clock = { mono: 0 };
  const records = new Map<string, readonly string[]>([["a:1", ["10.0.0.1:1"]]]);
  const lookups: string[] = [];
  const updates: string[] = [];
  let version = "";
  watch = createPeerWatch({
    port: 1,
    mono: () => clock.mono,
    names: {
      version: () => version,
      resolve(name, done) {
        lookups.push(name);
        done((records.get(name) ?? []) as readonly Address[]);
      },
    },
    resolved: ({ peers }) => updates.push(peers.map((peer) => `${peer.name}=${peer.address}`).join(" ")),
  });
  watch.replace([entry("a"), entry("::1", 7), entry("b")]);
  expect(lookups).toEqual(["a:1", "[::1]:7", "b:1"]);
  expect(updates).toEqual(["a=10.0.0.1:1"]);

  records.set("b:1", ["10.0.0.1:1", "10.0.0.2:1"]);
  clock.mono = 2_000;
  await until(() => updates.length === 2);
  expect(lookups.slice(3)).toEqual(["[::1]:7", "b:1"]);
  expect(updates[1]).toBe("a=10.0.0.1:1 b=10.0.0.2:1"); // a duplicate address belongs to the first name

  records.delete("a:1");
  clock.mono = 61_000;
  await until(() => lookups.filter((name) => name === "a:1").length === 2);
  expect(updates[2]).toBe(updates[1]); // the failing name keeps its last address
  watch.replace([entry("b")]);
  expect(updates[3]).toBe("b=10.0.0.1:1 b=10.0.0.2:1");

  records.set("b:1", ["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"]);
  version = "other name servers";
  await until(() => updates.length === 5);
  expect(updates[4]).toContain("b=10.0.0.3:1");
});

test("the file watcher notices a file replaced by a rename without waiting for its timer", async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  onTestFinished(() => void vi.useRealTimers());
  let polls = 0;
  const files = createFileWatch([directory, join(directory, "absent")], () => {
    polls += 1;
  });
  writeFileSync(join(directory, "master.key.new"), "x");
  renameSync(join(directory, "master.key.new"), join(directory, "master.key"));
  await until(() => polls === 1);
  files.close();
});

test("the disk space poller reports the database and every base directory, including a missing one", async () => {
  const updates: (readonly DiskSpace[])[] = [];
  const [db, root] = [directory as RootName, join(directory, "absent") as RootName];
  const space = createSpaceWatch({
    db,
    roots: () => [root, db, db],
    onMeasured: (volumes) => updates.push(volumes),
  });
  await until(() => updates.length === 1);
  space.close();
  expect(updates[0]?.map((each) => [each.root, each.refusal?.code])).toEqual([
    [null, undefined],
    [root, "missing"],
    [db, undefined],
  ]);
  const { bsize, blocks } = statfsSync(directory);
  expect(updates[0]?.[0]).toMatchObject({ totalBytes: bsize * blocks, freeBytes: expect.any(Number) });
});

test("the log's line writer writes lines in order, and does not throw when the disk is full", () => {
  const file = join(directory, "log");
  const fd = openSync(file, "w");
  const sink = createLineSink(fd);
  sink.write("one\n");
  sink.write("twö\n");
  expect(readFileSync(file, "utf8")).toBe("one\ntwö\n");
  closeSync(fd);
  const full = openSync("/dev/full", "w");
  const blocked = createLineSink(full);
  blocked.write("lost\n");
  blocked.write("lost\n");
  expect(blocked.droppedCount()).toBe(0);
  closeSync(full);
});
