/** Tests the index parser's reason codes and limits. The test vectors specify only whether an index is valid. */
import { expect, test } from "vitest";
import { parseIndex } from "../../../../../../kernel/core/index/format/parse.ts";

const HEADER = "DIRSIGNATURE.v1 blake2b/256 block_size=32768";
const HASH = "0".repeat(64);
const nameOf = (length) => "n".repeat(length);
const nested = (depth, name) =>
  Array.from({ length: depth }, (_, at) => `/${name}`.repeat(at + 1)).join("\n");
const codeOf = (text, options) =>
  parseIndex(Buffer.from(text), { image: null, ...options }, () => new Uint8Array(32)).code ?? "valid";

test.each([
  ["valid", [`  ${nameOf(255)} f 0`, `  a s ${nameOf(4_095)}`, nested(256, "a"), nested(12, nameOf(255))]],
  ["valid", [`${nested(12, nameOf(254))}\n  ${nameOf(11)} f 0`, `  .a x 9 ${HASH}`]],
  ["index_name_too_long", [`  ${nameOf(256)} f 0`, `/${nameOf(256)}`, nested(13, nameOf(240))]],
  ["index_name_too_long", [`${nested(12, nameOf(254))}\n  ${nameOf(12)} f 0`]],
  ["index_too_deep", [nested(257, "a")]],
  ["index_bad_line", ["x a f 0", " xa f 0", "  a f", "  a fx0", "  a d 0"]],
  ["index_bad_path", ["/", "/.", "/..", "/a b", "/a\\x00"]],
  ["index_bad_name", ["   f 0", "  . f 0", "  .. f 0", "  a/b f 0", "  a\\x00 f 0"]],
  ["index_bad_escape", ["/\\xg0", "  \\x1g f 0", "  a s b c"]],
  ["index_order", ["/b\n/a", "/a/b", "/a\n/b/c", "  b f 0\n  a f 0"]],
  ["index_duplicate", ["/a\n/a", "  a f 0\n  a s b"]],
  ["index_conflict", ["  a s b\n/a", "/a\n/b\n  c s d\n/b/c"]],
  ["index_bad_size", ["  a f ", "  a f 00", "  a f /", "  a f :", `  a f ${10 ** 16}`]],
  ["image_too_large", [`  a f ${2 ** 53}`, `  a f 1 ${HASH}\n  b f ${2 ** 53 - 1}`]],
  ["index_bad_hash_count", [`  a f ${2 ** 53 - 1}`, `  a f 0 ${HASH}`, `  a f 32769 ${HASH}`]],
  ["index_bad_hash", [`  a f 1 A${HASH.slice(1)}`, `  a f 32769 ${HASH}-${HASH}`]],
  ["index_bad_link", ["  a s ", "  a s \\x00", `  a s ${nameOf(4_096)}`]],
  ["index_trailing_data", [HASH]],
])("classifies entries as %s (%#)", (code, bodies) => {
  expect(bodies.map((body) => codeOf(`${HEADER}\n/\n${body}\n${HASH}\n`))).toEqual(bodies.map(() => code));
});

test.each([
  ["valid", 1_048_576, `  a f 32769 ${HASH}`],
  ["valid", 1_048_576, `  a f 1048577 ${HASH} ${HASH}`],
  ["index_bad_hash_count", 1_048_576, `  a f 1048577 ${HASH}`],
  ["index_bad_block_size", 1_048_576, `  a f 32768 ${HASH}`],
  ["index_bad_block_size", 65_536, `  a f 32769 ${HASH}`],
])("an index is %s with blocks of %i bytes (%#)", (code, bytes, body) => {
  expect(codeOf(`${HEADER.replace("32768", bytes)}\n/\n${body}\n${HASH}\n`)).toBe(code);
});

const withHeader = (header) => `${header}\n/\n${HASH}\n`;
test.each([
  ["valid", [withHeader(`${HEADER} a=`.padEnd(4_095, "b"))]],
  ["index_truncated", ["\n".repeat(65), nameOf(4_095), `${HEADER}\n${HASH}`]],
  ["index_bad_header", [nameOf(4_096), withHeader(`${HEADER} a=é`), withHeader(`${HEADER} a`)]],
  ["unsupported_hash", [withHeader(HEADER.replace("256", "512"))]],
  [
    "index_bad_footer",
    [`/${HASH}\n`, `/\n${HASH}0`, `/\n${HASH.slice(1)}g\n`].map((end) => `${HEADER}\n${end}`),
  ],
  ["index_bad_root", ["", "a\n", "/a\n"].map((root) => `${HEADER}\n${root}${HASH}\n`)],
  ["index_trailing_data", [`${HEADER}\n${HASH}\n${HASH}\n`]],
])("classifies a header, root or footer as %s", (code, texts) => {
  expect(texts.map((text) => codeOf(text))).toEqual(texts.map(() => code));
});

test("requires a positive, canonical block size even if the caller accepts any", () => {
  const codes = ["1", "0", "01"].map((size) =>
    codeOf(withHeader(HEADER.replace("32768", size)), { anyBlockBytes: true }),
  );
  expect(codes).toEqual(["valid", "index_bad_block_size", "index_bad_block_size"]);
});
