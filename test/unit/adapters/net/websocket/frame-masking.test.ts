/** Checks WebSocket frame masking against RFC 6455 section 5.3: byte i is XORed with byte i mod 4 of the key. */
import { expect, test } from "vitest";
import { mask, unmask } from "../../../../../adapters/net/websocket/frame-masking.ts";

const KEY = Buffer.from([0x37, 0xfa, 0x21, 0x3d]);
const referenceMask = (bytes: Buffer) => bytes.map((byte, at) => byte ^ (KEY[at % 4] ?? 0));

/** The example comes from RFC 6455 section 5.7. */
test('masks "Hello" as in the RFC 6455 example', () => {
  const out = Buffer.alloc(5);
  mask(Buffer.from("Hello"), KEY, out, 0, 5);
  expect(out.toString("hex")).toBe("7f9f4d5158");
});

test("WebSocket masking writes exactly the requested byte range, at every alignment and length", () => {
  const source = Buffer.from(Array.from({ length: 40 }, (_, at) => at * 7));
  for (let from = 0; from < 5; from++)
    for (let length = 0; length < 20; length++)
      for (let offset = 0; offset < 5; offset++) {
        const bytes = source.subarray(from, from + length);
        const out = Buffer.from(new ArrayBuffer(32)).fill(1);
        mask(bytes, KEY, out, offset, length);
        expect([...out.subarray(offset, offset + length)]).toEqual([...referenceMask(bytes)]);
        expect([...out.subarray(0, offset), ...out.subarray(offset + length)]).toEqual(
          Array.from({ length: 32 - length }, () => 1),
        );
        unmask(out.subarray(offset, offset + length), KEY);
        expect([...out.subarray(offset, offset + length)]).toEqual([...bytes]);
      }
});
