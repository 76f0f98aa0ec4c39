/** Tests the detection of frozen file systems, which uses a probe that blocks until the file system is thawed. */
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import {
  createFreezeWatch,
  probeWithRmdir,
} from "../../../../../adapters/daemon/watchers/frozen-disk-probe.ts";
import { createSpaceWatch } from "../../../../../adapters/daemon/watchers/disk-space-poller.ts";
import type { DiskSpace } from "../../../../../kernel/boundary/event.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-freeze-"));
afterAll(() => rmSync(base, { recursive: true, force: true }));

test("the freeze detector runs one probe per device, and reports the device as frozen once its probe has blocked for a minute", () => {
  let seconds = 0;
  const probes: (() => void)[] = [];
  const watch = createFreezeWatch(
    () => seconds * 1_000,
    (_, finish) => void probes.push(finish),
  );
  const isFrozenAt = (second: number, directory = "/a"): boolean => {
    seconds = second;
    return watch.isFrozen("7", directory);
  };
  expect([
    isFrozenAt(0),
    isFrozenAt(30),
    isFrozenAt(75, "/b"),
    isFrozenAt(90),
    isFrozenAt(900, "/b"),
    probes.length,
  ]).toEqual([false, false, false, true, true, 1]);
  probes[0]?.();
  expect([isFrozenAt(905), probes.length]).toEqual([false, 2]);
});

test("the rmdir probe for frozen file systems finishes without modifying the directory, even if the directory is missing", async () => {
  const { mtimeMs } = statSync(base);
  for (const directory of [base, join(base, "gone")])
    await new Promise<void>((done) => probeWithRmdir(directory, done));
  expect([readdirSync(base), statSync(base).mtimeMs]).toEqual([[], mtimeMs]);
});

test("the disk space poller marks a volume as frozen when the freeze detector reports it", async () => {
  const root = base as RootName;
  const freeze = { isFrozen: (_: string, directory: string) => directory === root };
  const volumes = await new Promise<readonly DiskSpace[]>((onMeasured) => {
    const watch = createSpaceWatch({ db: tmpdir() as RootName, roots: () => [root], freeze, onMeasured });
    onTestFinished(() => watch.close());
  });
  expect(volumes.map(({ isFrozen }) => isFrozen)).toEqual([undefined, true]);
});
