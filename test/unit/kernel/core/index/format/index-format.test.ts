/**
 * Tests the index text format against the vectors in `test/support/vectors`, with round trips of random trees and with
 * malformed input.
 */
import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { ImageId } from "../../../../../../kernel/core/model/ids.ts";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
  type IndexBody,
} from "../../../../../../kernel/core/index/builder.ts";
import { escapeBytes, unescapeBytes } from "../../../../../../kernel/core/index/format/escape.ts";
import type { IndexEntry, HashName } from "../../../../../../kernel/core/index/packed.ts";
import { parseIndex, type IndexParseOptions } from "../../../../../../kernel/core/index/format/parse.ts";
import { printIndex } from "../../../../../support/print-index.ts";
import { sliceIndex } from "../../../../../../kernel/core/index/format/slice.ts";
import {
  entryOf,
  findFile,
  firstBlockOf,
  hashOfBlock,
  locateBlock,
} from "../../../../../../kernel/core/index/accessors.ts";
import {
  type ByteString,
  byteString,
  byteStringOfText,
  bytesOf,
} from "../../../../../../kernel/core/base/text.ts";
import { digestBytes } from "../../../../../support/reference-hashes.ts";

type VectorContent = { utf8?: string; hex?: string; fill?: number; mod?: number; count?: number };
type VectorEntry = {
  path?: string;
  path_hex?: string;
  type: "file" | "dir" | "symlink";
  mode?: string;
  target?: string;
  content?: VectorContent;
};
type VectorTree = {
  name: string;
  tree: VectorEntry[];
  indexes: Record<HashName, { file: string; image_id: string }>;
};

const vectors: {
  trees: VectorTree[];
  other_block_size: { file: string; block_size: number; image_id: string };
} = JSON.parse(readFileSync("test/support/vectors/index.json", "utf8"));
const malformed: { cases: { name: string; text_latin1: string; strict_parser: string; why: string }[] } =
  JSON.parse(readFileSync("test/support/vectors/index-malformed.json", "utf8"));
const ANY_IMAGE: IndexParseOptions = { image: null };

function contentOf(content: VectorContent): Buffer {
  if (content.utf8 !== undefined) return Buffer.from(content.utf8, "utf8");
  if (content.hex !== undefined) return Buffer.from(content.hex, "hex");
  const count = content.count ?? 0;
  if (content.fill !== undefined) return Buffer.alloc(count, content.fill);
  return Buffer.from(Uint8Array.from({ length: count }, (_, at) => at % (content.mod ?? 1)));
}

/**
 * Builds the index of a vector's tree. The order comes from an independent sort: each directory, then its files, then
 * its subdirectories.
 */
function bodyOf(tree: readonly VectorEntry[], hashName: HashName): IndexBody {
  const builder = createBuilder(hashName, 32_768);
  const nodes = tree.map((node) => ({
    node,
    path:
      node.path_hex === undefined
        ? byteStringOfText(node.path ?? "")
        : byteString(Buffer.from(node.path_hex, "hex")),
  }));
  const visit = (directory: string): void => {
    addDirectory(builder, (directory === "" ? "/" : directory) as ByteString);
    const inside = nodes
      .filter(({ path }) => path.slice(0, path.lastIndexOf("/")) === directory && path !== "/" && path !== "")
      .toSorted((a, b) => (a.path < b.path ? -1 : 1));
    for (const { node, path } of inside) {
      const name = path.slice(directory.length + 1) as ByteString;
      if (node.type === "symlink") addLink(builder, name, byteStringOfText(node.target ?? ""));
      if (node.type !== "file") continue;
      const bytes = contentOf(node.content ?? {});
      const executable = (Number.parseInt(node.mode ?? "0644", 8) & 0o100) !== 0;
      const first = addFile(builder, name, executable, bytes.length);
      for (let at = 0; at * 32_768 < bytes.length; at++) {
        const block = bytes.subarray(at * 32_768, (at + 1) * 32_768);
        builder.hashes.set(digestBytes(hashName, block), (first + at) * 32);
      }
    }
    for (const { node, path } of inside) if (node.type === "dir") visit(path);
  };
  visit("");
  return build(builder);
}

