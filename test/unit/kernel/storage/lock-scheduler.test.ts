/** Tests the ordering and the per-path locking of disk requests. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { BlockHash, ImageId, OpId, UnixMs, VPath } from "../../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import {
  assertInvariants,
  createDispatch,
  type DispatchState,
  enqueueRequest,
  finishRequest,
  startNextRequest,
  STORAGE_QUEUE_MAX,
} from "../../../../kernel/storage/lock-scheduler.ts";
import type { DiskRequest } from "../../../../kernel/storage/disk-requests.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";

const IMAGE = "ab".repeat(32) as ImageId;
const FILE = "/f" as ByteString;

function locationOf(path: string) {
  return { path: path as VPath, root: "/srv" as RootName };
}
function read(path: string): DiskRequest {
  return { kind: "read_block", place: locationOf(path), stage: null, file: FILE, offset: 0, length: 1 };
}
function write(path: string): DiskRequest {
  const hash = "cd".repeat(32) as BlockHash;
  const bytes = new Uint8Array(1);
  return {
    kind: "write_block",
    place: locationOf(path),
    image: IMAGE,
    stage: "t",
    file: FILE,
    offset: 0,
    hash,
    bytes,
  };
}
function commit(path: string): DiskRequest {
  const wall = 0 as UnixMs;
  return {
    kind: "commit",
    place: locationOf(path),
    image: IMAGE,
    stage: "t",
    mode: "replace",
    wall,
  };
}
function queued(...requests: readonly DiskRequest[]): DispatchState {
  const state = createDispatch();
  for (const [at, request] of requests.entries())
    expect(enqueueRequest(state, at as OpId, request)).toBe(true);
  return state;
}
function startAll(state: DispatchState): readonly number[] {
  const started: number[] = [];
  for (let each = startNextRequest(state); each !== null; each = startNextRequest(state))
    started.push(each.op);
  return started;
}

test("runs block writes to one path concurrently, and makes a commit wait for them", () => {
  const state = queued(write("/a/x"), write("/a/x"), commit("/a/x"), commit("/a/y"));
  expect(startAll(state)).toEqual([0, 1, 3]);
  finishRequest(state, 0 as OpId);
  expect(startAll(state)).toEqual([]);
  finishRequest(state, 1 as OpId);
  expect(startAll(state)).toEqual([2]);
});

test("the disk request scheduler starts reads before other kinds of request", () => {
  expect(startAll(queued(commit("/a/y"), read("/a/x")))).toEqual([1, 0]);
});

test("no later disk request for a path overtakes a commit that is waiting for that path", () => {
  const state = queued(write("/a/x"));
  expect(startAll(state)).toEqual([0]);
  enqueueRequest(state, 1 as OpId, commit("/a/x"));
  enqueueRequest(state, 2 as OpId, read("/a/x"));
  enqueueRequest(state, 3 as OpId, write("/a/x"));
  expect(startAll(state)).toEqual([]);
  finishRequest(state, 0 as OpId);
  expect(startAll(state)).toEqual([1]);
  finishRequest(state, 1 as OpId);
  expect(startAll(state)).toEqual([2, 3]);
});

test("runs a read before a commit of the same path that was queued after it", () => {
  const state = queued(commit("/a/x"), read("/a/x"), commit("/a/x"), read("/a/x"));
  expect(startAll(state)).toEqual([0]);
  finishRequest(state, 0 as OpId);
  expect(startAll(state)).toEqual([1]);
  finishRequest(state, 1 as OpId);
  expect(startAll(state)).toEqual([2]);
  finishRequest(state, 2 as OpId);
  expect(startAll(state)).toEqual([3]);
});

test("serialises saves of the transfer counters, which share one temporary file", () => {
  const none = { bytes: 0, blocks: 0 };
  const transfer = { fetched: none, reused: none, linked: none, served: none };
  const state = queued({ kind: "save_transfer", transfer }, { kind: "save_transfer", transfer });
  expect(startAll(state)).toEqual([0]);
  finishRequest(state, 0 as OpId);
  expect(startAll(state)).toEqual([1]);
});

test("the disk request scheduler rejects a new request when its queue is full", () => {
  const state = createDispatch();
  for (let op = 0; op < STORAGE_QUEUE_MAX; op++) enqueueRequest(state, op as OpId, read("/a/x"));
  expect(enqueueRequest(state, STORAGE_QUEUE_MAX as OpId, read("/a/x"))).toBe(false);
});

test("every disk request runs exactly once and a commit never overlaps another request for its path, in any completion order", async () => {
  const request = fc.tuple(fc.constantFrom("/a/x", "/a/y"), fc.constantFrom(read, write, commit));
  let exclusiveRuns = 0;
  await fc.assert(
    fc.property(fc.array(request, { maxLength: 20 }), fc.iterator(fc.nat()), (requests, choices) => {
      const state = queued(...requests.map(([path, make]) => make(path)));
      const running = new Map<number, string>();
      const done: number[] = [];
      while (done.length < requests.length) {
        for (const op of startAll(state)) running.set(op, requests[op]?.[0] ?? "");
        expect(running.size).toBeGreaterThan(0);
        assertInvariants(state);
        for (const [op, path] of running) {
          if (requests[op]?.[1] !== commit) continue;
          expect([...running.values()].filter((other) => other === path)).toHaveLength(1);
          exclusiveRuns += 1;
        }
        const ops = [...running.keys()];
        const end = ops[(choices.next().value ?? 0) % ops.length] ?? 0;
        finishRequest(state, end as OpId);
        running.delete(end);
        done.push(end);
      }
      expect(done.toSorted((a, b) => a - b)).toEqual(requests.map((_, at) => at));
    }),
  );
  expect(exclusiveRuns).toBeGreaterThan(0);
});

test("counts running requests and both queues towards the limit", () => {
  const state = queued(read("/a/x"), read("/a/x"));
  startNextRequest(state);
  let op = 2;
  while (op <= STORAGE_QUEUE_MAX && enqueueRequest(state, op as OpId, commit("/a/x"))) op += 1;
  expect(op).toBe(STORAGE_QUEUE_MAX);
  finishRequest(state, 0 as OpId);
  expect(enqueueRequest(state, op as OpId, read("/a/x"))).toBe(true);
});

test("a read overtakes the block writes of its own path", () => {
  expect(startAll(queued(write("/a/x"), read("/a/x")))).toEqual([1, 0]);
});
