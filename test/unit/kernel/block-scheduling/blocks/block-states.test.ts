/**
 * Tests the per-block state of a download (wanted, requested, writing, stored) and its progress mask, partly against a
 * simple reference model.
 *
 * @module-tag ci
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  allStored,
  markWriting,
  countSlots,
  createSlots,
  markRequestFailed,
  slotStateOf,
  sliceMaskOf,
  nextWanted,
  markRequested,
  sliceOf,
  type BlockSlots,
  SLICES,
  SLOTS_MAX,
  markWriteFailed,
  markStored,
} from "../../../../../kernel/block-scheduling/blocks/block-states.ts";
import type { MachineId, OpId } from "../../../../../kernel/core/model/ids.ts";
import { keyedPrng } from "../../../../../kernel/core/base/prng.ts";

const op = (n: number) => n as OpId;
const sourceId = (n: number) => String(n).padStart(32, "0") as MachineId;
const create = (count: number) => createSlots(count, keyedPrng(1, "slots"));

test.each([32_768, 65_536, 1_048_576])(
  "counts a requested block of %i bytes as in flight until the request fails",
  (bytes) => {
    const slots = create(2);
    markRequested(slots, 0, sourceId(1), bytes);
    expect(slots.inFlightBytes).toBe(bytes);
    markRequestFailed(slots, 0, sourceId(1));
    expect(slots.inFlightBytes).toBe(0);
  },
);

test.each([
  [0, 0xffff],
  [1, 0xfffe],
  [100, 0xfffe],
  [101, 0xfffc],
  [200, 0xfffc],
  [250, 0xfff8],
  [1400, 0xc000],
  [1401, 0x8000],
  [1500, 0x8000],
  [100_000, 0x8000],
])(
  "a new download of %i blocks gossips the same bitmap of complete slices as version 0.6.12",
  (count, mask) => {
    expect(sliceMaskOf(create(count))).toBe(mask);
    expect(allStored(create(count))).toBe(count === 0);
  },
);

test("marks a slice as complete only when its last block is written, not when it arrives", () => {
  const slots = create(1501); // Slice 0 has slots 0 to 99 and slot 1500.
  const slice = Array.from({ length: 1501 }, (_, slot) => slot).filter((slot) => sliceOf(slot) === 0);
  expect(slice).toHaveLength(101);
  for (const slot of slice) {
    markRequested(slots, slot, sourceId(1));
    expect(markWriting(slots, slot, op(slot))).toBe(true);
  }
  expect(sliceMaskOf(slots)).toBe(0x8000);
  for (const slot of slice) expect(markStored(slots, slot, op(slot))).toEqual({ sliceDone: slot === 1500 });
  expect(sliceMaskOf(slots)).toBe(0x8001);
  expect(allStored(slots)).toBe(false);
});

test("a download visits its slices of blocks in a shuffled order that depends only on the random seed", () => {
  expect(create(1401).order.toSorted((a, b) => a - b)).toEqual(Array.from({ length: SLICES }, (_, n) => n));
  expect(create(1401).order).toEqual(create(1401).order);
  const orders = Array.from({ length: 20 }, (_, n) => createSlots(1401, keyedPrng(n)).order.join());
  expect(new Set(orders).size).toBeGreaterThan(15);
  expect(create(250).order).toHaveLength(3);
});

test("a block's download state is unchanged by a duplicate event, a stale event or an event from the wrong source", () => {
  const slots = create(3);
  markRequested(slots, 0, sourceId(1));
  markRequested(slots, 1, sourceId(1));
  markWriting(slots, 1, op(7));
  markRequested(slots, 2, sourceId(1));
  markWriting(slots, 2, op(8));
  markStored(slots, 2, op(8));
  const before = structuredClone(slots);
  expect(markRequestFailed(slots, 0, sourceId(2))).toBe(false); // Only the requested source can fail a request.
  expect(markRequestFailed(slots, 1, sourceId(1))).toBe(false);
  expect(markWriting(slots, 1, op(9))).toBe(false);
  expect(markWriting(slots, 2, op(9))).toBe(false);
  expect(markWriting(slots, 3, op(9))).toBe(false);
  expect(markStored(slots, 0, op(7))).toBeNull();
  expect(markStored(slots, 1, op(8))).toBeNull();
  expect(markStored(slots, 2, op(8))).toBeNull();
  expect(markWriteFailed(slots, 1, op(8))).toBe(false);
  expect(markWriteFailed(slots, 9, op(8))).toBe(false);
  for (const slot of [0, 1, 2]) {
    expect(() => markRequested(slots, slot, sourceId(3))).toThrow(/only a wanted block/);
  }
  expect(slots).toEqual(before);
  for (const wrong of [-1, 0.5, SLOTS_MAX + 1]) expect(() => create(wrong)).toThrow(/slot count/);
});

type SlotKind = ReturnType<typeof slotStateOf>;
type ReferenceSlot = { kind: SlotKind; from: number; op: number };
/** Reference model with one object per slot and one array per slice. */
class ReferenceSlots {
  readonly slots: ReferenceSlot[];
  readonly queues: number[][] = Array.from({ length: 15 }, () => []);
  constructor(count: number) {
    this.slots = Array.from({ length: count }, () => ({
      kind: "wanted",
      from: 0,
      op: 0,
    }));
    for (let slot = 0; slot < count; slot++) this.queueOf(slot).push(slot);
  }
  queueOf(slot: number): number[] {
    return this.queues[Math.floor((slot % 1500) / 100)] ?? [];
  }
  update(slot: number, change: Partial<ReferenceSlot>): void {
    const queue = this.queueOf(slot);
    if (queue.includes(slot)) queue.splice(queue.indexOf(slot), 1);
    Object.assign(this.slots[slot] as ReferenceSlot, change);
    if (this.slots[slot]?.kind === "wanted") queue.push(slot);
  }
}

