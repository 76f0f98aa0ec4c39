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

test("a connection has a window: a question beyond it waits until something has gone out", () => {
  const credit: Credit<number> = createCredit();
  const begun = Array.from({ length: CREDIT_ANSWERS_MAX + 2 }, (_, nth) =>
    begin(credit, conn(1), "stranger", nth),
  );
  expect(begun.filter((each) => each === "now")).toHaveLength(CREDIT_ANSWERS_MAX);
  expect(next(credit)).toBe(null);
  expect(begin(credit, conn(2), "stranger", 99)).toBe("now"); // another one's window is its own
  given(credit, conn(1), BLOCK_BYTES, at(0));
  expect(next(credit)).toBe(null); // read, and not out
  sent(credit, conn(1), at(1));
  expect(next(credit)).toBe(CREDIT_ANSWERS_MAX);
  given(credit, conn(1), 0, at(2)); // a short answer is not followed
  expect(next(credit)).toBe(CREDIT_ANSWERS_MAX + 1);
});

test("strangers share a pool, and leave that of peers alone", () => {
  const credit: Credit<string> = createCredit();
  let id = 1;
  for (; credit.strangers < CREDIT_BYTES_MAX; id++)
    for (let nth = 0; nth < CREDIT_ANSWERS_MAX && credit.strangers < CREDIT_BYTES_MAX; nth++)
      begin(credit, conn(id), "stranger", "");
  expect(begin(credit, conn(id), "stranger", "stranger")).toBe("later");
  expect(begin(credit, conn(id + 1), "peer", "peer")).toBe("now");
  ended(credit, conn(1));
  expect(next(credit)).toBe("stranger");
});

test("so many questions of strangers wait, and no more; those of a peer do, and one that has ended leaves room", () => {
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

test("of what waits, each connection has its turn", () => {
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

test("a connection of which nothing goes out is told, and one that goes on is not", () => {
  const credit: Credit<number> = createCredit();
  for (const each of [1, 2]) {
    begin(credit, conn(each), "stranger", 0);
    begin(credit, conn(each), "stranger", 0);
    given(credit, conn(each), BLOCK_BYTES, at(0));
    given(credit, conn(each), BLOCK_BYTES, at(0));
  }
  const block = BLOCK_BYTES / 32; // at 256 kbit/s
  sent(credit, conn(2), at(UNSENT_MS_MAX));
  expect(stuck(credit, at(UNSENT_MS_MAX + block - 1))).toEqual([]);
  expect(stuck(credit, at(UNSENT_MS_MAX + block))).toEqual([1]);
});

test("a long index may take as long as a slow line needs for it", () => {
  const credit: Credit<number> = createCredit();
  begin(credit, conn(1), "stranger", 0);
  given(credit, conn(1), 32_000_000, at(0));
  expect(stuck(credit, at(1_000_000))).toEqual([]);
  expect(stuck(credit, at(1_000_000 + UNSENT_MS_MAX))).toEqual([1]);
});

test("whatever happens, the pools count the bytes that are read or unsent, and nothing waits where there is room", () => {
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
          const isFull = (each.isPeer ? credit.peers : credit.strangers) >= CREDIT_BYTES_MAX;
          if (each.parked.length > 0)
            expect(isFull || each.reading + each.unsent.length === CREDIT_ANSWERS_MAX).toBe(true);
        }
        expect([credit.peers, credit.strangers]).toEqual([used.true, used.false]);
      }
    }),
  );
});

test("a server reads no more for a connection than it has credit for, and goes on when frames have gone out", () => {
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
  rig.disk("read_block", { ok: false, code: "io", detail: "" }); // a short answer frees its place at once
  expect(asked()).toBe(CREDIT_ANSWERS_MAX + 2);
  rig.feed({ kind: "conn_closed", conn: conn(9), why: "closed" });
  while (rig.pending.some(({ request }) => request.kind === "read_block"))
    rig.disk("read_block", { ok: false, code: "io", detail: "" });
  expect(asked()).toBe(CREDIT_ANSWERS_MAX + 2); // what waited for it is not read any more
});

test("of indexes, which may be long, few are read at once", () => {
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

test("a connection that takes nothing for too long is ended", () => {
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

test("servers that follow each other get a few answers at a time, whichever of them asks", () => {
  const credit = createCredit<number>();
  const ask = (id: number) => begin(credit, conn(id), "follower", id);
  const asked = Array.from({ length: CREDIT_SHARED_MAX + 2 }, (_, id) => ask(id));
  expect(asked.filter((each) => each === "now")).toHaveLength(CREDIT_SHARED_MAX);
  expect(next(credit)).toBeNull();
  expect(begin(credit, conn(50), "peer", 50)).toBe("now"); // others do not wait for them
  given(credit, conn(0), 0, at(0)); // a short answer is not followed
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

test("questions for a small image pass those for a large one, which goes on every fourth time", () => {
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

test("of several connections the one with the smallest image comes first, and of equal images each in its turn", () => {
  const credit: Credit<number> = createCredit();
  for (let id = 1; id <= 3; id++)
    for (let nth = 0; nth < CREDIT_ANSWERS_MAX; nth++) begin(credit, conn(id), "peer", 0, LARGE);
  for (const id of [1, 2, 3]) for (const ask of [LARGE, LARGE]) begin(credit, conn(id), "peer", id, ask);
  begin(credit, conn(3), "peer", 30, SMALL);
  for (const id of [1, 2, 3]) for (let nth = 0; nth < 3; nth++) given(credit, conn(id), 0, at(0));
  expect(Array.from({ length: 8 }, () => next(credit))).toEqual([30, 1, 2, 3, 1, 2, 3, null]);
});

test("blocks of small images need not wait until a large one leaves room, and do not keep it from going on", () => {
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
