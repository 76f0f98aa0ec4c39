/** Checks how the playground stores a script in an address. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { decodeAddress, encodeAddress } from "../../../sim/playground/address.ts";

test("any text survives a round trip through a URL", async () => {
  await fc.assert(
    fc.property(
      fc.string({ unit: fc.constantFrom(...Array.from('a +%#&=<"\n\tü€'), "\u{1f600}") }),
      (rest) => {
        const text = `upload #1 +5ms 100% *>*\n${rest}`;
        const { hash } = new URL(encodeAddress(text), "http://localhost/playground.html");
        expect(decodeAddress(hash)).toEqual({ kind: "script", text });
        const withBug = encodeAddress(`${text}&bug=b`, "a");
        expect(decodeAddress(withBug)).toEqual({ kind: "script", text: `${text}&bug=b`, bug: "a" });
      },
    ),
    { seed: 1 },
  );
});

test("keeps the format that shared links use", () => {
  expect(encodeAddress("cluster 3\nat 1s cut n1 *\n")).toBe("#script=cluster+3%0Aat+1s+cut+n1+*%0A");
});

test.each(["", "#limits"])("finds no script in the fragment '%s'", (fragment) => {
  expect(decodeAddress(fragment)).toEqual({ kind: "none" });
});

test.each(["#script=", "#script=seed+1%0", "#script=%ff"])(
  "reports the fragment %s as damaged",
  (fragment) => {
    expect(decodeAddress(fragment)).toEqual({ kind: "damaged" });
  },
);