function expectSame(slots: BlockSlots, model: ReferenceSlots): void {
  const kinds = model.slots.map((slot) => slot.kind);
  expect(kinds.map((_, slot) => slotStateOf(slots, slot))).toEqual(kinds);
  let mask = 0xffff;
  for (let slice = 0; slice < 15; slice++) {
    const listed: number[] = [];
    for (let slot = nextWanted(slots, slice); slot !== null && slot >= 0; slot = slots.after[slot] ?? null) {
      listed.push(slot);
    }
    expect(listed).toEqual(model.queues[slice]);
    const sliceSlots = model.slots.filter((_, slot) => Math.floor(slot / 100) % 15 === slice);
    if (sliceSlots.some((slot) => slot.kind !== "stored")) mask -= 2 ** slice;
  }
  expect(sliceMaskOf(slots)).toBe(mask);
  for (const kind of ["wanted", "requested", "writing", "stored"] as const) {
    expect(countSlots(slots, kind)).toBe(kinds.filter((each) => each === kind).length);
  }
  expect(allStored(slots)).toBe(kinds.every((kind) => kind === "stored"));
}

test("the block states of a download match a simple reference model after any sequence of requests, writes and failures", async () => {
  const inputs = fc.array(
    fc.tuple(
      fc.constantFrom("ask", "arrive", "arrive", "fail", "write", "write", "tear"),
      fc.nat(11),
      fc.integer({ min: 1, max: 2 }),
    ),
    { maxLength: 80, size: "max" },
  );
  const done = new Map<string, number>();
  await fc.assert(
    fc.property(fc.constantFrom(1, 3, 103, 1502), inputs, (count, all) => {
      const slots = create(count);
      const model = new ReferenceSlots(count);
      let ops = 0;
      for (const [action, pick, n] of all) {
        const slot = [0, 1, 2, 3, 99, 100, 101, 102, 1499, 1500, 1501, 1][pick] ?? 0;
        const current = model.slots[slot];
        if (current === undefined) continue;
        const before = JSON.stringify(model.slots);
        if (action === "ask" && current.kind === "wanted") {
          markRequested(slots, slot, sourceId(n));
          model.update(slot, { kind: "requested", from: n });
        } else if (action === "arrive") {
          ops += 1;
          const fresh = current.kind === "wanted" || current.kind === "requested";
          expect(markWriting(slots, slot, op(ops))).toBe(fresh);
          if (fresh) model.update(slot, { kind: "writing", op: ops });
        } else if (action === "fail") {
          const wasRequested = current.kind === "requested" && current.from === n;
          expect(markRequestFailed(slots, slot, sourceId(n))).toBe(wasRequested);
          if (wasRequested) model.update(slot, { kind: "wanted" });
        } else if (action === "write" || action === "tear") {
          const isWriting = current.kind === "writing";
          const by = op(n === 1 ? current.op : current.op + 1);
          if (action === "write") expect(markStored(slots, slot, by) !== null).toBe(isWriting && n === 1);
          else expect(markWriteFailed(slots, slot, by)).toBe(isWriting && n === 1);
          if (isWriting && n === 1) model.update(slot, { kind: action === "write" ? "stored" : "wanted" });
        }
        if (JSON.stringify(model.slots) !== before) done.set(action, (done.get(action) ?? 0) + 1);
      }
      expectSame(slots, model);
    }),
    { numRuns: 300 },
  );
  for (const action of ["ask", "arrive", "fail", "write", "tear"]) {
    expect([action, (done.get(action) ?? 0) > 10]).toEqual([action, true]);
  }
});

test("finishes a download despite failed requests and failed writes", () => {
  const slots = create(1234);
  let steps = 0;
  for (; !allStored(slots); steps++) {
    const slot = slots.order.map((slice) => nextWanted(slots, slice)).find((each) => each !== null) ?? null;
    expect(slot).not.toBeNull();
    if (slot === null) return;
    markRequested(slots, slot, sourceId(1));
    if (steps % 3 === 0) markRequestFailed(slots, slot, sourceId(1));
    else {
      markWriting(slots, slot, op(steps));
      if (steps % 5 === 0) markWriteFailed(slots, slot, op(steps));
      else markStored(slots, slot, op(steps));
    }
  }
  expect(steps).toBeLessThan(1234 * 3);
  expect(sliceMaskOf(slots)).toBe(0xffff);
  expect(countSlots(slots, "stored")).toBe(1234);
});
