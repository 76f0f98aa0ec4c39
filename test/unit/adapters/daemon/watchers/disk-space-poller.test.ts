/** Tests the free space and writability checks on real directories. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { createSpaceWatch } from "../../../../../adapters/daemon/watchers/disk-space-poller.ts";
import {
  deviceName,
  checkWritable,
  parseEmergencyReadOnlyDevices,
} from "../../../../../adapters/disk/writability.ts";
import type { DiskSpace } from "../../../../../kernel/boundary/event.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import { until } from "../../../../support/poll-until.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-space-"));
afterAll(() => rmSync(base, { recursive: true, force: true }));

test("the disk space poller reports an error for a missing directory, and none for an existing one", async () => {
  const missing = join(base, "gone") as RootName;
  let volumes: readonly DiskSpace[] = [];
  const watch = createSpaceWatch({
    db: base as RootName,
    roots: () => [missing],
    onMeasured: (found) => {
      volumes = found;
    },
  });
  await until(() => volumes.length === 2);
  watch.close();
  expect(volumes).toEqual([
    expect.objectContaining({ root: null, identity: expect.any(String) }),
    { root: missing, totalBytes: 0, freeBytes: 0, refusal: { code: "missing", detail: "ENOENT" } },
  ]);
  expect(volumes[0]).not.toHaveProperty("refusal");
});

test("checkWritable reports ENOTDIR when the path is a file instead of a directory", async () => {
  const file = join(base, "file");
  writeFileSync(file, "");
  expect(await checkWritable(base)).toBeNull();
  expect(await checkWritable(file)).toEqual({ code: "not_a_directory", detail: "ENOTDIR" });
});

test("finds the devices that the mount table marks with the emergency_ro option", () => {
  const mounts = [
    "46 28 7:0 / /srv/emergency_ro rw,relatime - ext4 /dev/loop0 rw,errors=remount-ro",
    "47 28 259:300 / /srv/b rw,relatime shared:1 - ext4 /dev/nvme0n1p3 rw,errors=remount-ro,emergency_ro",
    "",
  ];
  expect([...parseEmergencyReadOnlyDevices(mounts.join("\n"))]).toEqual(["259:300"]);
  expect([deviceName(0x700n), deviceName(0x11032cn)]).toEqual(["7:0", "259:300"]);
});
