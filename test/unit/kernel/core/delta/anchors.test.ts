/** Compares the choice of anchors, which is part of the protocol, with its definition. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { FINGERPRINTED_BYTES, selectAnchor } from "../../../../../kernel/core/delta/anchors.ts";

test.each([1, 255])("selects the first position with the lowest score among bytes up to %i", async (max) => {
  const check = (bytes: Uint8Array) => {
    const scores = Array.from({ length: bytes.length - FINGERPRINTED_BYTES + 1 }, (_, at) => {
      const word = bytes.subarray(0, FINGERPRINTED_BYTES + at).reduce((sum, byte) => (2 * sum + byte) | 0, 0);
      return Math.imul(word, 0x9e3779b1);
    });
    const expected = FINGERPRINTED_BYTES + scores.indexOf(Math.min(...scores));
    expect(selectAnchor(bytes, FINGERPRINTED_BYTES, bytes.length)).toBe(expected);
  };
  await fc.assert(
    fc.property(fc.uint8Array({ max, minLength: FINGERPRINTED_BYTES, maxLength: 160 }), check),
    {
      seed: 1,
    },
  );
});
