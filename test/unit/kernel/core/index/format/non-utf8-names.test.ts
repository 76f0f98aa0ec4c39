/** Tests the search for non-empty files whose paths are not valid UTF-8. */
import { expect, test } from "vitest";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
} from "../../../../../../kernel/core/index/builder.ts";
import { findNonUtf8File } from "../../../../../../kernel/core/index/format/non-utf8-names.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";

const bytes = (text: string) => Buffer.from(text, "utf8").toString("latin1") as ByteString;
const LATIN = "J\xfcrgen" as ByteString;

/** Builds an index with one directory that holds a file of `size` bytes, or a link if `size` is null. */
function indexOf(directory: ByteString, name: ByteString, size: number | null) {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/" as ByteString);
  addDirectory(builder, `/${directory}` as ByteString);
  if (size === null) addLink(builder, name, "x" as ByteString);
  else addFile(builder, name, false, size);
  return build(builder);
}

test.each([
  ["an ASCII name", bytes("a"), bytes("b"), 1, null],
  ["a name in UTF-8", bytes("städte"), bytes("Jürgen"), 1, null],
  ["a name in Latin-1", bytes("a"), LATIN, 1, "/a/J\xfcrgen"],
  ["a file in a Latin-1 directory", LATIN, bytes("b"), 1, "/J\xfcrgen/b"],
  ["an empty Latin-1 file, which has no blocks", bytes("a"), LATIN, 0, null],
  ["a Latin-1 link", bytes("a"), LATIN, null, null],
])(
  "`findNonUtf8File` reports only non-empty files with non-UTF-8 paths, given an index with %s",
  (_, directory, name, size, expected) => {
    expect(findNonUtf8File(indexOf(directory, name, size))).toBe(expected);
  },
);
