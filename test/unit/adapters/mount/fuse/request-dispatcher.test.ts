/** Tests sequences of FUSE requests that Linux generates internally and that an application cannot observe directly. */
import { constants } from "node:os";
import { expect, test } from "vitest";
import { ErrnoError } from "../../../../../adapters/process/libc.ts";
import type { MountFileSystem } from "../../../../../adapters/mount/file-system-interface.ts";
import { OPERATION, putUint64, REQUEST_HEADER_BYTES } from "../../../../../adapters/mount/fuse/protocol.ts";
import { createFuseDispatcher } from "../../../../../adapters/mount/fuse/request-dispatcher.ts";

const [FILE, OFFSET] = [7, 65_536];

function readRequest(number: number, length: number): Buffer {
  const request = Buffer.alloc(REQUEST_HEADER_BYTES + 40);
  request.writeUInt32LE(OPERATION.read, 4);
  putUint64(request, 8, number);
  putUint64(request, 16, FILE);
  putUint64(request, REQUEST_HEADER_BYTES + 8, OFFSET);
  request.writeUInt32LE(length, REQUEST_HEADER_BYTES + 16);
  return request;
}

function optionsFor(files: MountFileSystem): Parameters<typeof createFuseDispatcher>[1] {
  return {
    files,
    defaults: { uid: 0, gid: 0, validMs: 0 },
    usage: () => ({ totalBytes: 0, freeBytes: 0 }),
    deadlineMs: 60_000,
    catchUp: null,
    crashed: (error) => {
      throw error;
    },
  };
}

test("READDIR on a newly opened handle lists a directory from any offset", () => {
  const names = ["a", "b", "c"].map((name, at) => ({
    name,
    attributes: { ino: 10 + at, kind: "file", size: 0, stored: 0, mode: 0o644, names: 1, modifiedNs: 0n },
  }));
  const files = { list: () => names, learnt: () => {} } as unknown as MountFileSystem;
  let listed = "";
  const respond = (_request: number, _errno: number, pieces: readonly Uint8Array[]): void => {
    listed = Buffer.concat(pieces)
      .toString("latin1")
      .replace(/[^a-z.]/g, "");
  };
  const requests = createFuseDispatcher(
    { respond, notify: async () => {}, end: () => {} },
    optionsFor(files),
  );
  const list = (handle: number, from: number): string => {
    const request = Buffer.alloc(REQUEST_HEADER_BYTES + 40);
    request.writeUInt32LE(OPERATION.readdir, 4);
    putUint64(request, REQUEST_HEADER_BYTES, handle);
    putUint64(request, REQUEST_HEADER_BYTES + 8, from);
    request.writeUInt32LE(4_096, REQUEST_HEADER_BYTES + 16);
    requests.handle(request);
    return listed;
  };
  expect(list(1, 0)).toBe("...abc");
  expect(list(2, 3)).toBe("bc");
  requests.fail();
});

test("when Linux itself retries a timed-out read, the mount fails it at once, but contacts the servers again for the next read", async () => {
  const requestedLengths: number[] = [];
  const files = {
    read: (_file: number, _offset: number, length: number) => {
      requestedLengths.push(length);
      return Promise.reject(new ErrnoError("ETIMEDOUT"));
    },
  } as unknown as MountFileSystem;
  let onResponse = (_errno: number): void => {};
  const requests = createFuseDispatcher(
    { respond: (_request, errno) => onResponse(errno), notify: async () => {}, end: () => {} },
    optionsFor(files),
  );
  const errnoOfRead = (number: number, length: number): Promise<number> =>
    new Promise((done) => {
      onResponse = done;
      requests.handle(readRequest(number, length));
    });
  // Linux reads ahead, then retries only the first page. The third read is a new one from the application.
  for (const [number, length] of [131_072, 4_096, 131_072].entries())
    expect(await errnoOfRead(number + 1, length)).toBe(constants.errno.ETIMEDOUT);
  expect(requestedLengths).toEqual([131_072, 131_072]);
  requests.fail();
});
