/**
 * Incremental index parser: parses an index quickly by reusing a similar one for which we have both the text and the
 * parsed form.
 *
 * Identical lines are found by comparing bytes, and their entries are copied in bulk. Only the remaining lines are
 * parsed.
 *
 * This parser must accept exactly what the strict parser accepts. The strict parser reads every line that is not copied
 * and the first line of each copied range, so it checks ordering and duplicates at every boundary. Within a range, the
 * older index has already passed those checks. Non-local rules are checked at the end: the size limits, and that no
 * name is both a file and a directory.
 */
import type { ByteString } from "../../base/text.ts";
import { build, copyEntries, type IndexBody, type IndexBuilder } from "../builder.ts";
import { ENTRIES_MAX, FILE_BYTES_MAX } from "../limits.ts";
import { KIND_DIRECTORY, type PackedIndex } from "../packed.ts";
import {
  type ParserCursor,
  type HashFunction,
  openIndex,
  parseLine,
  parseRoot,
  type IndexParseOptions,
} from "./parse.ts";
import { compareEntries, type CommonRange } from "../trees/common-ranges.ts";
import { directoryPathOf, findDirectory, findLeaf, pathOf } from "../accessors.ts";
import { statedBlockBytes } from "../block-size.ts";

/** A previously parsed index, together with the exact text that it was parsed from. */
export type ParsedIndexText = { readonly text: Uint8Array; readonly index: IndexBody };
export type VerifiedIndexText = ParsedIndexText & { readonly index: PackedIndex };

/**
 * The parsed index, and the ranges of entries (`runs`) that it shares with the older index. The ranges equal those that
 * `findCommonRanges` would return.
 */
export type IncrementalParseResult = { readonly index: PackedIndex; readonly runs: readonly CommonRange[] };

const LF = 0x0a;
const FOOTER_BYTES = 65;
/**
 * Give up when new paths exceed this number plus a quarter of the older index, because a full parse is then as fast.
 */
const NEW_PATHS_ALLOWANCE = 64;

/**
 * Parses `text` by reusing `before`. Returns null if it is invalid or too different; the caller must then use the
 * strict parser.
 */
export function parseIndexIncrementally(
  text: Uint8Array,
  options: IndexParseOptions,
  digest: HashFunction,
  before: ParsedIndexText,
): IncrementalParseResult | null {
  const opened = openIndex(text, options, digest);
  if (!opened.ok) return null;
  const { body, builder, image } = opened.value;
  if (builder.hashName !== before.index.hashName || builder.blockBytes !== before.index.blockBytes)
    return null;
  const parsed = parseLines(body, builder, before);
  if (parsed === null || builder.entryCount > ENTRIES_MAX || builder.totalBytes > FILE_BYTES_MAX) return null;
  const index = { ...build(builder), image, textBytes: text.length };
  if (statedBlockBytes(index) !== index.blockBytes) return null;
  return parsed.added.some((entry) => isInConflict(index, entry)) ? null : { index, runs: parsed.runs };
}

/** The ranges shared with the older index, and (in `added`) the entries whose paths are new. */
type ParsedLines = { readonly runs: readonly CommonRange[]; readonly added: readonly number[] };

function parseLines(
  body: Uint8Array,
  builder: IndexBuilder,
  { text, index: old }: ParsedIndexText,
): ParsedLines | null {
  const root = parseRoot(body, builder);
  if (!root.ok) return null;
  const oldBody = text.subarray(text.indexOf(LF) + 1, -FOOTER_BYTES);
  const [newView, oldView] = [viewOf(body), viewOf(oldBody)];
  const runs: CommonRange[] = [];
  const added: number[] = [];
  let cursor = root.value;
  let [other, entry] = [0, 0]; // offset of a line in the older text, and its entry number
  for (let at = 0; at < body.length;) {
    const end = body.indexOf(LF, at);
    if (end < 0 || (at > 0 && parseLine(body, at, end, cursor, builder) !== null)) return null;
    const newEntry = builder.entryCount - 1;
    let order = 1;
    for (; entry < old.entryCount && (order = compareEntries(old, entry, builder, newEntry)) < 0; entry++)
      other = oldBody.indexOf(LF, other) + 1;
    if (order !== 0 && added.push(newEntry) > NEW_PATHS_ALLOWANCE + old.entryCount / 4) return null;
    const equalEnd = order === 0 ? at + equalBytesAt(newView, at, oldView, other) : at;
    let [count, next] = [0, at];
    for (let last = end; last >= 0 && last < equalEnd; last = body.indexOf(LF, next)) {
      count += 1;
      next = last + 1;
    }
    if (count > 0) {
      runs.push({ before: entry, after: newEntry, count });
      const directoryCountBefore = builder.directoryCount;
      copyEntries(builder, old, entry + 1, entry + count);
      if (builder.directoryCount > directoryCountBefore) cursor = cursorAtEnd(builder);
      entry += count;
      other += next - at;
    }
    at = count > 0 ? next : end + 1;
  }
  return { runs, added };
}

function viewOf({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length);
}

/** Returns the length of the common prefix of `a` from offset `at` and `b` from offset `other`. */
function equalBytesAt(a: DataView, at: number, b: DataView, other: number): number {
  const maxLength = Math.min(a.byteLength - at, b.byteLength - other);
  let count = 0;
  while (count + 4 <= maxLength && a.getInt32(at + count, true) === b.getInt32(other + count, true))
    count += 4;
  while (count < maxLength && a.getUint8(at + count) === b.getUint8(other + count)) count += 1;
  return count;
}

/**
 * Rebuilds the parser's cursor after directories were copied. The placeholder -1 defers name conflict checks to the
 * end.
 */
function cursorAtEnd(builder: IndexBuilder): ParserCursor {
  const path = directoryPathOf(builder, builder.directoryCount - 1);
  const directory = path.split("/").slice(1) as ByteString[];
  return { directory, prefixBytes: path.length + 1, numbers: [0, ...directory.map(() => -1)] };
}

function isInConflict(index: IndexBody, entry: number): boolean {
  const path = pathOf(index, entry);
  return (index.kinds[entry] === KIND_DIRECTORY ? findLeaf(index, path) : findDirectory(index, path)) >= 0;
}
