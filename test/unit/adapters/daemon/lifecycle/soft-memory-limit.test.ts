/** Tests when the soft memory limit reclaims memory, against a model of a process. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import {
  createSoftMemoryLimit,
  SAMPLE_DELAY_MS,
  SOFT_LIMIT_BYTES,
} from "../../../../../adapters/daemon/lifecycle/soft-memory-limit.ts";

const MIB = 1024 * 1024;
const LIMIT_MIB = SOFT_LIMIT_BYTES / MIB;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** All sizes are in MiB. A collection turns `dead` buffers into `free` memory, which stays resident until a trim. */
function createModel(live: number, heap = 20) {
  const model = { live, dead: 0, free: 0, peak: 0, samples: 0, collections: 0, trims: 0, work };
  const resident = (): number => model.live + model.dead + model.free;
  const limit = createSoftMemoryLimit({
    residentBytes: () => resident() * MIB,
    heap() {
      model.samples += 1;
      return { usedBytes: heap * MIB, bufferBytes: model.dead * MIB };
    },
    collectGarbage() {
      model.collections += 1;
      model.free += model.dead;
      model.dead = 0;
    },
    trim(done) {
      model.trims += 1;
      model.free = 0;
      setTimeout(done, 1);
    },
  });
  /** Works for `steps` sampling intervals, and adds 1 MiB of the given kind in each. */
  function work(steps: number, kind?: "dead" | "free"): void {
    for (let step = 0; step < steps; step++) {
      if (kind !== undefined) model[kind] += 1;
      model.peak = Math.max(model.peak, resident());
      limit.onActivity();
      limit.onActivity();
      vi.advanceTimersByTime(SAMPLE_DELAY_MS);
    }
  }
  return model;
}

test("reclaims nothing below the limit, and takes no samples while idle", () => {
  const model = createModel(100);
  model.work(50, "dead");
  vi.advanceTimersByTime(60_000);
  expect(model).toMatchObject({ samples: 50, collections: 0, trims: 0 });
});

test("stays near the limit while dead buffers accumulate", () => {
  const model = createModel(120);
  model.work(1_000, "dead");
  expect(model.peak).toBeLessThanOrEqual(LIMIT_MIB + 2);
  expect(model.collections).toBeLessThanOrEqual(1_000 / (LIMIT_MIB - 120));
});

test("only trims when the excess is not in the main thread's heap", () => {
  const model = createModel(120);
  model.work(1_000, "free");
  expect(model.peak).toBeLessThanOrEqual(LIMIT_MIB + 2);
  expect(model.collections).toBeLessThanOrEqual(1); // The first one finds out how much of the heap is live.
});

test("raises the limit while more memory is in use, and lowers it afterwards", () => {
  const model = createModel(400);
  model.work(100);
  expect(model.trims).toBe(1);
  model.live = 120;
  model.peak = 0;
  model.work(100, "dead");
  expect(model.peak).toBeLessThanOrEqual(LIMIT_MIB + 2);
});

test("collects a large heap only after it has grown by half", () => {
  const model = createModel(400, 200);
  model.work(100, "dead");
  expect(model.collections).toBe(1); // The first one finds out how much of the heap is live.
  model.work(100, "dead");
  expect(model.collections).toBe(2);
});
