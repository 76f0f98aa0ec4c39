/**
 * Malformed indexes, whether they come from a client, a peer or the local disk. Test bodies carry a correct footer
 * hash, so that the parser has to detect the defect and cannot rely on a hash mismatch. Titles start with a case ID
 * from `case-catalog.ts`.
 */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { ENTRIES_MAX, INDEX_BYTES_MAX } from "../../../kernel/core/index/limits.ts";
import { type IndexParseError, parseIndex } from "../../../kernel/core/index/format/parse.ts";
import { pathOf } from "../../../kernel/core/index/accessors.ts";
import { digestBytes } from "../../support/reference-hashes.ts";
import {
  resultCodeOf,
  mustRun,
  populateTree,
  runDiskRequest,
  sealSource,
  createSimWorld,
} from "../../unit/kernel/storage/storage-fixtures.ts";

const HEADER = "DIRSIGNATURE.v1 blake2b/256 block_size=32768\n";
const HASH = "ab".repeat(32);
const latin1Bytes = (text: string) => Uint8Array.from(Buffer.from(text, "latin1"));
const digestOf = (body: string) => Buffer.from(digestBytes("blake2b/256", latin1Bytes(body))).toString("hex");
const withFooter = (body: string, header = HEADER) => `${header}${body}${digestOf(body)}\n`;
const rootIndex = (entries: string) => withFooter(`/\n${entries}`);
const VALID_INDEX = rootIndex(`  a f 1 ${HASH}\n`);
const TAMPERED_INDEX = VALID_INDEX.replace("  a f", "  b f");

type Row = readonly [id: string, what: string, text: string, code: IndexParseError | null];

