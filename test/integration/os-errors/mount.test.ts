/**
 * Injects errors into the local disk under a mount. Each error may fail at most one request, and must not lose an
 * acknowledged change.
 *
 * @module-tag alone
 */
import { ERRNOS, EUCLEAN, type SyscallFault, setFault, withFault } from "./fault-injection.ts";
import * as fs from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { openBlockCache } from "../../../adapters/client/blocks/cache/block-cache.ts";
import { OPERATION, putUint64, REQUEST_HEADER_BYTES } from "../../../adapters/mount/fuse/protocol.ts";
import { createFuseDispatcher } from "../../../adapters/mount/fuse/request-dispatcher.ts";
import { openStateLock } from "../../../adapters/mount/lifecycle/state-lock.ts";
import {
  withSpaceReservation,
  openSpaceReservation,
} from "../../../adapters/mount/commit/space-reservation.ts";
import { createOverlayTree, type OverlayTree } from "../../../adapters/mount/tree/overlay-tree.ts";
import { osErrorName } from "../../../adapters/process/io/os-error.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import {
  withSignatureTimes,
  createInMemoryVersion,
} from "../../unit/adapters/client/blocks/in-memory-version.ts";

const { EDQUOT, EINTR, EIO, ENOLCK, ENOSYS, ESTALE } = constants.errno;
const ROOT = 1;
const top = fs.mkdtempSync(join(fs.existsSync("/dev/shm") ? "/dev/shm" : tmpdir(), "ciruela-errnos-"));
afterAll(() => fs.rmSync(top, { recursive: true }));

const newDirectory = (): string => fs.mkdtempSync(join(top, "mount-"));
const openTree = (changes: string): OverlayTree =>
  createOverlayTree({
    ...withSignatureTimes(createInMemoryVersion({ base: { bytes: "base" } }, 0)),
    changes,
  });

function contentOf(tree: OverlayTree): readonly string[] {
  return tree.list(ROOT).map(({ name, attributes: { ino, size } }) => {
    const pieces = tree.read(ino, 0, size) as readonly Uint8Array[];
    return `${name}: ${Buffer.concat(pieces).toString()}`;
  });
}

function addFile(tree: OverlayTree, name: string): void {
  const file = tree.changes?.createFile(ROOT, name as ByteString, 0o644);
  tree.changes?.write(file?.ino ?? 0, 0, Buffer.from(name));
}

/** Returns a fault that fails only the call at `position`, counted from 0. */
function faultAt(position: number, errno: number): SyscallFault & { hasFired(): boolean } {
  let seen = 0;
  return Object.assign(() => (seen++ === position ? errno : null), { hasFired: () => seen > position });
}

test.each(["open", "write", "read", "fstat", "ftruncate", "fsync", "fdatasync", "statfs"])(
  "a mount returns the original errno or EIO to the application, without crashing, when %s fails with any errno",
  (failing) => {
    const directory = newDirectory();
    const tree = openTree(join(directory, "changes"));
    const reservation = openSpaceReservation(directory, 0);
    const bugs: unknown[] = [];
    let errnos: number[] = [];
    const requests = createFuseDispatcher(
      { respond: (_, errno) => void errnos.push(errno), notify: async () => {}, end: () => {} },
      {
        files: withSpaceReservation(tree, reservation),
        defaults: { uid: 0, gid: 0, validMs: 0 },
        usage: () => ({ totalBytes: fs.statfsSync(directory).blocks, freeBytes: 0 }),
        deadlineMs: 60_000,
        catchUp: null,
        crashed: (error) => bugs.push(error),
      },
    );
    const send = (operation: number, ino: number, fill: (body: Buffer) => unknown = () => {}): void => {
      const request = Buffer.alloc(REQUEST_HEADER_BYTES + 128);
      request.writeUInt32LE(operation, 4);
      putUint64(request, 16, ino);
      fill(request.subarray(REQUEST_HEADER_BYTES));
      requests.handle(request);
    };
    const seen = new Map<number, readonly number[]>();
    for (const errno of ERRNOS) {
      tree.discard();
      addFile(tree, "file");
      const { ino } = tree.find(ROOT, "file" as ByteString);
      errnos = [];
      withFault(
        (syscall) => (syscall === failing ? errno : null),
        () => {
          send(OPERATION.mknod, ROOT, (body) => body.write("new", 16));
          send(OPERATION.write, ino, (body) => body.writeUInt32LE(8, 16));
          send(OPERATION.read, ino, (body) => body.writeUInt32LE(8, 16));
          send(OPERATION.setattr, ino, (body) => body.writeUInt32LE(8, 0)); // truncates the file
          send(OPERATION.fsync, ino);
          send(OPERATION.statfs, ROOT);
        },
      );
      expect(errnos).toHaveLength(6);
      seen.set(errno, [...new Set(errnos.filter((each) => each !== 0))]);
    }
    expect(bugs).toEqual([]);
    for (const [errno, errors] of seen) expect([[errno], [EIO]], `errno ${errno}`).toContainEqual(errors);
    for (const errno of [EDQUOT, ESTALE, EUCLEAN]) expect(seen.get(errno)).toEqual([errno]);
    for (const errno of [ENOSYS, EINTR, 524]) expect(seen.get(errno)).toEqual([EIO]);
    requests.fail();
    reservation.close();
    tree.close();
  },
);

test("a mount loses no saved changes when any system call fails while it loads them", () => {
  for (let position = 0; ; position++) {
    const changes = newDirectory();
    const first = openTree(changes);
    addFile(first, "mine");
    first.close();
    const fault = faultAt(position, EUCLEAN);
    try {
      withFault(fault, () => openTree(changes).close());
    } catch (error) {
      expect(osErrorName(error)).toBe("EUCLEAN");
    }
    const again = openTree(changes);
    expect(contentOf(again), `call ${position}`).toEqual(["base: base", "mine: mine"]);
    again.close();
    if (!fault.hasFired()) break;
  }
});

test.each([EUCLEAN, EDQUOT])(
  "a mount's change journal still matches its tree when any system call fails with errno %d while the journal is rewritten",
  (errno) => {
    for (let position = 0; ; position++) {
      const changes = newDirectory();
      const tree = openTree(changes);
      addFile(tree, "before");
      const fault = faultAt(position, errno);
      try {
        withFault(fault, () => tree.discard());
      } catch (error) {
        expect(osErrorName(error)).not.toBeNull();
      }
      addFile(tree, "after");
      const visible = contentOf(tree);
      tree.close();
      const again = openTree(changes);
      expect(contentOf(again), `call ${position}`).toEqual(visible);
      again.close();
      if (!fault.hasFired()) break;
    }
  },
);

test("locking a mount's state directory throws on ENOLCK instead of assuming that another process holds the lock", () => {
  const lock = openStateLock(newDirectory());
  const refused: SyscallFault = (syscall) => (syscall === "flock" ? ENOLCK : null);
  expect(() => withFault(refused, () => lock.lock())).toThrow(expect.objectContaining({ errno: "ENOLCK" }));
});

test("the block cache does not throw when any of its system calls fails", async () => {
  for (let position = 0; ; position++) {
    const fault = faultAt(position, EUCLEAN);
    const parent = newDirectory();
    setFault(fault);
    try {
      const cache = await openBlockCache(8, parent);
      cache?.put(new Uint8Array(32), 0, Buffer.from("block"));
      await cache?.flush();
      cache?.rescan();
      await cache?.close();
    } finally {
      setFault(null);
    }
    if (!fault.hasFired()) break;
  }
});