describe.each(
  vectors.trees.flatMap((tree) => Object.entries(tree.indexes).map(([hash, want]) => ({ tree, hash, want }))),
)("test vector $tree.name with $hash", ({ tree, hash, want }) => {
  const text = readFileSync(`test/support/vectors/${want.file}`);

  test("prints the expected index text and image ID", () => {
    const printed = printIndex(bodyOf(tree.tree, hash as HashName), digestBytes);
    expect(printed.image).toBe(want.image_id);
    expect(Buffer.from(printed.text).equals(text)).toBe(true);
  });

  test("round-trips through the parser and the printer", () => {
    const parsed = parseIndex(text, { image: want.image_id as ImageId }, digestBytes);
    if (!parsed.ok) throw new Error(`${parsed.code} ${parsed.detail}`);
    expect(Buffer.from(printIndex(parsed.value, digestBytes).text).equals(text)).toBe(true);
    expect(parsed.value.textBytes).toBe(text.length);
  });
});

test("rejects a non-default block size unless the caller allows it", () => {
  const { file, image_id, block_size } = vectors.other_block_size;
  const text = readFileSync(`test/support/vectors/${file}`);
  expect(parseIndex(text, ANY_IMAGE, digestBytes)).toMatchObject({ ok: false, code: "index_bad_block_size" });
  const parsed = parseIndex(text, { image: null, anyBlockBytes: true }, digestBytes);
  expect(parsed).toMatchObject({ ok: true, value: { image: image_id, blockBytes: block_size } });
});

test.each(malformed.cases)(
  "the index parser accepts or rejects $name as its test vector specifies: $why",
  ({ text_latin1, strict_parser, name }) => {
    const parsed = parseIndex(Buffer.from(text_latin1, "latin1"), ANY_IMAGE, digestBytes);
    const verdict = parsed.ok ? "accept" : "reject";
    expect(`${name} ${verdict}`).toBe(`${name} ${strict_parser}`);
  },
);

test("the index parser reports a hash mismatch for a valid index that belongs to another image than the expected one", () => {
  const [one, two] = vectors.trees;
  const text = readFileSync(`test/support/vectors/${one?.indexes["blake2b/256"].file}`);
  const image = two?.indexes["blake2b/256"].image_id as ImageId;
  expect(parseIndex(text, { image }, digestBytes)).toMatchObject({ ok: false, code: "index_hash_mismatch" });
});

/** Generates the entries of a random directory, with names that need escaping. */
const entries = fc
  .uniqueArray(fc.uint8Array({ minLength: 1, maxLength: 6 }).map(byteString), { minLength: 1, maxLength: 12 })
  .chain((names) =>
    fc.array(
      fc.record({
        name: fc.constantFrom(...names),
        kind: fc.constantFrom("file", "link", "directory"),
        size: fc.constantFrom(0, 1, 32_767, 32_768, 32_769, 100_000),
        executable: fc.boolean(),
      }),
      { maxLength: 12 },
    ),
  );