const INDEX_CASES: readonly Row[] = [
  ["BI1", "an empty file", "", "index_truncated"],
  ["BI1", "one byte", "D", "index_truncated"],
  ["BI1", "a single newline", "\n", "index_truncated"],
  ["BI2", "another version", VALID_INDEX.replace(".v1", ".v2"), "index_bad_header"],
  ["BI2", "lower case", VALID_INDEX.replace("DIRSIGNATURE", "dirsignature"), "index_bad_header"],
  ["BI2", "a leading BOM", `\u00ef\u00bb\u00bf${VALID_INDEX}`, "index_bad_header"],
  ["BI3", "sha512/25", withFooter("/\n", HEADER.replace("blake2b/256", "sha512/25")), "unsupported_hash"],
  ["BI3", "md5", withFooter("/\n", HEADER.replace("blake2b/256", "md5")), "unsupported_hash"],
  ["BI3", "upper case", withFooter("/\n", HEADER.replace("blake2b/256", "SHA512/256")), "unsupported_hash"],
  ["BI3", "blake3", withFooter("/\n", HEADER.replace("blake2b/256", "blake3/256")), "unsupported_hash"],
  ...["0", "-1", "1e3", "0x8000", "18446744073709551616", "32769", "", "032768"].map(
    (size): Row => [
      "BI4",
      `a block of ${size}`,
      withFooter("/\n", HEADER.replace("32768", size)),
      "index_bad_block_size",
    ],
  ),
  [
    "BI5",
    "an additional header key (valid, as in 0.6.12)",
    withFooter("/\n", HEADER.replace("\n", " key=value\n")),
    null,
  ],
  ["BI6", "a footer that is not the digest", `${HEADER}/\n${HASH}\n`, "index_hash_mismatch"],
  ["BI7", "a body modified after hashing", TAMPERED_INDEX, "index_hash_mismatch"],
  ["BI8", "bytes after the footer", `${VALID_INDEX}x`, "index_bad_footer"],
  ["BI8", "two footers", `${VALID_INDEX}${VALID_INDEX.slice(-65)}`, "index_trailing_data"],
  ["BI8", "a footer without a newline", VALID_INDEX.slice(0, -1), "index_bad_footer"],
  [
    "BI8",
    "a footer in upper case",
    VALID_INDEX.slice(0, -65) + VALID_INDEX.slice(-65).toUpperCase(),
    "index_bad_footer",
  ],
  [
    "BI9",
    "a line longer than its file size requires",
    rootIndex(`  a f 1 ${HASH}${" ".repeat(5_000)}\n`),
    "index_bad_hash_count",
  ],
  ...["18446744073709551615", "9223372036854775808", "-1", "+5", "007", ""].map(
    (size): Row => ["BI10", `a size of "${size}"`, rootIndex(`  a f ${size} ${HASH}\n`), "index_bad_size"],
  ),
  ["BI11", "one hash too few", rootIndex(`  a f 32769 ${HASH}\n`), "index_bad_hash_count"],
  ["BI11", "one hash too many", rootIndex(`  a f 32768 ${HASH} ${HASH}\n`), "index_bad_hash_count"],
  [
    "BI12",
    "a total size above 2^53",
    rootIndex(`  a f 1 ${HASH}\n  b f 9007199254740991\n`),
    "image_too_large",
  ],
  ...["/..", "/a/../b", "/a/.", "//a", "/a/"].map(
    (path): Row => ["BI13", `the directory ${path}`, withFooter(`/\n${path}\n`), "index_bad_path"],
  ),
  ["BI13", "a relative directory", rootIndex("a\n"), "index_bad_line"],
  ...["..", ".", "", "a/b", "/a"].map(
    (name): Row => ["BI14", `the name "${name}"`, rootIndex(`  ${name} f 0\n`), "index_bad_name"],
  ),
  ["BI14", "an escaped slash", rootIndex("  a\\x2fb f 0\n"), "index_bad_escape"],
  ["BI14", "escaped dots", rootIndex("  \\x2e\\x2e f 0\n"), "index_bad_escape"],
  ["BI15", "a zero byte, escaped", rootIndex("  a\\x00 f 0\n"), "index_bad_name"],
  ["BI15", "a raw control byte", rootIndex("  a\u0007 f 0\n"), "index_bad_escape"],
  ["BI15", "a raw byte that is not ASCII", rootIndex("  a\u00e4 f 0\n"), "index_bad_escape"],
  ...["\\xZZ", "\\x4", "\\x0A", "\\x41", "\\", "\\y20"].map(
    (escape): Row => ["BI16", `the escape ${escape}`, rootIndex(`  a${escape} f 0\n`), "index_bad_escape"],
  ),
  ["BI17", "a name of 256 bytes", rootIndex(`  ${"a".repeat(256)} f 0\n`), "index_name_too_long"],
  [
    "BI17",
    "a path of 4,097 bytes",
    withFooter(`/\n${`/${"a".repeat(240)}`.repeat(17)}\n`),
    "index_name_too_long",
  ],
  ["BI17", "a thousand levels", withFooter(`/\n${"/a".repeat(1_000)}\n`), "index_too_deep"],
  ["BI18", "a duplicate file", rootIndex("  a f 0\n  a x 0\n"), "index_duplicate"],
  ["BI18", "a duplicate directory", withFooter("/\n/a\n/a\n"), "index_duplicate"],
  ["BI18", "a file and a directory", withFooter("/\n  a f 0\n/a\n"), "index_conflict"],
  ["BI18", "a file as a parent", withFooter("/\n  a f 0\n/a/b\n"), "index_order"],
  ["BI19", "names that differ only in case (valid on Linux)", rootIndex("  A f 0\n  a f 0\n"), null],
  ["BI20", "directories out of order", withFooter("/\n/b\n/a\n"), "index_order"],
  ["BI20", "names out of order", rootIndex("  b f 0\n  a f 0\n"), "index_order"],
  ["BI20", "a parent that comes later", withFooter("/\n/a/b\n/a\n"), "index_order"],
  ["BI21", "another first directory", withFooter("/a\n"), "index_bad_root"],
  ["BI21", "an entry first", withFooter("  a f 0\n"), "index_bad_root"],
  [
    "BI22",
    "a symlink that points outside the image (valid, as in 0.6.12)",
    rootIndex("  a s /etc/shadow\n"),
    null,
  ],
  ["BI22", "an empty symlink target", rootIndex("  a s \n"), "index_bad_link"],
  ["BI22", "a target of 5,000 bytes", rootIndex(`  a s ${"x".repeat(5_000)}\n`), "index_bad_link"],
  ["BI22", "a target with a zero byte", rootIndex("  a s x\\x00\n"), "index_bad_link"],
  ["BI23", "a symlink and a directory with the same name", withFooter("/\n  a s b\n/a\n"), "index_conflict"],
  [
    "BI24",
    "a file below a chain of links",
    withFooter("/\n  a s b\n  b s ..\n/a\n  x f 0\n"),
    "index_conflict",
  ],
  ["BI25", "reserved names inside an image (valid)", rootIndex("  .ciruela f 0\n  .tmp.x f 0\n"), null],
  ...["d", "l", "F", "ff"].map(
    (type): Row => ["BI26", `the type ${type}`, rootIndex(`  a ${type} 0\n`), "index_bad_line"],
  ),
  ["BI26", "three spaces", rootIndex("   a f 0\n"), "index_bad_name"],
  ["BI26", "tabs", rootIndex("  a\tf\t0\n"), "index_bad_line"],
  ["BI26", "CRLF", rootIndex("  a f 0\r\n"), "index_bad_size"],
  ["BI27", "a hash in upper case", rootIndex(`  a f 1 ${HASH.toUpperCase()}\n`), "index_bad_hash"],
  ["BI27", "63 digits", rootIndex(`  a f 1 ${HASH.slice(1)}\n`), "index_bad_hash_count"],
  ["BI27", "65 digits", rootIndex(`  a f 1 ${HASH}a\n`), "index_bad_hash_count"],
  ["BI27", "a non-hexadecimal digit", rootIndex(`  a f 1 ${HASH.replace("a", "g")}\n`), "index_bad_hash"],
];

