/** Tests the parsing and ordering of virtual paths, and the conversions between bytes and text. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  compareVPath,
  joinVPath,
  keyOf,
  levelOf,
  nameOf,
  parentOf,
  parseVPath,
  suffixOf,
  type VPath,
} from "../../../../../kernel/core/model/ids.ts";
import {
  bytesOf,
  byteString,
  byteStringOfText,
  compareText,
  fromHex,
  textOfByteString,
  toBase64,
  toHex,
  utf8Decode,
} from "../../../../../kernel/core/base/text.ts";

test.each([
  "",
  "/",
  "a",
  "a/b",
  "/a/",
  "//a",
  "/a//b",
  "/a/./b",
  "/a/../b",
  "/..",
  "/a\0b",
  "/a\ud800",
  `/${"x".repeat(1024)}`,
])("rejects %j as a virtual path", (text) => {
  expect(parseVPath(text)).toBeNull();
});

test("splits and joins virtual paths", () => {
  const path = parseVPath("/project/app/v1") as VPath;
  expect([keyOf(path), levelOf(path), parentOf(path), nameOf(path), suffixOf(path)]).toEqual([
    "project",
    2,
    "/project/app",
    "v1",
    ["app", "v1"],
  ]);
  const base = parseVPath("/project") as VPath;
  expect([keyOf(base), levelOf(base), parentOf(base)]).toEqual(["project", 0, null]);
  expect([joinVPath(base, "a"), joinVPath(base, "a/b"), joinVPath(base, ".."), joinVPath(base, "")]).toEqual([
    "/project/a",
    null,
    null,
    null,
  ]);
});

test("orders paths by component rather than as plain text", () => {
  const paths = ["/a-b", "/a/b", "/a", "/ab", "/a.b"] as VPath[];
  expect(paths.toSorted(compareVPath)).toEqual(["/a", "/a/b", "/a-b", "/a.b", "/ab"]);
});

test("orders strings by their UTF-8 bytes", async () => {
  const text = fc.string({ unit: "binary" });
  await fc.assert(
    fc.property(text, text, (a, b) => {
      const want = Buffer.compare(Buffer.from(a, "utf8"), Buffer.from(b, "utf8"));
      expect(Math.sign(compareText(a, b))).toBe(want);
    }),
  );
  // Comparing UTF-16 code units would give the opposite order.
  expect(compareText("\uffff", "\u{10000}")).toBeLessThan(0);
});

test("round-trips bytes through byte strings, hex and text", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => {
      expect(bytesOf(byteString(bytes))).toEqual(bytes);
      expect(fromHex(toHex(bytes))).toEqual(bytes);
      expect(toHex(bytes)).toBe(Buffer.from(bytes).toString("hex"));
      expect(toBase64(bytes)).toBe(Buffer.from(bytes).toString("base64"));
    }),
  );
  await fc.assert(
    fc.property(fc.string({ unit: "binary" }), (text) => {
      expect(textOfByteString(byteStringOfText(text))).toBe(text);
    }),
  );
  expect(bytesOf(byteString(new Uint8Array(100_000).fill(255)))).toHaveLength(100_000);
});

test.each([[[0xc0, 0x80]], [[0xed, 0xa0, 0x80]], [[0xf8, 0x88, 0x80, 0x80, 0x80]], [[0xe2, 0x82]], [[0x80]]])(
  "rejects the bytes %j as invalid UTF-8",
  (bytes) => {
    expect(utf8Decode(new Uint8Array(bytes))).toBeNull();
  },
);
