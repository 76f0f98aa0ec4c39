/** Tests the fast listing decoder against the generic one, which otherwise hides its failures by taking over. */
import { deepStrictEqual } from "node:assert";
import { expect, test } from "vitest";
import { decodeCbor } from "../../../../../../kernel/core/wire/cbor/codec.ts";
import { encodeFrame } from "../../../../../../kernel/core/wire/messages/frame-codec.ts";
import {
  listingRequestIdOf,
  readStreamedListing,
} from "../../../../../../kernel/core/wire/messages/streaming-listing.ts";
import { LISTING } from "../../../../../../kernel/core/wire/signed-state.ts";

const HASH = "ab".repeat(32);
const entry = (name, ...times) => [
  name,
  { image: HASH, signatures: times.map((timestamp) => ({ timestamp, bytes: new Uint8Array(64) })) },
];
function frameOf(...listing) {
  const response = { type: "GetBaseDir", configHash: HASH, keepListHash: HASH, listing };
  return encodeFrame({ kind: "response", id: 7, response });
}

test("decodes a canonical listing with numbers of every width, but no prefix or extension of it", () => {
  const listing = [entry("a", 0), entry("é", 23, 24, 256, 65_536, Number.MAX_SAFE_INTEGER)];
  const frame = frameOf(...listing);
  expect(readStreamedListing(frame).listing).toEqual(listing);
  expect([...frame.keys()].filter((end) => readStreamedListing(frame.subarray(0, end)))).toEqual([]);
  expect(readStreamedListing(Uint8Array.of(...frame, 0))).toBeNull();
  expect([frame.subarray(0, 20), Uint8Array.of(7)].map(listingRequestIdOf)).toEqual([7, null]);
});

test("rejects an entry without a signature, and a name that is not one path component", () => {
  for (const each of [entry("a"), entry("a/b", 1), entry("..", 1)])
    expect(readStreamedListing(frameOf(each))).toBeNull();
});

test("accepts a listing with a changed byte only if the generic decoder reads the same entries", () => {
  const [frame, start] = [frameOf(entry("a", 1), entry("b", 2 ** 40)), frameOf().length - 1];
  for (let at = start; at < frame.length; at++)
    for (const byte of [0, 0x61, 0xff]) {
      const changed = Uint8Array.from(frame).fill(byte, at, at + 1);
      const streamed = readStreamedListing(changed);
      if (streamed)
        deepStrictEqual(
          streamed.listing,
          LISTING.decode(decodeCbor(changed.subarray(start), "refuse").value),
        );
    }
});
