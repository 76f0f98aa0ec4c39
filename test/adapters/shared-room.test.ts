/** Tests the slot allocator for the buffer that storage threads share. */
import fc from "fast-check";
import { expect, test } from "vitest";
import { bytesIn, createSharedRoom, type Slot, SLOT_BYTES } from "../../adapters/disk/shared-room.ts";

const SLOTS = 8;

test("never overlaps live allocations, and recovers its full capacity when they are freed", () => {
  const steps = fc.array(fc.record({ length: fc.nat(4 * SLOT_BYTES), frees: fc.nat(3) }), { maxLength: 60 });
  fc.assert(
    fc.property(steps, (all) => {
      const memory = new SharedArrayBuffer(SLOTS * SLOT_BYTES);
      const room = createSharedRoom(memory);
      const held: { readonly slot: Slot; readonly fill: number }[] = [];
      for (const [mark, { length, frees }] of all.entries()) {
        const slot = room.put(new Uint8Array(length).fill(mark));
        if (slot !== null) held.push({ slot, fill: mark });
        else expect(held.length).toBeGreaterThan(0);
        const ends = held.map((each) => [bytesIn(memory, each.slot), each.fill] as const);
        for (const [bytes, own] of ends)
          if (bytes.length > 0) expect([bytes[0], bytes.at(-1)]).toEqual([own, own]);
        for (const { slot: old } of held.splice(0, frees)) room.free(old);
      }
      for (const { slot } of held) room.free(slot);
      expect(room.put(new Uint8Array(SLOTS * SLOT_BYTES))).not.toBeNull();
    }),
    { seed: 1, numRuns: 50 },
  );
});

test("returns null for data larger than the whole buffer", () => {
  const room = createSharedRoom(new SharedArrayBuffer(SLOTS * SLOT_BYTES));
  expect(room.put(new Uint8Array(SLOTS * SLOT_BYTES + 1))).toBeNull();
});
