/**
 * Tests how the uploader handles a source file that is modified or deleted after it was hashed, but before the servers
 * have its blocks.
 */
import { expect, test } from "vitest";
import type { ConnId } from "../../../../../../kernel/core/model/ids.ts";
import { didUploadsSucceed } from "../../../../../../kernel/client/upload/uploader.ts";
import type { DiskResult, DiskValue } from "../../../../../../kernel/storage/disk-results.ts";
import { hashOfNumber, imageOf, indexOf } from "../../../node-rig.ts";
import { UploaderTestBench, IMAGE, scanValueOf } from "../uploader-test-bench.ts";

const BLOCKS = 2;
const SOURCE_CHANGED: DiskResult = { ok: false, code: "source_changed", detail: "/file" };

/**
 * Returns a test bench in which the servers have accepted every upload. Each source has one file of `BLOCKS` blocks.
 */
function createAcceptedBench(...sources: readonly string[]) {
  const bench = new UploaderTestBench(sources, [...sources, "seal_index"]);
  for (
    let held = bench.heldDiskRequests.shift(), sealed = 0;
    held !== undefined;
    held = bench.heldDiskRequests.shift()
  ) {
    const image = sealed === 0 ? IMAGE : imageOf(sealed);
    const value: DiskValue = scanValueOf(held.request.kind) ?? {
      kind: "sealed",
      index: indexOf(image, BLOCKS),
      text: new Uint8Array(3),
    };
    if (value.kind === "sealed") sealed += 1;
    bench.feed({ kind: "disk_done", op: held.op, result: { ok: true, value } });
  }
  const conns = new Set(bench.uploadRequests.map((_, at) => bench.accept(at)));
  return { bench, conns: [...conns] };
}

/** Sends a block request from a server, and completes the resulting disk read with `result`. */
function requestBlock(bench: UploaderTestBench, conn: ConnId | undefined, result: DiskResult): void {
  if (conn === undefined) throw new Error("no server has accepted the upload");
  const request = { type: "GetBlock", hash: hashOfNumber(1), hint: null } as const;
  bench.deliver(conn, { kind: "request", id: 9, request });
  const read = bench.heldDiskRequests.shift();
  expect(read?.request).toMatchObject({ kind: "read_source", file: "/file", hash: hashOfNumber(1) });
  if (read !== undefined) bench.feed({ kind: "disk_done", op: read.op, result });
}

test("an upload fails immediately and names the local file when that file has changed since it was hashed", () => {
  const { bench, conns } = createAcceptedBench("a");
  requestBlock(bench, conns[0], SOURCE_CHANGED);
  expect(bench.replies.at(-1)).toMatchObject({ id: 9, response: { type: "Error" } });
  expect(bench.reports.slice(-2)).toMatchObject([
    { type: "error", code: "changed_while_uploaded", detail: "/file", source: "a" },
    { type: "finished", ok: false, why: "source" },
  ]);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, false]);
});

test("reports a failed disk read as an I/O error", () => {
  const { bench, conns } = createAcceptedBench("a");
  requestBlock(bench, conns[0], { ok: false, code: "io", detail: "read: EIO at /file" });
  expect(bench.reports.at(-2)).toMatchObject({ type: "error", code: "io", detail: "read: EIO at /file" });
  expect(bench.stopped).toBe(true);
});

test("an upload continues after a local file changes if one server already has the whole image", () => {
  const { bench, conns } = createAcceptedBench("a");
  const [first, second] = conns;
  if (first === undefined || second === undefined)
    throw new Error("expected two servers to accept the upload");
  bench.sendReceipt(first, 1, null);
  requestBlock(bench, second, SOURCE_CHANGED);
  expect([bench.stopped, bench.reports.some(({ type }) => type === "error")]).toEqual([false, false]);
  bench.sendReceipt(second, 2, null);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, why: "received" });
});

test("treats EMFILE as transient and serves the block when the server retries", () => {
  const { bench, conns } = createAcceptedBench("a");
  requestBlock(bench, conns[0], { ok: false, code: "too_many_open", detail: "open: EMFILE at /file" });
  expect(bench.replies.at(-1)).toMatchObject({ id: 9, response: { type: "Error" } });
  expect(bench.stopped).toBe(false);
  requestBlock(bench, conns[0], { ok: true, value: { kind: "bytes", bytes: new Uint8Array(32_768) } });
  expect(bench.replies.at(-1)).toMatchObject({ id: 9, response: { type: "GetBlock" } });
});

test("a changed local file fails only the upload of its own source directory, and the other uploads continue", () => {
  const { bench, conns } = createAcceptedBench("a", "b");
  for (const source of bench.state.sources.values())
    if (source.root === "b") source.blocks = new Uint32Array(1);
  requestBlock(bench, conns[0], SOURCE_CHANGED);
  const outcomes = bench.reports.filter(({ type }) => type === "finished" || type === "error");
  expect(outcomes).toMatchObject([
    { type: "error", source: "a" },
    { type: "finished", path: "/site/current" },
  ]);
  expect(bench.stopped).toBe(false);
});

test("the uploader reads a block from another source directory that contains it when the first file has changed", () => {
  const { bench, conns } = createAcceptedBench("a", "b");
  requestBlock(bench, conns[0], SOURCE_CHANGED);
  const [read] = bench.heldDiskRequests.splice(0);
  if (read === undefined) throw new Error("the other source was not read");
  expect(read.request).toMatchObject({ kind: "read_source", root: "b", hash: hashOfNumber(1) });
  const bytes = new Uint8Array(32_768);
  bench.feed({ kind: "disk_done", op: read.op, result: { ok: true, value: { kind: "bytes", bytes } } });
  const responses = bench.replies.filter(({ kind }) => kind === "response");
  expect(responses).toMatchObject([{ id: 9, response: { type: "GetBlock" } }]);
  expect([bench.stopped, bench.reports.some(({ type }) => type === "error")]).toEqual([false, false]);
});

test("after a failed block read, the uploader tries a source directory that was indexed in the meantime, and not the first one again", () => {
  const { bench, conns } = createAcceptedBench("a", "b");
  const [lateSource] = bench.state.sources.values();
  const [conn] = conns;
  if (lateSource === undefined || conn === undefined) throw new Error("expected a source and a connection");
  const { blocks } = lateSource;
  lateSource.blocks = new Uint32Array(1);
  const request = { type: "GetBlock", hash: hashOfNumber(1), hint: null } as const;
  bench.deliver(conn, { kind: "request", id: 9, request });
  lateSource.blocks = blocks;
  const roots: unknown[] = [];
  for (let read = bench.heldDiskRequests.shift(); read !== undefined; read = bench.heldDiskRequests.shift()) {
    const root = "root" in read.request ? read.request.root : null;
    roots.push(root);
    const value = { kind: "bytes", bytes: new Uint8Array(32_768) } as const;
    bench.feed({
      kind: "disk_done",
      op: read.op,
      result: root === "b" ? SOURCE_CHANGED : { ok: true, value },
    });
  }
  expect(roots).toEqual(["b", "a"]);
  expect(bench.replies.at(-1)).toMatchObject({ id: 9, response: { type: "GetBlock" } });
  const servedBySource = bench.state.transfers.map(({ source, servedBytes }) => [
    source.root,
    servedBytes > 0,
  ]);
  expect(servedBySource).toEqual([
    ["a", true],
    ["b", false],
  ]);
});
