/**
 * Tests the pool of storage threads: buffer transfer, locking, queue limits, startup and failure. Most tests use the
 * stub routines in `stub-storage-routines.mjs`.
 *
 * @module-tag full
 */
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import type { Worker } from "node:worker_threads";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { openStorageThreadPool, type StorageThreadPool } from "../../../../adapters/disk/storage-threads.ts";
import type { BlockHash, ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import { STORAGE_QUEUE_MAX } from "../../../../kernel/storage/lock-scheduler.ts";
import type { DiskRequest, ImageLocation } from "../../../../kernel/storage/disk-requests.ts";
import { type ByteString, toHex } from "../../../../kernel/core/base/text.ts";
import type { DiskResult } from "../../../../kernel/storage/disk-results.ts";
import { digestBytes } from "../../../support/reference-hashes.ts";
import { writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { build } from "../../../support/ensure-built.ts";

const BLOCK_BYTES = 32_768;
const directory = mkdtempSync(join(tmpdir(), "ciruela-threads-"));
const location: ImageLocation = { path: "/site/a" as VPath, root: directory as RootName };
const image = "ab".repeat(32) as ImageId;

let storage: StorageThreadPool;
const crashes: Error[] = [];
beforeAll(build);
afterEach(() => storage.close());
afterAll(() => rmSync(directory, { recursive: true, force: true }));

async function openPool(threads: number): Promise<void> {
  crashes.length = 0;
  storage = await openStorageThreadPool({
    threads,
    concurrentFlushes: 2,
    program: new URL("./stub-storage-routines.mjs", import.meta.url).href,
    context: { image },
    died: (error) => crashes.push(error),
  });
}

const run = (request: DiskRequest) => new Promise<DiskResult>((done) => storage.run(request, done));

function writeBlock(bytes: Uint8Array, offset: number, hash: string): DiskRequest {
  return {
    kind: "write_block",
    place: location,
    image,
    stage: "s",
    file: "file" as ByteString,
    offset,
    hash: hash as BlockHash,
    bytes,
  };
}

function readBlock(offset: number, length: number, file = "file"): DiskRequest {
  return { kind: "read_block", place: location, stage: null, file: file as ByteString, offset, length };
}

test("storage threads write and read back blocks that are views of one buffer, without detaching the caller's buffer", async () => {
  await openPool(2);
  writeFileSync(join(directory, "file"), "");
  const slab = Buffer.alloc(8 * BLOCK_BYTES);
  for (let at = 0; at < slab.length; at++) slab[at] = (at >> 15) + at;
  const blocks = Array.from({ length: 8 }, (_, at) =>
    slab.subarray(at * BLOCK_BYTES, (at + 1) * BLOCK_BYTES),
  );
  const written = await Promise.all(
    blocks.map((bytes, at) =>
      run(writeBlock(bytes, at * BLOCK_BYTES, toHex(digestBytes("blake2b/256", bytes)))),
    ),
  );
  expect(written.every((result) => result.ok)).toBe(true);
  expect(slab.length).toBe(8 * BLOCK_BYTES); // a transferred buffer would be empty
  expect(readFileSync(join(directory, "file")).equals(slab)).toBe(true);
  const read = await run(readBlock(3 * BLOCK_BYTES, BLOCK_BYTES));
  expect(
    read.ok &&
      read.value.kind === "bytes" &&
      Buffer.from(read.value.bytes).equals(slab.subarray(3 * BLOCK_BYTES, 4 * BLOCK_BYTES)),
  ).toBe(true);
});

test("the storage thread pool returns an error code for a block hash mismatch and for a missing file", async () => {
  await openPool(1);
  writeFileSync(join(directory, "file"), "");
  const wrong = await run(writeBlock(new Uint8Array(5), 0, "00".repeat(32)));
  expect(wrong).toEqual({ ok: false, code: "block_hash_mismatch", detail: "file" });
  expect(readFileSync(join(directory, "file")).length).toBe(0);
  const missing = await run(readBlock(0, 1, "absent"));
  expect(missing).toEqual({
    ok: false,
    code: "missing",
    detail: expect.stringMatching(/^open_file: ENOENT at \/.+/),
  });
});

test("a storage thread receives the pool's startup context, and returns an index with its typed arrays intact", async () => {
  await openPool(1);
  const result = await run({ kind: "load_index", image });
  expect(result).toEqual({
    ok: true,
    value: { kind: "index", index: { image, kinds: Uint8Array.of(0, 1) } },
  });
});

test("a long storage routine yields to reads on the same thread at its checkpoints", async () => {
  await openPool(1);
  writeFileSync(join(directory, "file"), "abc");
  const other: ImageLocation = { path: "/site/b" as VPath, root: location.root };
  let longEnded = false;
  const long = run({ kind: "delete_old", place: other, stage: "s" }).then(() => {
    longEnded = true;
  });
  for (let each = 0; each < 20; each++) expect((await run(readBlock(0, 3))).ok).toBe(true);
  expect(longEnded).toBe(false);
  await long;
});

test("the storage thread pool runs conflicting requests for the same path one after the other", async () => {
  await openPool(3);
  const order: string[] = [];
  writeFileSync(join(directory, "file"), "abc");
  await Promise.all([
    run({ kind: "delete_old", place: location, stage: "s" }).then(() => order.push("alone")),
    run(readBlock(0, 3)).then(() => order.push("read, which waited")),
  ]);
  expect(order).toEqual(["alone", "read, which waited"]);
});

test("the storage thread pool fails a request with queue_full when its queue is full, and completes the queued ones", async () => {
  await openPool(2);
  writeFileSync(join(directory, "file"), "abc");
  const results = Array.from({ length: STORAGE_QUEUE_MAX }, () => run(readBlock(0, 3)));
  const rejected: DiskResult[] = [];
  storage.run(readBlock(0, 3), (result) => rejected.push(result));
  expect(rejected).toEqual([]); // As in the simulator, no request completes before `run` returns.
  expect((await Promise.all(results)).every((result) => result.ok)).toBe(true);
  expect(rejected).toMatchObject([{ ok: false, code: "queue_full" }]);
});

test("the storage thread pool starts a second thread only for concurrent requests, and never exceeds its thread limit", async () => {
  await openPool(2);
  const threadOfRequest = async () => {
    const result = await run({ kind: "list_index_folders" });
    return result.ok ? "" : result.detail;
  };
  const seen = new Set<string>();
  for (let each = 0; each < 20; each++) seen.add(await threadOfRequest());
  expect(seen.size).toBe(1);
  while (seen.size < 2)
    for (const thread of await Promise.all([threadOfRequest(), threadOfRequest()])) seen.add(thread);
  for (let each = 0; each < 20; each++)
    for (const thread of await Promise.all([threadOfRequest(), threadOfRequest(), threadOfRequest()]))
      seen.add(thread);
  expect(seen.size).toBe(2);
});

test("the storage thread pool calls the progress callback of a long disk request, but not of a short one", async () => {
  await openPool(1);
  const progress: string[] = [];
  const long = { kind: "delete_old", place: location, stage: "s" } as const;
  const ended = [1, 2].map(
    (each) => new Promise((done) => storage.run(long, done, () => progress.push(`long ${each}`))),
  );
  await new Promise((done) => storage.run({ kind: "load_index", image }, done, () => progress.push("short")));
  await Promise.all(ended);
  expect(progress.length).toBeGreaterThan(0);
  expect(progress).not.toContain("short");
});

test("a thread keeps serving reads after a read from a deleted stage", async () => {
  let died: (error: Error) => void = () => {};
  const crash = new Promise<Error>((done) => (died = done));
  storage = await openStorageThreadPool({ threads: 1, context: {}, died });
  writeFileTree(join(directory, "a"), { file: "x" });
  const blocks = { files: ["file" as ByteString], offsets: [0], lengths: [1] };
  for (const stage of ["gone", null, "gone", null]) {
    const read = await Promise.race([run({ kind: "read_blocks", place: location, stage, ...blocks }), crash]);
    const bytes = stage === null ? Uint8Array.of(120) : new Uint8Array();
    expect(read).toEqual({ ok: true, value: { kind: "bytes", bytes } });
  }
});

test("closing the pool while another thread is starting does not abort the process", async () => {
  for (let waitMs = 0; waitMs <= 120; waitMs += 15) {
    await openPool(2);
    for (let nth = 0; nth < 2; nth++) storage.run({ kind: "list_index_folders" }, () => {});
    await new Promise((done) => setTimeout(done, waitMs));
    await storage.close();
    expect(crashes).toEqual([]);
  }
});

test("the storage thread pool keeps working on its first thread when an additional thread fails to start", async () => {
  const program = join(directory, "removed-program.mjs");
  const stubModule = fileURLToPath(new URL("./stub-storage-routines.mjs", import.meta.url));
  symlinkSync(stubModule, program);
  crashes.length = 0;
  const died = (error: Error): void => void crashes.push(error);
  storage = await openStorageThreadPool({
    threads: 2,
    program: pathToFileURL(program).href,
    context: {},
    died,
  });
  rmSync(program);
  const failure = once(process, "worker").then(([worker]) => once(worker as Worker, "error"));
  const list = (): Promise<DiskResult> => run({ kind: "list_index_folders" });
  await Promise.all([list(), list(), failure]);
  expect(await run({ kind: "load_index", image })).toMatchObject({ ok: true });
  expect(crashes).toEqual([]);
});

test("the storage thread pool reports an uncaught exception in a thread, so that the process can exit", async () => {
  await openPool(1);
  storage.run({ kind: "seal_index", tree: {} as never }, () => {});
  while (crashes.length === 0) await new Promise((done) => setTimeout(done, 5));
  await storage.close();
  expect(crashes.map(({ message }) => message)).toEqual(["planted bug"]);
});

test("the storage thread pool fails to open when the module with the storage routines cannot be loaded", async () => {
  const opening = openStorageThreadPool({
    threads: 1,
    program: "file:///absent.mjs",
    context: null,
    died: () => {},
  });
  await expect(opening).rejects.toThrow("absent.mjs");
});

test("a large network frame of blocks is transferred to a storage thread without being copied", async () => {
  await openPool(1);
  writeFileSync(join(directory, "file"), "");
  const frame = new Uint8Array(3 * BLOCK_BYTES + 9).fill(7);
  const bytes = frame.subarray(9);
  const written = await run({
    kind: "write_blocks",
    place: location,
    stage: "s",
    files: Array.from({ length: 3 }, () => "file" as ByteString),
    offsets: [0, BLOCK_BYTES, 2 * BLOCK_BYTES],
    lengths: [BLOCK_BYTES, BLOCK_BYTES, BLOCK_BYTES],
    hashes: new Uint8Array(96),
    bytes,
  });
  expect(written).toMatchObject({ ok: true });
  expect(readFileSync(join(directory, "file")).equals(Buffer.alloc(3 * BLOCK_BYTES, 7))).toBe(true);
  expect(frame.buffer.byteLength).toBe(0);
});
