/**
 * Polls the free space and writability of the database and the base directories. Only one poll runs at a time, because
 * a disk may hang.
 */
import { constants, open, readFile, realpath, stat, statfs } from "node:fs/promises";
import { TMPFS_MAGIC } from "../../disk/linux/file-system-types.ts";
import type { DiskSpace } from "../../../kernel/boundary/event.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { type Mount, MOUNT_TABLE, mountPointsBelow, parseMountTable } from "../../disk/linux/mount-table.ts";
import {
  deviceName,
  writeRefusalFromError,
  checkWritable,
  emergencyReadOnlyRefusal,
  emergencyReadOnlyDevices,
} from "../../disk/writability.ts";
import { createFreezeWatch, type FreezeWatch } from "./frozen-disk-probe.ts";

const POLL_INTERVAL_MS = 5_000; // At 100 MB/s, twice the disk reserve is written between two polls.

export type SpaceWatchOptions = {
  readonly db: RootName;
  readonly roots: () => readonly RootName[];
  readonly versionsRootOf?: (root: RootName) => RootName | undefined;
  readonly onMeasured: (volumes: readonly DiskSpace[]) => void;
  readonly freeze?: FreezeWatch;
};

export function createSpaceWatch({
  db,
  roots,
  versionsRootOf,
  onMeasured,
  freeze = createFreezeWatch(() => performance.now()),
}: SpaceWatchOptions): { measure(): void; close(): void } {
  let isPolling = false;
  let closed = false;

  let last: readonly DiskSpace[] = [];

  function withFrozen(volume: DiskSpace): DiskSpace {
    const [device] = volume.identity?.split(":") ?? [];
    return device !== undefined && freeze.isFrozen(device, volume.root ?? db)
      ? { ...volume, isFrozen: true }
      : volume;
  }

  async function poll(): Promise<void> {
    if (isPolling) {
      // The previous poll is still blocked, for example on a lost network disk. Report the last measurements again, and
      // mark any disk that is now frozen.
      const volumes = last.map(withFrozen);
      return volumes.some(({ isFrozen }) => isFrozen) ? onMeasured(volumes) : undefined;
    }
    isPolling = true;
    const directories = [null, ...new Set(roots())];
    const stopped = await emergencyReadOnlyDevices();
    const table = parseMountTable(await readFile(MOUNT_TABLE, "latin1").catch(() => ""));
    const measure = async (root: RootName | null): Promise<DiskSpace> => {
      const volume = await measureVolume(root, root ?? db, stopped, table);
      const versions = root === null ? undefined : versionsRootOf?.(root);
      const versionMounts =
        versions === undefined ? [] : await mountPointsAt(versions, table).catch(() => []);
      return versionMounts.length === 0 ? volume : { ...volume, versionMounts };
    };
    last = await Promise.all(directories.map(measure));
    isPolling = false;
    if (!closed) onMeasured(last.map(withFrozen));
  }

  const timer = setInterval(() => void poll(), POLL_INTERVAL_MS);
  timer.unref();
  void poll();
  return {
    measure: () => void poll(),
    close() {
      closed = true;
      clearInterval(timer);
    },
  };
}

async function measureVolume(
  root: RootName | null,
  path: string,
  stopped: ReadonlySet<string>,
  table: readonly Mount[],
): Promise<DiskSpace> {
  try {
    const { bsize, blocks, bavail, files, ffree, type } = await statfs(path);
    const { dev, ino } = await stat(path, { bigint: true });
    const isStopped = stopped.has(deviceName(dev));
    const refusal = isStopped ? emergencyReadOnlyRefusal() : await checkWritable(path);
    const space = { totalBytes: blocks * bsize, freeBytes: bavail * bsize };
    const mounts = root === null ? [] : await mountPointsAt(path, table).catch(() => []);
    const mountPoint = root === null ? undefined : await mountPointOf(path, table);
    const layers = table.filter((mount) => mount.path === mountPoint).length;
    return {
      root,
      ...space,
      // A file system without an inode limit reports zeros, like Btrfs, or a placeholder for the free count.
      ...(ffree >= 0 && ffree < files
        ? { inodes: { total: files, free: ffree, countsLinks: type === TMPFS_MAGIC } }
        : {}),
      ...(mountPoint === undefined ? {} : { mountPoint }),
      ...(layers > 1 ? { layers } : {}),
      identity: `${dev}:${ino}`,
      ...(refusal === null ? {} : { refusal }),
      ...(mounts.length === 0 ? {} : { mounts }),
    };
  } catch (error) {
    return { root, totalBytes: 0, freeBytes: 0, refusal: writeRefusalFromError(error) };
  }
}

/** Returns the innermost mount point that contains `path`. */
async function mountPointOf(path: string, table: readonly Mount[]): Promise<ByteString | undefined> {
  const real = `${await realpath(path, "latin1")}/`;
  const around = table.filter((mount) => mount.path === "/" || real.startsWith(`${mount.path}/`));
  return around.toSorted((a, b) => b.path.length - a.path.length)[0]?.path as ByteString | undefined;
}

/**
 * Lists the mount points below `path`. Opens the directory only if there are any, because an open descriptor makes
 * `umount` fail.
 */
async function mountPointsAt(path: string, table: readonly Mount[]): Promise<readonly ByteString[]> {
  const prefix = `${await realpath(path, "latin1")}/`;
  if (!table.some((mount) => mount.path.startsWith(prefix))) return [];
  const directory = await open(path, constants.O_RDONLY | constants.O_DIRECTORY);
  try {
    return mountPointsBelow(directory.fd, table) as readonly ByteString[];
  } finally {
    await directory.close();
  }
}
