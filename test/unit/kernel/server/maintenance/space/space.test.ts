/** Tests the threshold for low disk space, and the start-up error for an unwritable database disk. */
import { expect, test } from "vitest";
import {
  isBelowReserve,
  RESERVE_BYTES_MAX,
} from "../../../../../../kernel/server/maintenance/space/free-space-monitor.ts";
import { FsFailure, type RootName } from "../../../../../../kernel/storage/io/syscall-types.ts";
import { routineFor } from "../../../../../../kernel/storage/request-table.ts";

const GIB = 2 ** 30;

test.each([
  [64 * GIB, RESERVE_BYTES_MAX - 1, true],
  [64 * GIB, RESERVE_BYTES_MAX, false],
  [32_000_000, 999_999, true],
  [32_000_000, 1_000_000, false],
  [0, 0, false],
])(
  "`isBelowReserve` for a disk of %i bytes with %i bytes free returns %s",
  (totalBytes, freeBytes, expected) => {
    expect(isBelowReserve({ root: null, totalBytes, freeBytes })).toBe(expected);
  },
);

test("names the database directory and the remedy when a read-only disk prevents start-up", () => {
  const routine = routineFor({ kind: "recover", keys: [], tag: "a" }, { db: "/srv/db" as RootName });
  routine.next();
  expect(routine.throw(new FsFailure("read_only", "root", "EROFS")).value).toEqual({
    ok: false,
    code: "read_only",
    detail:
      "/srv/db: the file system is read-only (read_only: root: EROFS); add the directory to ReadWritePaths= in the systemd unit and restart, or check the kernel log (dmesg) and remount it read-write",
  });
});
