/**
 * Tests flow control for responses: per-connection windows, shared byte pools, fair queueing and the detection of stuck
 * connections.
 */
import fc from "fast-check";
import { expect, test } from "vitest";
import type { ConnId, MonoMs } from "../../../kernel/ids.ts";
import { BLOCK_BYTES } from "../../../kernel/index/packed.ts";
import {
  begin,
  type Credit,
  CREDIT_ANSWERS_MAX,
  CREDIT_BYTES_MAX,
  CREDIT_SHARED_MAX,
  createCredit,
  ended,
  given,
  INDEX_CREDIT_BYTES_MAX,
  next,
  PARKED_MAX,
  sent,
  stuck,
  TOLD_BYTES_MIN,
  UNSENT_MS_MAX,
} from "../../../kernel/rpc/credit.ts";
import { cacheIndex } from "../../../kernel/index/cache.ts";
import { createRig, found, hashOfNumber, imageOf, indexOf, pathOf, stateOf, WALL } from "../rig.ts";

const conn = (number: number): ConnId => number as ConnId;
const HERE = found(pathOf("x"), stateOf(imageOf(1), WALL));
const at = (ms: number): MonoMs => ms as MonoMs;

test("queues a request beyond the connection's window until a response has been sent", () => {
  const credit: Credit<number> = createCredit();
  const begun = Array.from({ length: CREDIT_ANSWERS_MAX + 2 }, (_, nth) =>
    begin(credit, conn(1), "stranger", nth),
  );
  expect(begun.filter((each) => each === "now")).toHaveLength(CREDIT_ANSWERS_MAX);
  expect(next(credit)).toBe(null);
  expect(begin(credit, conn(2), "stranger", 99)).toBe("now"); // Each connection has its own window.
  given(credit, conn(1), BLOCK_BYTES, at(0));
  expect(next(credit)).toBe(null); // The block is read but not yet sent.
  sent(credit, conn(1), at(1));
  expect(next(credit)).toBe(CREDIT_ANSWERS_MAX);
  given(credit, conn(1), 0, at(2)); // A short response frees its slot without waiting to be sent.
  expect(next(credit)).toBe(CREDIT_ANSWERS_MAX + 1);
});

test("gives unlisted hosts a shared pool that is separate from the peers' pool", () => {
  const credit: Credit<string> = createCredit();
  let id = 1;
  for (; credit.unlistedBytes < CREDIT_BYTES_MAX; id++)
    for (let nth = 0; nth < CREDIT_ANSWERS_MAX && credit.unlistedBytes < CREDIT_BYTES_MAX; nth++)
      begin(credit, conn(id), "stranger", "");
  expect(begin(credit, conn(id), "stranger", "stranger")).toBe("later");
  expect(begin(credit, conn(id + 1), "peer", "peer")).toBe("now");
  ended(credit, conn(1));
  expect(next(credit)).toBe("stranger");
});

test("limits the queued requests of unlisted hosts but not of peers, and frees them when a connection ends", () => {
  const credit: Credit<number> = createCredit();
  const ask = (id: number, isPeer = false) => begin(credit, conn(id), isPeer ? "peer" : "stranger", 0);
  for (let nth = 0; nth < CREDIT_ANSWERS_MAX; nth++) for (const id of [1, 2]) ask(id, id === 2);
  for (let nth = 0; nth < PARKED_MAX; nth++) expect(ask(1)).toBe("later");
  expect([ask(1), ask(2, true), ask(3)]).toEqual(["never", "later", "now"]);
  given(credit, conn(1), 0, at(0));
  next(credit);
  expect([ask(1), ask(1)]).toEqual(["later", "never"]);
  ended(credit, conn(1));
  expect(credit.parked).toBe(0);
});

test("serves queued requests round-robin across connections", () => {
  const credit: Credit<string> = createCredit();
  for (const each of [1, 2])
    for (let nth = 0; nth < CREDIT_ANSWERS_MAX + 2; nth++) begin(credit, conn(each), "stranger", `${each}`);
  for (const each of [1, 1, 2, 2]) given(credit, conn(each), 0, at(0));
  expect([next(credit), next(credit), next(credit), next(credit), next(credit)]).toEqual([
    "1",
    "2",
    "1",
    "2",
    null,
  ]);
});

test("reports a connection as stuck only if it makes no progress", () => {
  const credit: Credit<number> = createCredit();
  for (const each of [1, 2]) {
    begin(credit, conn(each), "stranger", 0);
    begin(credit, conn(each), "stranger", 0);
    given(credit, conn(each), BLOCK_BYTES, at(0));
    given(credit, conn(each), BLOCK_BYTES, at(0));
  }
  const block = BLOCK_BYTES / 32; // Transmission time of a block at 256 kbit/s, in ms.
  sent(credit, conn(2), at(UNSENT_MS_MAX));
  expect(stuck(credit, at(UNSENT_MS_MAX + block - 1))).toEqual([]);
  expect(stuck(credit, at(UNSENT_MS_MAX + block))).toEqual([1]);
});

