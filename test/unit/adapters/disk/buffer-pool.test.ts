/** Tests the slot allocator for the buffer that storage threads share. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  viewOfAllocation,
  createSharedBufferPool,
  type PoolAllocation,
  SLOT_BYTES,
} from "../../../../adapters/disk/buffer-pool.ts";

const SLOTS = 8;

test("the shared buffer pool never returns overlapping allocations, and recovers its full capacity when all are freed", async () => {
  const steps = fc.array(fc.record({ length: fc.nat(4 * SLOT_BYTES), frees: fc.nat(3) }), { maxLength: 60 });
  await fc.assert(
    fc.property(steps, (all) => {
      const memory = new SharedArrayBuffer(SLOTS * SLOT_BYTES);
      const pool = createSharedBufferPool(memory);
      const held: { readonly slot: PoolAllocation; readonly fill: number }[] = [];
      for (const [fill, { length, frees }] of all.entries()) {
        const slot = pool.put(new Uint8Array(length).fill(fill));
        if (slot !== null) held.push({ slot, fill });
        else expect(held.length).toBeGreaterThan(0);
        const contents = held.map((each) => [viewOfAllocation(memory, each.slot), each.fill] as const);
        for (const [bytes, expected] of contents)
          if (bytes.length > 0) expect([bytes[0], bytes.at(-1)]).toEqual([expected, expected]);
        for (const { slot: old } of held.splice(0, frees)) pool.free(old);
      }
      for (const { slot } of held) pool.free(slot);
      expect(pool.put(new Uint8Array(SLOTS * SLOT_BYTES))).not.toBeNull();
    }),
    { seed: 1, numRuns: 50 },
  );
});

test("the shared buffer pool returns null for data larger than its whole buffer", () => {
  const pool = createSharedBufferPool(new SharedArrayBuffer(SLOTS * SLOT_BYTES));
  expect(pool.put(new Uint8Array(SLOTS * SLOT_BYTES + 1))).toBeNull();
});
