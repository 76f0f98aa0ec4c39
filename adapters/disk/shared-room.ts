/**
 * A pool of fixed-size slots in memory that all storage threads share. Each request occupies a contiguous range of
 * slots until it completes.
 */
import { assert } from "../../kernel/assert.ts";

/** Each slot holds one block of an image. */
export const SLOT_BYTES = 32_768;

export type Slot = { readonly at: number; readonly length: number };

export type SharedRoom = {
  /** Copies `bytes` into the pool. Returns null if no contiguous free range is large enough. */
  readonly put: (bytes: Uint8Array) => Slot | null;
  readonly free: (slot: Slot) => void;
};

export function createSharedRoom(memory: SharedArrayBuffer): SharedRoom {
  const all = new Uint8Array(memory);
  const taken = new Uint8Array(Math.floor(memory.byteLength / SLOT_BYTES));

  function gapOf(count: number): number {
    for (let from = 0; from + count <= taken.length; ) {
      const next = taken.subarray(from, from + count).lastIndexOf(1);
      if (next < 0) return from;
      from += next + 1;
    }
    return -1;
  }

  return {
    put(bytes) {
      const count = slotsOf(bytes.length);
      const at = gapOf(count);
      if (at < 0) return null;
      taken.fill(1, at, at + count);
      all.set(bytes, at * SLOT_BYTES);
      return { at, length: bytes.length };
    },
    free({ at, length }) {
      const end = at + slotsOf(length);
      assert(
        taken.subarray(at, end).every((each) => each === 1),
        "a slot is freed only once",
      );
      taken.fill(0, at, end);
    },
  };
}

function slotsOf(bytes: number): number {
  return Math.max(1, Math.ceil(bytes / SLOT_BYTES));
}

export function bytesIn(memory: SharedArrayBuffer, { at, length }: Slot): Uint8Array {
  return new Uint8Array(memory, at * SLOT_BYTES, length);
}
