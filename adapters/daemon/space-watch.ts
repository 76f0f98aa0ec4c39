/**
 * Polls the free space and writability of the database and the base directories. Only one poll runs at a time, because
 * a disk may hang.
 */
import { constants, open, readFile, realpath, stat, statfs } from "node:fs/promises";
import type { Space } from "../../kernel/event.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import type { ByteString } from "../../kernel/text.ts";
import { type Mount, MOUNT_TABLE, mountPointsBelow, parseMountTable } from "../disk/mount-table.ts";
import { deviceName, refusalBy, refusalOf, refusalOfStopped, stoppedDevices } from "../disk/refusal.ts";
import { createFreezeWatch, type FreezeWatch } from "./freeze-watch.ts";

const AGAIN_MS = 5_000; // At 100 MB/s, twice the disk reserve is written between two polls.

export type SpaceWatchOptions = {
  readonly db: RootName;
  readonly roots: () => readonly RootName[];
  readonly onMeasured: (places: readonly Space[]) => void;
  readonly freeze?: FreezeWatch;
};

export function createSpaceWatch({
  db,
  roots,
  onMeasured: found,
  freeze = createFreezeWatch(() => performance.now()),
}: SpaceWatchOptions): { measure(): void; close(): void } {
  let looking = false;
  let closed = false;

  let last: readonly Space[] = [];

  function withFrozen(place: Space): Space {
    const [device] = place.identity?.split(":") ?? [];
    return device !== undefined && freeze.isFrozen(device, place.root ?? db)
      ? { ...place, isFrozen: true }
      : place;
  }

  async function look(): Promise<void> {
    if (looking) {
      // The previous poll is still blocked, for example on a lost network disk. Report any frozen disk from its last
      // result.
      const places = last.map(withFrozen);
      return places.some(({ isFrozen }) => isFrozen) ? found(places) : undefined;
    }
    looking = true;
    const wanted = [null, ...new Set(roots())];
    const stopped = await stoppedDevices();
    const table = parseMountTable(await readFile(MOUNT_TABLE, "latin1").catch(() => ""));
    last = await Promise.all(wanted.map((root) => placeOf(root, root ?? db, stopped, table)));
    looking = false;
    if (!closed) found(last.map(withFrozen));
  }

  const timer = setInterval(() => void look(), AGAIN_MS);
  timer.unref();
  void look();
  return {
    measure: () => void look(),
    close() {
      closed = true;
      clearInterval(timer);
    },
  };
}

async function placeOf(
  root: RootName | null,
  path: string,
  stopped: ReadonlySet<string>,
  table: readonly Mount[],
): Promise<Space> {
  try {
    const { bsize, blocks, bavail } = await statfs(path);
    const { dev, ino } = await stat(path, { bigint: true });
    const isStopped = stopped.has(deviceName(dev));
    const refusal = isStopped ? refusalOfStopped() : await refusalOf(path);
    const room = { totalBytes: blocks * bsize, freeBytes: bavail * bsize };
    const mounts = root === null ? [] : await mountPointsAt(path, table).catch(() => []);
    return {
      root,
      ...room,
      identity: `${dev}:${ino}`,
      ...(refusal === null ? {} : { refusal }),
      ...(mounts.length === 0 ? {} : { mounts }),
    };
  } catch (error) {
    return { root, totalBytes: 0, freeBytes: 0, refusal: refusalBy(error) };
  }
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
