/**
 * A pool of fixed-size slots in memory that all storage threads share. Each request occupies a contiguous range of
 * slots until it completes.
 */
import { assert } from "../../kernel/core/base/assert.ts";

/** Each slot holds one block of an image. */
export const SLOT_BYTES = 32_768;

export type PoolAllocation = { readonly at: number; readonly length: number };

export type SharedBufferPool = {
  /** Copies `bytes` into the pool. Returns null if no contiguous free range is large enough. */
  readonly put: (bytes: Uint8Array) => PoolAllocation | null;
  readonly free: (slot: PoolAllocation) => void;
};

export function createSharedBufferPool(memory: SharedArrayBuffer): SharedBufferPool {
  const poolBytes = new Uint8Array(memory);
  const inUse = new Uint8Array(Math.floor(memory.byteLength / SLOT_BYTES));

  function findFreeRange(count: number): number {
    for (let from = 0; from + count <= inUse.length;) {
      const next = inUse.subarray(from, from + count).lastIndexOf(1);
      if (next < 0) return from;
      from += next + 1;
    }
    return -1;
  }

  return {
    put(bytes) {
      const count = slotCountFor(bytes.length);
      const at = findFreeRange(count);
      if (at < 0) return null;
      inUse.fill(1, at, at + count);
      poolBytes.set(bytes, at * SLOT_BYTES);
      return { at, length: bytes.length };
    },
    free({ at, length }) {
      const end = at + slotCountFor(length);
      assert(
        inUse.subarray(at, end).every((each) => each === 1),
        "a slot is freed only once",
      );
      inUse.fill(0, at, end);
    },
  };
}

function slotCountFor(bytes: number): number {
  return Math.max(1, Math.ceil(bytes / SLOT_BYTES));
}

export function viewOfAllocation(memory: SharedArrayBuffer, { at, length }: PoolAllocation): Uint8Array {
  return new Uint8Array(memory, at * SLOT_BYTES, length);
}