test("allows a large index the time that a slow link needs to carry it", () => {
  const credit: Credit<number> = createCredit();
  begin(credit, conn(1), "stranger", 0);
  given(credit, conn(1), 32_000_000, at(0));
  expect(stuck(credit, at(1_000_000))).toEqual([]);
  expect(stuck(credit, at(1_000_000 + UNSENT_MS_MAX))).toEqual([1]);
});

test("keeps the pools equal to the bytes being read or unsent, and never queues while credit is available", () => {
  const step = fc.record({
    what: fc.constantFrom("ask", "give", "short", "sent", "end"),
    conn: fc.integer({ min: 1, max: 4 }),
    bytes: fc.integer({ min: TOLD_BYTES_MIN, max: 20 * 1024 * 1024 }),
  });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const credit: Credit<ConnId> = createCredit();
      for (const { what, conn: number, bytes } of steps) {
        const id = conn(number);
        const account = credit.accounts.get(id);
        if (what === "ask") begin(credit, id, number === 1 ? "peer" : "stranger", id);
        else if (what === "end") ended(credit, id);
        else if (what === "sent") sent(credit, id, at(0));
        else if ((account?.reading ?? 0) > 0) given(credit, id, what === "give" ? bytes : 0, at(0));
        while (next(credit) !== null);
        const used = { true: 0, false: 0 };
        const parked = [...credit.accounts.values()].filter((each) => !each.isPeer);
        expect(credit.parked).toBe(parked.reduce((sum, each) => sum + each.parked.length, 0));
        for (const each of credit.accounts.values()) {
          used[`${each.isPeer}`] +=
            each.reading * BLOCK_BYTES + each.unsent.reduce((sum, frame) => sum + frame, 0);
          expect(each.reading + each.unsent.length).toBeLessThanOrEqual(CREDIT_ANSWERS_MAX);
          const isFull = (each.isPeer ? credit.peerBytes : credit.unlistedBytes) >= CREDIT_BYTES_MAX;
          if (each.parked.length > 0)
            expect(isFull || each.reading + each.unsent.length === CREDIT_ANSWERS_MAX).toBe(true);
        }
        expect([credit.peerBytes, credit.unlistedBytes]).toEqual([used.true, used.false]);
      }
    }),
  );
});

test("reads only as many blocks as a connection has credit for, and resumes as frames are sent", () => {
  const rig = createRig();
  rig.start([HERE]);
  rig.open(9);
  const hint = { path: pathOf("x"), file: "/file", offset: 0 };
  cacheIndex(rig.node.serving.indexes, indexOf(imageOf(1), 1));
  for (let nth = 0; nth < CREDIT_ANSWERS_MAX + 3; nth++)
    rig.request(9, nth + 1, { type: "GetBlock", hash: hashOfNumber(0), hint });
  const asked = () =>
    rig.all.filter((each) => each.kind === "disk" && each.request.kind === "read_block").length;
  expect(asked()).toBe(CREDIT_ANSWERS_MAX);
  rig.done("read_block", { kind: "bytes", bytes: new Uint8Array(BLOCK_BYTES) });
  expect(asked()).toBe(CREDIT_ANSWERS_MAX);
  rig.feed({ kind: "sent", conn: conn(9) });
  expect(asked()).toBe(CREDIT_ANSWERS_MAX + 1);
  rig.disk("read_block", { ok: false, code: "io", detail: "" }); // An error response frees its slot immediately.
  expect(asked()).toBe(CREDIT_ANSWERS_MAX + 2);
  rig.feed({ kind: "conn_closed", conn: conn(9), why: "closed" });
  while (rig.pending.some(({ request }) => request.kind === "read_block"))
    rig.disk("read_block", { ok: false, code: "io", detail: "" });
  expect(asked()).toBe(CREDIT_ANSWERS_MAX + 2); // The closed connection's queued request is dropped.
});

