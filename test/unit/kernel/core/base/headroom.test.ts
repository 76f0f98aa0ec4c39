/** Tests when a header may overwrite the bytes in front of block data. */
import { expect, test } from "vitest";
import { prependInPlace, takenBufferOf, withHeadroom } from "../../../../../kernel/core/base/headroom.ts";

test("prepends a header once, and only if it fits into headroom that was offered", () => {
  const { buffer } = new Uint8Array(130).fill(7);
  const head = new Uint8Array(128).fill(1);
  expect(prependInPlace(head, new Uint8Array(buffer, 128))).toBeNull();
  const data = withHeadroom(buffer);
  expect(new Uint8Array(buffer, 0, 128)).toEqual(new Uint8Array(128));
  expect([
    prependInPlace(new Uint8Array(129), data),
    prependInPlace(head, data.subarray(1)),
    takenBufferOf(data),
  ]).toEqual([null, null, null]);
  expect(prependInPlace(head, data)).toEqual(Uint8Array.of(...head, 7, 7));
  expect(takenBufferOf(data)).toBe(buffer);
  expect(prependInPlace(head, data)).toBeNull();
});
