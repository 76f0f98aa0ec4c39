/**
 * Tests flow control for responses: per-connection windows, shared byte pools, fair queueing and the detection of stuck
 * connections.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ConnId, MonoMs } from "../../../../kernel/core/model/ids.ts";
import { BLOCK_BYTES } from "../../../../kernel/core/index/packed.ts";
import {
  acquireCredit,
  type FlowControl,
  RESPONSES_PER_CONN_MAX,
  CREDIT_BYTES_MAX,
  CREDIT_SHARED_MAX,
  createFlowControl,
  releaseConnectionCredit,
  markResponseQueued,
  INDEX_CREDIT_BYTES_MAX,
  resumeNextParked,
  PARKED_MAX,
  markFrameSent,
  stuckConnections,
  TRACKED_FRAME_BYTES_MIN,
  UNSENT_MS_MAX,
} from "../../../../kernel/rpc/flow-control.ts";
import { cacheIndex } from "../../../../kernel/core/index/cache.ts";
import {
  createRig,
  foundImage,
  hashOfNumber,
  imageOf,
  indexOf,
  pathOf,
  stateOf,
  START_WALL_MS,
} from "../node-rig.ts";

const conn = (number: number): ConnId => number as ConnId;
const STORED_IMAGE = foundImage(pathOf("x"), stateOf(imageOf(1), START_WALL_MS));
const at = (ms: number): MonoMs => ms as MonoMs;

test("flow control queues a request when its connection has too many unsent responses, until one of them is sent", () => {
  const credit: FlowControl<number> = createFlowControl();
  const results = Array.from({ length: RESPONSES_PER_CONN_MAX + 2 }, (_, nth) =>
    acquireCredit(credit, conn(1), "unlisted", nth),
  );
  expect(results.filter((each) => each === "now")).toHaveLength(RESPONSES_PER_CONN_MAX);
  expect(resumeNextParked(credit)).toBe(null);
  expect(acquireCredit(credit, conn(2), "unlisted", 99)).toBe("now"); // Each connection has its own window.
  markResponseQueued(credit, conn(1), BLOCK_BYTES, at(0));
  expect(resumeNextParked(credit)).toBe(null); // The block is read but not yet sent.
  markFrameSent(credit, conn(1), at(1));
  expect(resumeNextParked(credit)).toBe(RESPONSES_PER_CONN_MAX);
  markResponseQueued(credit, conn(1), 0, at(2)); // A short response frees its slot without waiting to be sent.
  expect(resumeNextParked(credit)).toBe(RESPONSES_PER_CONN_MAX + 1);
});

test("flow control still serves peers when unlisted hosts have used up their shared response credit", () => {
  const credit: FlowControl<string> = createFlowControl();
  let id = 1;
  for (; credit.unlistedBytes < CREDIT_BYTES_MAX; id++)
    for (let nth = 0; nth < RESPONSES_PER_CONN_MAX && credit.unlistedBytes < CREDIT_BYTES_MAX; nth++)
      acquireCredit(credit, conn(id), "unlisted", "");
  expect(acquireCredit(credit, conn(id), "unlisted", "unlisted")).toBe("later");
  expect(acquireCredit(credit, conn(id + 1), "peer", "peer")).toBe("now");
  releaseConnectionCredit(credit, conn(1));
  expect(resumeNextParked(credit)).toBe("unlisted");
});

test("flow control limits how many requests unlisted hosts may queue, but sets no such limit for peers", () => {
  const credit: FlowControl<number> = createFlowControl();
  const request = (id: number, isPeer = false) =>
    acquireCredit(credit, conn(id), isPeer ? "peer" : "unlisted", 0);
  for (let nth = 0; nth < RESPONSES_PER_CONN_MAX; nth++) for (const id of [1, 2]) request(id, id === 2);
  for (let nth = 0; nth < PARKED_MAX; nth++) expect(request(1)).toBe("later");
  expect([request(1), request(2, true), request(3)]).toEqual(["never", "later", "now"]);
  markResponseQueued(credit, conn(1), 0, at(0));
  resumeNextParked(credit);
  expect([request(1), request(1)]).toEqual(["later", "never"]);
  releaseConnectionCredit(credit, conn(1));
  expect(credit.parked).toBe(0);
});

test("serves queued requests round-robin across connections", () => {
  const credit: FlowControl<string> = createFlowControl();
  for (const each of [1, 2])
    for (let nth = 0; nth < RESPONSES_PER_CONN_MAX + 2; nth++)
      acquireCredit(credit, conn(each), "unlisted", `${each}`);
  for (const each of [1, 1, 2, 2]) markResponseQueued(credit, conn(each), 0, at(0));
  expect([
    resumeNextParked(credit),
    resumeNextParked(credit),
    resumeNextParked(credit),
    resumeNextParked(credit),
    resumeNextParked(credit),
  ]).toEqual(["1", "2", "1", "2", null]);
});

test("flow control reports a connection as stuck only if none of its queued responses gets sent", () => {
  const credit: FlowControl<number> = createFlowControl();
  for (const each of [1, 2]) {
    acquireCredit(credit, conn(each), "unlisted", 0);
    acquireCredit(credit, conn(each), "unlisted", 0);
    markResponseQueued(credit, conn(each), BLOCK_BYTES, at(0));
    markResponseQueued(credit, conn(each), BLOCK_BYTES, at(0));
  }
  const block = BLOCK_BYTES / 32; // Transmission time of a block at 256 kbit/s, in ms.
  markFrameSent(credit, conn(2), at(UNSENT_MS_MAX));
  expect(stuckConnections(credit, at(UNSENT_MS_MAX + block - 1))).toEqual([]);
  expect(stuckConnections(credit, at(UNSENT_MS_MAX + block))).toEqual([1]);
});

test("flow control does not report a connection as stuck while a slow link could still be sending a large index", () => {
  const credit: FlowControl<number> = createFlowControl();
  acquireCredit(credit, conn(1), "unlisted", 0);
  markResponseQueued(credit, conn(1), 32_000_000, at(0));
  expect(stuckConnections(credit, at(1_000_000))).toEqual([]);
  expect(stuckConnections(credit, at(1_000_000 + UNSENT_MS_MAX))).toEqual([1]);
});

test("the credit in use always equals the bytes of responses being read or unsent, and no request waits while credit is available", async () => {
  const step = fc.record({
    what: fc.constantFrom("ask", "give", "short", "sent", "end"),
    conn: fc.integer({ min: 1, max: 4 }),
    bytes: fc.integer({ min: TRACKED_FRAME_BYTES_MIN, max: 20 * 1024 * 1024 }),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const credit: FlowControl<ConnId> = createFlowControl();
      for (const { what: action, conn: number, bytes } of steps) {
        const id = conn(number);
        const account = credit.accounts.get(id);
        if (action === "ask") acquireCredit(credit, id, number === 1 ? "peer" : "unlisted", id);
        else if (action === "end") releaseConnectionCredit(credit, id);
        else if (action === "sent") markFrameSent(credit, id, at(0));
        else if ((account?.reading ?? 0) > 0)
          markResponseQueued(credit, id, action === "give" ? bytes : 0, at(0));
        while (resumeNextParked(credit) !== null);
        const used = { true: 0, false: 0 };
        const parked = [...credit.accounts.values()].filter((each) => !each.isPeer);
        expect(credit.parked).toBe(parked.reduce((sum, each) => sum + each.parked.length, 0));
        for (const each of credit.accounts.values()) {
          used[`${each.isPeer}`] +=
            each.reading * BLOCK_BYTES + each.unsent.reduce((sum, frame) => sum + frame, 0);
          expect(each.reading + each.unsent.length).toBeLessThanOrEqual(RESPONSES_PER_CONN_MAX);
          const isFull = (each.isPeer ? credit.peerBytes : credit.unlistedBytes) >= CREDIT_BYTES_MAX;
          if (each.parked.length > 0)
            expect(isFull || each.reading + each.unsent.length === RESPONSES_PER_CONN_MAX).toBe(true);
        }
        expect([credit.peerBytes, credit.unlistedBytes]).toEqual([used.true, used.false]);
      }
    }),
  );
});

test("a server reads only as many blocks from disk as a connection has credit for, and reads more as responses are sent", () => {
  const rig = createRig();
  rig.start([STORED_IMAGE]);
  rig.open(9);
  const hint = { path: pathOf("x"), file: "/file", offset: 0 };
  cacheIndex(rig.node.serving.indexes, indexOf(imageOf(1), 1));
  for (let nth = 0; nth < RESPONSES_PER_CONN_MAX + 3; nth++)
    rig.request(9, nth + 1, { type: "GetBlock", hash: hashOfNumber(0), hint });
  const requested = () =>
    rig.all.filter((each) => each.kind === "disk" && each.request.kind === "read_block").length;
  expect(requested()).toBe(RESPONSES_PER_CONN_MAX);
  rig.done("read_block", { kind: "bytes", bytes: new Uint8Array(BLOCK_BYTES) });
  expect(requested()).toBe(RESPONSES_PER_CONN_MAX);
  rig.feed({ kind: "sent", conn: conn(9) });
  expect(requested()).toBe(RESPONSES_PER_CONN_MAX + 1);
  rig.disk("read_block", { ok: false, code: "io", detail: "" }); // An error response frees its slot immediately.
  expect(requested()).toBe(RESPONSES_PER_CONN_MAX + 2);
  rig.feed({ kind: "conn_closed", conn: conn(9), why: "closed" });
  while (rig.pending.some(({ request }) => request.kind === "read_block"))
    rig.disk("read_block", { ok: false, code: "io", detail: "" });
  expect(requested()).toBe(RESPONSES_PER_CONN_MAX + 2); // The closed connection's queued request is dropped.
});

test("limits the number of concurrent index reads, since an index may be large", () => {
  const rig = createRig();
  rig.start([]);
  rig.open(9);
  for (let nth = 0; nth < RESPONSES_PER_CONN_MAX; nth++)
    rig.request(9, nth + 1, { type: "GetIndex", image: imageOf(nth), hint: null });
  const reads = () => rig.pending.filter(({ request }) => request.kind === "read_index").length;
  expect(reads()).toBe(CREDIT_BYTES_MAX / INDEX_CREDIT_BYTES_MAX);
  rig.done("read_index", { kind: "bytes", bytes: new Uint8Array(INDEX_CREDIT_BYTES_MAX + 1) });
  expect(reads()).toBe(CREDIT_BYTES_MAX / INDEX_CREDIT_BYTES_MAX - 1);
  rig.feed({ kind: "sent", conn: conn(9) });
  expect(reads()).toBe(CREDIT_BYTES_MAX / INDEX_CREDIT_BYTES_MAX);
});

test("a server closes a connection whose remote end stops reading responses for too long", () => {
  const rig = createRig();
  rig.start([]);
  rig.open(9);
  rig.request(9, 1, { type: "GetIndex", image: imageOf(1), hint: null });
  rig.done("read_index", { kind: "bytes", bytes: new Uint8Array(TRACKED_FRAME_BYTES_MIN) });
  const closes = () => rig.all.filter(({ kind }) => kind === "close").length;
  rig.wait(UNSENT_MS_MAX - 2_000);
  expect(closes()).toBe(0);
  rig.wait(3_000);
  expect(closes()).toBe(1);
});

test("flow control applies one small limit on unsent responses to all followers together", () => {
  const credit = createFlowControl<number>();
  const request = (id: number) => acquireCredit(credit, conn(id), "follower", id);
  const requested = Array.from({ length: CREDIT_SHARED_MAX + 2 }, (_, id) => request(id));
  expect(requested.filter((each) => each === "now")).toHaveLength(CREDIT_SHARED_MAX);
  expect(resumeNextParked(credit)).toBeNull();
  expect(acquireCredit(credit, conn(50), "peer", 50)).toBe("now"); // Other peers do not wait for that window.
  markResponseQueued(credit, conn(0), 0, at(0)); // A short response frees its slot without waiting to be sent.
  expect(resumeNextParked(credit)).toBe(CREDIT_SHARED_MAX);
  markResponseQueued(credit, conn(1), 32_768, at(0));
  expect(resumeNextParked(credit)).toBeNull();
  markFrameSent(credit, conn(1), at(1));
  expect(resumeNextParked(credit)).toBe(CREDIT_SHARED_MAX + 1);
  for (let id = 0; id < CREDIT_SHARED_MAX + 2; id++) releaseConnectionCredit(credit, conn(id));
  expect(credit.shared).toBe(0);
});

const LARGE = { imageBytes: 1_000_000_000 };
const SMALL = { imageBytes: 100_000 };

test("flow control serves queued requests for a small image first, but gives every fourth response to a large image", () => {
  const credit: FlowControl<string> = createFlowControl();
  for (let nth = 0; nth < RESPONSES_PER_CONN_MAX; nth++)
    acquireCredit(credit, conn(1), "unlisted", "", LARGE);
  for (const name of ["large 1", "large 2"]) acquireCredit(credit, conn(1), "unlisted", name, LARGE);
  for (let nth = 1; nth <= 6; nth++) acquireCredit(credit, conn(1), "unlisted", `small ${nth}`, SMALL);
  const order = Array.from({ length: 8 }, () => {
    markResponseQueued(credit, conn(1), 0, at(0));
    return resumeNextParked(credit);
  });
  const [first, second] = [order.slice(0, 4), order.slice(4)];
  expect(first).toEqual(["small 1", "small 2", "small 3", "large 1"]);
  expect(second).toEqual(["small 4", "small 5", "small 6", "large 2"]);
});

test("flow control serves the connection that requests the smallest image first, and connections with equal image sizes in turn", () => {
  const credit: FlowControl<number> = createFlowControl();
  for (let id = 1; id <= 3; id++)
    for (let nth = 0; nth < RESPONSES_PER_CONN_MAX; nth++) acquireCredit(credit, conn(id), "peer", 0, LARGE);
  for (const id of [1, 2, 3])
    for (const request of [LARGE, LARGE]) acquireCredit(credit, conn(id), "peer", id, request);
  acquireCredit(credit, conn(3), "peer", 30, SMALL);
  for (const id of [1, 2, 3])
    for (let nth = 0; nth < 3; nth++) markResponseQueued(credit, conn(id), 0, at(0));
  expect(Array.from({ length: 8 }, () => resumeNextParked(credit))).toEqual([30, 1, 2, 3, 1, 2, 3, null]);
});

test("requests for a small image may exceed the followers' shared response limit, but do not starve a large image", () => {
  const credit: FlowControl<string> = createFlowControl();
  const request = (id: number, more: object) => acquireCredit(credit, conn(id), "follower", "large", more);
  for (let id = 1; id <= CREDIT_SHARED_MAX; id++) expect(request(id, LARGE)).toBe("now");
  expect(request(4, LARGE)).toBe("later");
  for (let nth = 0; nth < 3; nth++) {
    expect(resumeNextParked(credit)).toBeNull();
    expect(request(5, SMALL)).toBe("now");
  }
  markResponseQueued(credit, conn(5), 0, at(0));
  expect(resumeNextParked(credit)).toBe("large");
});
