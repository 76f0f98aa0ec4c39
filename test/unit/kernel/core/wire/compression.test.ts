/** Tests the limits on the declared size of a compressed response. */
import { expect, test } from "vitest";
import { readDataEncoding } from "../../../../../kernel/core/wire/compression.ts";
import { BLOCKS_RESPONSE_BYTES_MAX } from "../../../../../kernel/core/wire/limits.ts";

test.each([
  [{}, {}, null],
  [{ held: 1 }, { type: "GetSums" }, null],
  [{ held: 1 }, { type: "GetIndexAt", data: null }, null],
  [{ held: 1 }, {}, { heldMs: 1, decompressedBytes: null }],
  [{ length: 4 }, {}, undefined],
  ...[4, BLOCKS_RESPONSE_BYTES_MAX].map((length) => [
    { held: 1, length },
    {},
    { heldMs: 1, decompressedBytes: length },
  ]),
  ...["4", 3, BLOCKS_RESPONSE_BYTES_MAX + 1].map((length) => [{ held: 1, length }, {}, undefined]),
])("decodes the fields %j of a three-byte response %j as %j", (fields, response, expected) => {
  expect(
    readDataEncoding(
      { type: "GetPieces", data: new Uint8Array(3), ...response },
      new Map(Object.entries(fields)),
    ),
  ).toEqual(expected);
});
