/** Tests the types and lengths that the codecs of single values accept. */
import { expect, test } from "vitest";
import { Malformed } from "../../../../../../kernel/core/wire/cbor/schema.ts";
import {
  blockNumbers,
  checksum,
  dataUpTo,
  fixedHex,
  image,
  machine,
  signature,
  unsigned,
} from "../../../../../../kernel/core/wire/cbor/value-codecs.ts";
import { BLOCKS_PER_LONG_REQUEST_MAX } from "../../../../../../kernel/core/wire/limits.ts";

const bytesOf = (length) => new Uint8Array(length);
const BLOCK_LIST_BYTES_MAX = 4 * BLOCKS_PER_LONG_REQUEST_MAX;
const SIGNATURE = ["ssh-ed25519", bytesOf(64)];

test.each([
  ["numbers", unsigned, [0, 1n, 2 ** 53 - 1], [-1, 0.5, 2 ** 53, 2n ** 53n, "1"]],
  ["data", dataUpTo(2), [bytesOf(2), "é"], [bytesOf(3), "éa", 1]],
  ["image IDs", image, [bytesOf(32)], [bytesOf(31), "ab".repeat(32)]],
  ["machine IDs", machine, [bytesOf(16), "AB".repeat(16)], [bytesOf(17), "ab", 1]],
  ["hex fields", fixedHex(8), [bytesOf(8)], [7, 9].map(bytesOf)],
  ["checksums", checksum, [bytesOf(16)], [15, 17].map(bytesOf)],
  [
    "block lists",
    blockNumbers,
    [4, BLOCK_LIST_BYTES_MAX].map(bytesOf),
    [0, 5, BLOCK_LIST_BYTES_MAX + 4].map(bytesOf),
  ],
  ["signature pairs", signature, [SIGNATURE], [null, [...SIGNATURE, 1], SIGNATURE.with(0, "ssh-rsa")]],
  [
    "signatures",
    signature,
    [SIGNATURE],
    [bytesOf(63), "s".repeat(64)].map((each) => SIGNATURE.with(1, each)),
  ],
])("rejects %s of the wrong type or size", (_, codec, valid, invalid) => {
  expect([...valid, ...invalid].filter((value) => !(codec.decode(value) instanceof Malformed))).toEqual(
    valid,
  );
});
