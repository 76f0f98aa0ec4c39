/** Tests the wire encoding of block ranges, and the requests of the `block-deltas` feature that carry them. */
import { expect, test } from "vitest";
import {
  decodeRanges,
  encodeRanges,
  locateRanges,
  RANGES_MAX,
} from "../../../../../kernel/core/delta/ranges.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import type { Message } from "../../../../../kernel/core/wire/messages/message-types.ts";
import { imageOf, indexOf, pathOf } from "../../node-rig.ts";

const whole = (block: number) => ({ block, start: 0, end: 32_768 });
const target = {
  image: imageOf(1),
  path: pathOf("a"),
  ranges: [whole(3), { block: 9, start: 256, end: 768 }],
};

test("encodes adjacent ranges as one run, as in the example of the protocol page", () => {
  const ranges = [whole(1), whole(2), { block: 3, start: 512, end: 1_024 }];
  const bytes = Uint8Array.of(0x80, 0x01, 0x80, 0x02, 0x02, 0x02);
  expect(encodeRanges(ranges)).toEqual(bytes);
  expect(decodeRanges(bytes)).toEqual(ranges);
});

test.each([
  ["no run", []],
  ["a truncated number", [0, 0x80]],
  ["a missing length", [5]],
  ["an empty run", [5, 0]],
  ["runs that are not merged", [0, 1, 0, 1]],
  ["a number of six bytes", [0x80, 0x80, 0x80, 0x80, 0x80, 0, 1]],
  ["a block that no index can have", [0xff, 0xff, 0xff, 0xff, 0x7f, 1]],
  ["a run of too many blocks", [0, 0xff, 0xff, 0xff, 0x7f]],
  ["too many runs", Array<number>(2 * (RANGES_MAX + 1)).fill(1)],
])("refuses ranges with %s", (_, bytes) => {
  expect(decodeRanges(Uint8Array.from(bytes))).toBeNull();
});

test("locates only ranges that the image has, up to the size limit", () => {
  const index = indexOf(imageOf(1), 4);
  const locations = locateRanges(index, [{ block: 2, start: 256, end: 768 }], 512);
  expect(locations).toMatchObject([{ location: { offset: 2 * 32_768 + 256, length: 512 } }]);
  expect(locateRanges(index, [whole(4)], Infinity)).toBeNull();
  expect(locateRanges(index, [whole(0), whole(1)], 65_535)).toBeNull();
});

test.each<Message>([
  { kind: "request", id: 1, request: { type: "GetAnchors", ...target, size: 32_768 } },
  { kind: "request", id: 2, request: { type: "GetPieceSums", ...target, size: 256 } },
  { kind: "request", id: 3, request: { type: "GetPieces", ...target } },
  { kind: "request", id: 4, request: { type: "GetIndex", image: imageOf(1), hint: null, limit: 9 } },
  { kind: "response", id: 3, response: { type: "GetPieces", data: Uint8Array.of(1, 2) } },
])("round-trips $kind $id", (message) => {
  expect(decodeFrame(encodeFrame(message))).toEqual({ ok: true, message });
});

test.each([0, 1, 300, 65_536])("refuses a request for pieces of %i bytes", (size) => {
  const frame = encodeFrame({ kind: "request", id: 1, request: { type: "GetPieceSums", ...target, size } });
  expect(decodeFrame(frame)).toMatchObject({ ok: false, code: "bad_field", about: { id: 1 } });
});