test.each(INDEX_CASES)("%s %s gives the expected result when the index is parsed", (_, __, text, code) => {
  const parsed = parseIndex(latin1Bytes(text), { image: null }, digestBytes);
  expect(parsed.ok ? null : parsed.code).toBe(code);
});

test("storing a malformed index returns its reason code and leaves the disk unchanged", () => {
  const world = createSimWorld("weak");
  populateTree(world, world.roots.source, { file: "1" });
  sealSource(world);
  const before = world.tree(world.roots.db);
  for (const [id, description, text, code] of INDEX_CASES) {
    if (code === null) continue;
    const image = (/([0-9a-f]{64})\n$/.exec(text)?.[1] ?? HASH) as ImageId;
    const result = runDiskRequest(world, { kind: "store_index", image, text: latin1Bytes(text) });
    expect([id, description, result.ok ? "" : `${result.code} ${result.detail}`]).toEqual([
      id,
      description,
      expect.stringMatching(`^index_invalid ${code}`),
    ]);
  }
  expect(world.tree(world.roots.db)).toEqual(before);
});

test("BI9 rejects an index above the size limit before hashing it", () => {
  const failIfCalled = () => {
    throw new Error("digested");
  };
  const text = new Uint8Array(INDEX_BYTES_MAX + 1);
  expect(parseIndex(text, { image: null }, failIfCalled)).toMatchObject({
    ok: false,
    code: "index_too_large",
  });
});

test("BI30 rejects an index with more entries than the limit", () => {
  // Real images of 0.6.12 have up to a million entries, so the limit is two million.
  const lines: string[] = [];
  for (let at = 0; at < ENTRIES_MAX; at++) lines.push(`  ${at.toString(36).padStart(5, "0")} f 0\n`);
  const footer = Uint8Array.from(Buffer.from(HASH, "hex"));
  const text = latin1Bytes(`${HEADER}/\n${lines.join("")}${HASH}\n`);
  expect(parseIndex(text, { image: null }, () => footer)).toMatchObject({
    ok: false,
    code: "too_many_entries",
  });
});

