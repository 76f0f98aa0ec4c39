/** Tests the chunked, deduplicated byte storage that the simulator uses for files and messages. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { equalBytes } from "../../../../../kernel/core/base/text.ts";
import { encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import {
  equalFileBytes,
  fileBytesOf,
  EMPTY_FILE_BYTES,
  FILE_CHUNK_BYTES,
  withSize,
  sliceOf,
  allBytesOf,
  withBitFlipped,
  withWrite,
} from "../../../../../sim/world/disk/state/file-bytes.ts";
import { createByteInterner, equalBytesFast } from "../../../../../sim/world/determinism/byte-interning.ts";

/** Generates offsets near chunk boundaries. */
const boundaryOffset = fc
  .tuple(fc.nat(3), fc.integer({ min: -2, max: 2 }))
  .map(([piece, off]) => Math.max(0, piece * FILE_CHUNK_BYTES + off));
const change = fc.oneof(
  fc.record({
    kind: fc.constant("write" as const),
    offset: boundaryOffset,
    length: boundaryOffset,
    byte: fc.nat(255),
  }),
  fc.record({ kind: fc.constant("resize" as const), size: boundaryOffset }),
  fc.record({ kind: fc.constant("flip" as const), bit: boundaryOffset.map((at) => at * 8 + 3) }),
);

test("chunked file content behaves like a flat byte array under writes, resizes and bit flips", async () => {
  await fc.assert(
    fc.property(fc.array(change, { maxLength: 12 }), boundaryOffset, boundaryOffset, (changes, from, to) => {
      let bytes = EMPTY_FILE_BYTES;
      let model = new Uint8Array(0);
      for (const each of changes) {
        const before = allBytesOf(bytes).slice();
        const snapshot = bytes;
        if (each.kind === "write") {
          const data = new Uint8Array(each.length).fill(each.byte);
          const longer = new Uint8Array(
            Math.max(model.length, each.length === 0 ? 0 : each.offset + each.length),
          );
          longer.set(model);
          if (each.length > 0) longer.set(data, each.offset);
          model = longer;
          if (each.length > 0) bytes = withWrite(bytes, each.offset, data);
        } else if (each.kind === "resize") {
          const other = new Uint8Array(each.size);
          other.set(model.subarray(0, each.size));
          model = other;
          bytes = withSize(bytes, each.size);
        } else {
          const at = each.bit >> 3;
          model = model.slice();
          if (at < model.length) model[at] = (model[at] as number) ^ (1 << (each.bit & 7));
          bytes = withBitFlipped(bytes, each.bit);
        }
        expect(equalBytes(allBytesOf(bytes), model)).toBe(true);
        expect(equalBytes(allBytesOf(snapshot), before)).toBe(true); // Earlier snapshots must be unaffected.
      }
      expect(equalBytes(sliceOf(bytes, from, to), model.subarray(from, Math.max(from, to)))).toBe(true);
      expect(bytes.chunks.slice(0, -1).every((piece) => piece.length === FILE_CHUNK_BYTES)).toBe(true);
      expect(equalFileBytes(bytes, fileBytesOf(model))).toBe(true);
    }),
    { numRuns: 60 },
  );
});

test("equalBytesFast detects any differing byte, at any memory alignment", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), fc.nat(3), fc.nat(199), (bytes, shift, at) => {
      const moved = new Uint8Array(bytes.length + shift);
      moved.set(bytes, shift);
      const other = moved.subarray(shift);
      expect(equalBytesFast(bytes, other)).toBe(true);
      if (at >= bytes.length) return;
      other[at] = (other[at] as number) ^ 1;
      expect(equalBytesFast(bytes, other)).toBe(false);
    }),
  );
});

test("equal byte arrays are interned as one array and hashed only once", () => {
  let computed = 0;
  const compute = (bytes: Uint8Array): Uint8Array => {
    computed += 1;
    return bytes.slice(0, 1);
  };
  const pieces = createByteInterner({ "blake2b/256": compute, "sha512/256": compute });
  const one = new Uint8Array(1000).fill(7);
  const other = one.slice();
  other[501] = 8; // Change a byte that the lookup key does not sample.
  expect(pieces.shared(one.slice())).toBe(pieces.shared(one));
  expect(pieces.shared(other)).not.toBe(pieces.shared(one));
  expect(pieces.digest("blake2b/256", one)).toBe(pieces.digest("blake2b/256", one.slice()));
  expect(computed).toBe(1);
});

test("a simulated message that ends in a data block is carried without copying the block, and is reassembled unchanged", () => {
  const identity = (bytes: Uint8Array): Uint8Array => bytes;
  const pieces = createByteInterner({ "blake2b/256": identity, "sha512/256": identity });
  const block = Uint8Array.from({ length: 32_768 }, (_, at) => at % 251);
  const message = encodeFrame({
    kind: "response",
    id: 7,
    response: { type: "GetBlock", data: block },
  });
  const parcel = pieces.pack(message);
  expect(parcel.payload).toBe(pieces.shared(block));
  const unpacked = pieces.unpack(parcel);
  expect(unpacked).toEqual(message);
  const start = parcel.head.length;
  expect(pieces.shared(unpacked.subarray(start))).toBe(parcel.payload);
  // A view of the same length at a different offset must not be mistaken for the shared chunk.
  expect(pieces.shared(unpacked.subarray(start - 1, -1))).toEqual(message.subarray(start - 1, -1));

  for (const other of [message.subarray(0, -1), message.subarray(start)])
    expect(pieces.pack(other)).toEqual({ length: other.length, head: other, payload: null });
});