test("limits the number of concurrent index reads, since an index may be large", () => {
  const rig = createRig();
  rig.start([]);
  rig.open(9);
  for (let nth = 0; nth < CREDIT_ANSWERS_MAX; nth++)
    rig.request(9, nth + 1, { type: "GetIndex", image: imageOf(nth), hint: null });
  const reads = () => rig.pending.filter(({ request }) => request.kind === "read_index").length;
  expect(reads()).toBe(CREDIT_BYTES_MAX / INDEX_CREDIT_BYTES_MAX);
  rig.done("read_index", { kind: "bytes", bytes: new Uint8Array(INDEX_CREDIT_BYTES_MAX + 1) });
  expect(reads()).toBe(CREDIT_BYTES_MAX / INDEX_CREDIT_BYTES_MAX - 1);
  rig.feed({ kind: "sent", conn: conn(9) });
  expect(reads()).toBe(CREDIT_BYTES_MAX / INDEX_CREDIT_BYTES_MAX);
});

test("closes a connection that accepts no data for too long", () => {
  const rig = createRig();
  rig.start([]);
  rig.open(9);
  rig.request(9, 1, { type: "GetIndex", image: imageOf(1), hint: null });
  rig.done("read_index", { kind: "bytes", bytes: new Uint8Array(TOLD_BYTES_MIN) });
  const closes = () => rig.all.filter(({ kind }) => kind === "close").length;
  rig.wait(UNSENT_MS_MAX - 2_000);
  expect(closes()).toBe(0);
  rig.wait(3_000);
  expect(closes()).toBe(1);
});

test("shares one small response window among all followers", () => {
  const credit = createCredit<number>();
  const ask = (id: number) => begin(credit, conn(id), "follower", id);
  const asked = Array.from({ length: CREDIT_SHARED_MAX + 2 }, (_, id) => ask(id));
  expect(asked.filter((each) => each === "now")).toHaveLength(CREDIT_SHARED_MAX);
  expect(next(credit)).toBeNull();
  expect(begin(credit, conn(50), "peer", 50)).toBe("now"); // Other peers do not wait for that window.
  given(credit, conn(0), 0, at(0)); // A short response frees its slot without waiting to be sent.
  expect(next(credit)).toBe(CREDIT_SHARED_MAX);
  given(credit, conn(1), 32_768, at(0));
  expect(next(credit)).toBeNull();
  sent(credit, conn(1), at(1));
  expect(next(credit)).toBe(CREDIT_SHARED_MAX + 1);
  for (let id = 0; id < CREDIT_SHARED_MAX + 2; id++) ended(credit, conn(id));
  expect(credit.shared).toBe(0);
});

const LARGE = { imageBytes: 1_000_000_000 };
const SMALL = { imageBytes: 100_000 };

test("prioritises requests for a small image, but gives every fourth slot to the large image", () => {
  const credit: Credit<string> = createCredit();
  for (let nth = 0; nth < CREDIT_ANSWERS_MAX; nth++) begin(credit, conn(1), "stranger", "", LARGE);
  for (const name of ["large 1", "large 2"]) begin(credit, conn(1), "stranger", name, LARGE);
  for (let nth = 1; nth <= 6; nth++) begin(credit, conn(1), "stranger", `small ${nth}`, SMALL);
  const order = Array.from({ length: 8 }, () => {
    given(credit, conn(1), 0, at(0));
    return next(credit);
  });
  const [first, second] = [order.slice(0, 4), order.slice(4)];
  expect(first).toEqual(["small 1", "small 2", "small 3", "large 1"]);
  expect(second).toEqual(["small 4", "small 5", "small 6", "large 2"]);
});

test("serves the connection with the smallest image first, and equal sizes round-robin", () => {
  const credit: Credit<number> = createCredit();
  for (let id = 1; id <= 3; id++)
    for (let nth = 0; nth < CREDIT_ANSWERS_MAX; nth++) begin(credit, conn(id), "peer", 0, LARGE);
  for (const id of [1, 2, 3]) for (const ask of [LARGE, LARGE]) begin(credit, conn(id), "peer", id, ask);
  begin(credit, conn(3), "peer", 30, SMALL);
  for (const id of [1, 2, 3]) for (let nth = 0; nth < 3; nth++) given(credit, conn(id), 0, at(0));
  expect(Array.from({ length: 8 }, () => next(credit))).toEqual([30, 1, 2, 3, 1, 2, 3, null]);
});

test("lets blocks of a small image bypass a full window without starving the large image", () => {
  const credit: Credit<string> = createCredit();
  const ask = (id: number, more: object) => begin(credit, conn(id), "follower", "large", more);
  for (let id = 1; id <= CREDIT_SHARED_MAX; id++) expect(ask(id, LARGE)).toBe("now");
  expect(ask(4, LARGE)).toBe("later");
  for (let nth = 0; nth < 3; nth++) {
    expect(next(credit)).toBeNull();
    expect(ask(5, SMALL)).toBe("now");
  }
  given(credit, conn(5), 0, at(0));
  expect(next(credit)).toBe("large");
});