const trees = fc.tuple(entries, entries).map(([root, sub]) => {
  const builder = createBuilder("blake2b/256", 32_768);
  const expectedEntries: IndexEntry[] = [];
  const visit = (prefix: string, [list = [], ...below]: readonly (typeof root)[]): void => {
    const seen = new Map(
      list.filter(({ name }) => !/[/\0]|^\.\.?$/.test(name)).map((each) => [each.name, each]),
    );
    const sorted = [...seen.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
    for (const { name, kind, size, executable } of sorted) {
      const path = `${prefix}/${name}` as ByteString;
      if (kind === "link") {
        addLink(builder, name, name);
        expectedEntries.push({ kind: "link", path, target: name });
      } else if (kind === "file") {
        addFile(builder, name, executable, size);
        expectedEntries.push({ kind: "file", path, executable, size });
      }
    }
    for (const { name, kind } of sorted) {
      if (kind !== "directory") continue;
      const path = `${prefix}/${name}` as ByteString;
      addDirectory(builder, path);
      expectedEntries.push({ kind: "directory", path });
      visit(path, below);
    }
  };
  addDirectory(builder, "/" as ByteString);
  expectedEntries.push({ kind: "directory", path: "/" as ByteString });
  visit("", [root, sub]);
  for (let at = 0; at < builder.hashes.length; at++) builder.hashes[at] = (at * 7) & 255;
  return { body: build(builder), made: expectedEntries };
});

test("round-trips a random tree, and finds every file and block in the parsed index", async () => {
  await fc.assert(
    fc.property(trees, ({ body, made: expectedEntries }) => {
      const printed = printIndex(body, digestBytes);
      const parsed = parseIndex(printed.text, { image: printed.image }, digestBytes);
      if (!parsed.ok) throw new Error(`${parsed.code} ${parsed.detail}`);
      const index = parsed.value;
      expect(Array.from({ length: index.entryCount }, (_, at) => entryOf(index, at))).toEqual(
        expectedEntries,
      );
      const [from, to] = [expectedEntries.length >> 2, (expectedEntries.length * 3) >> 2];
      const slice = sliceIndex(index, from, to);
      expect(Array.from({ length: to - from }, (_, at) => entryOf(slice, at))).toEqual(
        expectedEntries.slice(from, to),
      );
      expect(Buffer.from(index.hashes).equals(body.hashes)).toBe(true);
      for (const [at, entry] of expectedEntries.entries()) {
        expect(findFile(index, entry.path)).toBe(entry.kind === "file" ? at : -1);
        expect(findFile(index, `${entry.path}?` as ByteString)).toBe(
          expectedEntries.findIndex((other) => other.kind === "file" && other.path === `${entry.path}?`),
        );
        for (let block = firstBlockOf(index, at); block < firstBlockOf(index, at + 1); block++) {
          const position = locateBlock(index, block);
          expect(position.entry).toBe(at);
          expect(position.offset).toBe((block - firstBlockOf(index, at)) * 32_768);
          expect(position.length).toBeGreaterThan(0);
          expect(hashOfBlock(index, block)).toHaveLength(64);
        }
      }
    }),
  );
});

test("rejects an index with any byte after the header changed", () => {
  const text = readFileSync("test/support/vectors/index/escapes.blake2b.ds1");
  const start = text.indexOf(10) + 1;
  for (let at = start; at < text.length; at++) {
    const changed = Buffer.from(text);
    changed[at] = (changed[at] ?? 0) ^ 1;
    expect(parseIndex(changed, ANY_IMAGE, digestBytes).ok).toBe(false);
  }
});

test("rejects truncated indexes and random bytes without throwing", async () => {
  const text = readFileSync("test/support/vectors/index/dir1.blake2b.ds1");
  for (let end = 0; end < text.length; end++)
    expect(parseIndex(text.subarray(0, end), ANY_IMAGE, digestBytes).ok).toBe(false);
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 400 }), (bytes) => !parseIndex(bytes, ANY_IMAGE, digestBytes).ok),
  );
});

test("the index parser never throws on random entries that are followed by a valid footer", async () => {
  const piece = fc.constantFrom(
    "/",
    "/a",
    "/a/b",
    "  ",
    "x",
    " f ",
    "0",
    "\n",
    " s ",
    "\\x20",
    "..",
    " ",
    "1",
    "a".repeat(64),
  );
  let reached = 0;
  await fc.assert(
    fc.property(fc.array(piece, { maxLength: 20 }), (pieces) => {
      const body = Buffer.from(`/\n${pieces.join("")}\n`);
      const footer = Buffer.from(digestBytes("blake2b/256", body)).toString("hex");
      const text = Buffer.concat([
        Buffer.from("DIRSIGNATURE.v1 blake2b/256 block_size=32768\n"),
        body,
        Buffer.from(`${footer}\n`),
      ]);
      const parsed = parseIndex(text, ANY_IMAGE, digestBytes);
      if (!parsed.ok) reached += parsed.code === "index_hash_mismatch" ? 0 : 1;
      else expect(Buffer.from(printIndex(parsed.value, digestBytes).text).equals(text)).toBe(true);
    }),
  );
  expect(reached).toBeGreaterThan(10);
});

test("file names in an index round-trip through escaping, and non-canonical escapes are rejected", async () => {
  await fc.assert(
    fc.property(fc.uint8Array(), (bytes) => {
      const text = escapeBytes(byteString(bytes));
      expect(unescapeBytes(Buffer.from(text, "latin1"))).toBe(byteString(bytes));
    }),
  );
  for (const wrong of ["\\x41", "\\xZZ", "\\x4", "\\", "\\x0A", "a b", "\u00e4", "\\y20"]) {
    expect(unescapeBytes(bytesOf(wrong as ByteString))).toBeNull();
  }
});
