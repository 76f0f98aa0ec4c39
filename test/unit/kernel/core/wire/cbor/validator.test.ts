/** Tests the validator against RFC 8949, and its UTF-8 check against that of Node.js. */
import { isUtf8 } from "node:buffer";
import { expect, test } from "vitest";
import { validateCbor } from "../../../../../../kernel/core/wire/cbor/validator.ts";

test("accepts exactly the UTF-8 that has no byte order mark, at every boundary of the encoding", () => {
  const tails = [[], [0x7f], [0x80], [0xbf], [0xc0], [0x80, 0x80], [0x80, 0x7f]];
  for (const lead of Buffer.from("7f80c1c2dfe0e1edeeeff0f1f4f5", "hex"))
    for (const second of Buffer.from("7f808f909fa0bbbfc0", "hex")) {
      const texts = tails.map((tail) => Buffer.of(lead, second, ...tail));
      const results = texts.map(
        (text) => validateCbor(Buffer.of(0x60 + text.length, ...text, 0xbf), "ignore", 1).ok,
      );
      expect(results).toEqual(texts.map((text) => isUtf8(text) && text.toString() !== "\ufeff"));
    }
});

test.each([
  [undefined, "f4 f5 f6 17 1800 41ff 83000000 a10000 bf0000ff 9f00ff 5f4100ff 7f60ff"],
  ["cbor_malformed", "f7 20 c000 1c 1fff bf00ff 5f60ff 7f40ff 5f5fffff 9f20ff 8120"],
  ["cbor_truncated", "18 1b00 41 8220 a120 9f 5f 821800"],
  ["cbor_too_many_items", "8400000000 9f00000000ff"],
  ["cbor_trailing", "0000"],
])("reports %s for each of %s", (code, inputs) => {
  for (const hex of inputs.split(" "))
    expect(validateCbor(Buffer.from(hex, "hex"), "refuse", 4).code, hex).toBe(code);
});