test("BI28 rejects a valid index whose hash is not the expected image ID", () => {
  const other = parseIndex(latin1Bytes(rootIndex("")), { image: digestOf("/\nx") as ImageId }, digestBytes);
  expect(other).toMatchObject({ ok: false, code: "index_hash_mismatch" });
});

/** Ways in which a stored index can be corrupted. */
const CORRUPTIONS: readonly (readonly [what: string, breakIt: (text: Buffer) => Buffer])[] = [
  ["empty", () => Buffer.alloc(0)],
  ["truncated", (text) => text.subarray(0, text.length >> 1)],
  ["wrong in one bit", (text) => Buffer.from(text.map((byte, at) => (at === 60 ? byte ^ 1 : byte)))],
  ["another image's index", () => Buffer.from(VALID_INDEX)],
];
test.each(CORRUPTIONS)(
  "BI29 quarantines a stored index that is %s, and allows it to be stored again",
  (_, corrupt) => {
    const world = createSimWorld("weak");
    populateTree(world, world.roots.source, { file: "1" });
    const { index, text: intactText } = sealSource(world);
    mustRun(world, "index", { kind: "store_index", image: index.image, text: intactText });
    mustRun(world, "index", { kind: "load_index", image: index.image });
    const name = indexNameIn(world.tree(world.roots.db));
    populateTree(world, world.roots.db, { [name]: corrupt(Buffer.from(intactText)).toString("latin1") });
    expect(resultCodeOf(runDiskRequest(world, { kind: "load_index", image: index.image }))).toBe(
      "index_missing",
    );
    const [dir, file] = [name.slice(0, name.lastIndexOf("/")), name.slice(name.lastIndexOf("/") + 1)];
    const quarantined = [...world.tree(world.roots.db).keys()].filter((each) =>
      each.startsWith(`${dir}/.${file}`),
    );
    expect(quarantined).toHaveLength(1);
    mustRun(world, "index", { kind: "store_index", image: index.image, text: intactText });
    mustRun(world, "index", { kind: "load_index", image: index.image });
  },
);

function indexNameIn(tree: ReadonlyMap<string, string>): string {
  const name = [...tree.keys()].find((each) => each.endsWith(".ds1"));
  if (name === undefined) throw new Error(`no index among ${[...tree.keys()].join(" ")}`);
  return name;
}

test("the index parser accepts or rejects each test vector in index-malformed.json as specified", () => {
  const { cases } = JSON.parse(readFileSync("test/support/vectors/index-malformed.json", "utf8")) as {
    readonly cases: readonly { readonly text_latin1: string; readonly strict_parser: string }[];
  };
  for (const { text_latin1, strict_parser } of cases)
    expect(parseIndex(latin1Bytes(text_latin1), { image: null }, digestBytes).ok).toBe(
      strict_parser === "accept",
    );
});

test("the memory use of a parsed index is proportional to its text, not to the total length of its paths", () => {
  const directory = Array.from({ length: 12 }, (_, at) => `${`/${"d".repeat(250)}`.repeat(at + 1)}\n`).join(
    "",
  );
  const names = Array.from({ length: 10_000 }, (_, at) => `  ${String(at).padStart(5, "0")} f 0\n`).join("");
  const text = latin1Bytes(withFooter(`/\n${directory}${names}`));
  const parsed = parseIndex(text, { image: null }, digestBytes);
  if (!parsed.ok) throw new Error(parsed.code);
  const parts = Object.values(parsed.value).filter((each) => ArrayBuffer.isView(each));
  expect(parts.reduce((sum, { byteLength }) => sum + byteLength, 0)).toBeLessThan(3 * text.length);
  expect(pathOf(parsed.value, 10_012)).toBe(`${`/${"d".repeat(250)}`.repeat(12)}/09999`);
});
