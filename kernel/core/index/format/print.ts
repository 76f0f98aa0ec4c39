/** Serialises an index to text that is byte-for-byte identical to the output of ciruela 0.6.12. */
import { assert } from "../../base/assert.ts";
import type { ImageId } from "../../model/ids.ts";
import { utf8Encode } from "../../base/text.ts";
import { type IndexBody, blocksOf } from "../builder.ts";
import { hexDigitOf, escapedLength, writeEscaped } from "./escape.ts";
import { type HashName, KIND_DIRECTORY, KIND_EXECUTABLE, KIND_LINK } from "../packed.ts";
import type { IndexRange, CommonRange } from "../trees/common-ranges.ts";
import { firstBlockOf, kindOf, sizeOf } from "../accessors.ts";
import { statedBlockBytes } from "../block-size.ts";

const HASH_BYTES = 32;
const HASH_DIGITS = 2 * HASH_BYTES;
const [SPACE, NEWLINE, SLASH, ZERO] = [0x20, 0x0a, 0x2f, 0x30];
const [FILE, EXECUTABLE, LINK] = [0x66, 0x78, 0x73]; // the ASCII codes of "f", "x" and "s"
/** Lookup table of the two hex digits of each byte value, with the first digit in the low byte. */
const DIGITS = Uint16Array.from(
  { length: 256 },
  (_, byte) => hexDigitOf(byte >> 4) | (hexDigitOf(byte & 15) << 8),
);

export function printHeader(hashName: HashName, blockBytes: number): string {
  return `DIRSIGNATURE.v1 ${hashName} block_size=${blockBytes}\n`;
}

/**
 * The text of an older index, and the ranges of entries that it shares with the index being serialised. The lines of
 * those entries are copied instead of being formatted again.
 */
export type ReusableIndexText = { readonly text: Uint8Array; readonly runs: readonly CommonRange[] };

/**
 * Serialises an index, leaving the footer blank for `writeIndexFooter`. Writes into one buffer, since strings would take ten times
 * the memory.
 */
export function printIndexWithoutFooter(
  index: IndexBody,
  older?: ReusableIndexText,
): {
  readonly text: Uint8Array<ArrayBuffer>;
  readonly body: Uint8Array<ArrayBuffer>;
} {
  const header = utf8Encode(printHeader(index.hashName, statedBlockBytes(index)));
  const parts = partsOf(index, older);
  const end = parts.reduce(
    (sum, part) => sum + ("first" in part ? lengthOfLines(index, part) : part.length),
    header.length,
  );
  const text = new Uint8Array(end + HASH_DIGITS + 1);
  text.set(header);
  let at = header.length;
  for (const part of parts) {
    if (!("first" in part)) text.set(part, at);
    at = "first" in part ? writeLines(index, part, text, at) : at + part.length;
  }
  assert(at === end, "the serialised index has the precomputed length");
  return { text, body: text.subarray(header.length, end) };
}

/** Returns the size of the serialised index. It needs no hashes. */
export function textBytesOf(index: IndexBody): number {
  const lines = lengthOfLines(index, { first: 0, end: index.entryCount });
  return printHeader(index.hashName, index.blockBytes).length + lines + HASH_DIGITS + 1;
}

/** Writes the image ID into the footer of a serialised index. */
export function writeIndexFooter(text: Uint8Array, image: ImageId): void {
  text.set(utf8Encode(`${image}\n`), text.length - HASH_DIGITS - 1);
}

/** Splits the output into alternating parts: ranges of entries to format, and lines to copy from the older text. */
function partsOf(
  index: IndexBody,
  older: ReusableIndexText | undefined,
): readonly (IndexRange | Uint8Array)[] {
  const parts: (IndexRange | Uint8Array)[] = [];
  const { text = new Uint8Array(), runs = [] } = older ?? {};
  let [first, line, offset] = [0, -1, 0]; // start at line -1, because the header line is not an entry
  for (const { before, after, count } of runs) {
    const start = skipLines(text, offset, before - line);
    offset = skipLines(text, start, count);
    line = before + count;
    parts.push({ first, end: after }, text.subarray(start, offset));
    first = after + count;
  }
  parts.push({ first, end: index.entryCount });
  return parts;
}

function skipLines(text: Uint8Array, from: number, count: number): number {
  let offset = from;
  for (let left = count; left > 0; left--) offset = text.indexOf(NEWLINE, offset) + 1;
  return offset;
}

function lengthOfLines(index: IndexBody, { first, end }: IndexRange): number {
  const { directories, directoryStarts, directoryOf, names, nameStarts, targets, targetStarts } = index;
  let length = (firstBlockOf(index, end) - firstBlockOf(index, first)) * (1 + HASH_DIGITS);
  length += escapedLength(names, nameStarts[first] ?? 0, nameStarts[end] ?? 0);
  length += escapedLength(targets, targetStarts[first] ?? 0, targetStarts[end] ?? 0);
  for (let at = first; at < end; at++) {
    const kind = kindOf(index, at);
    if (kind === KIND_LINK) length += "   s \n".length;
    else if (kind !== KIND_DIRECTORY) length += "   f \n".length + countDigits(sizeOf(index, at));
    else if (at === 0)
      length += "/\n".length; // the root's stored path is empty, but it is printed as "/"
    else {
      const directory = directoryOf[at] ?? 0;
      length +=
        escapedLength(directories, directoryStarts[directory] ?? 0, directoryStarts[directory + 1] ?? 0) +
        "\n".length;
    }
  }
  return length;
}

function countDigits(size: number): number {
  let digits = 1;
  for (let rest = size; rest >= 10; rest = Math.floor(rest / 10)) digits += 1;
  return digits;
}

/** Writes the lines of a range of entries into `text` at `start`, and returns the end offset. */
function writeLines(index: IndexBody, lines: IndexRange, text: Uint8Array, start: number): number {
  const { directories, directoryStarts, directoryOf, names, nameStarts, targets, targetStarts } = index;
  const view = new DataView(text.buffer, text.byteOffset, text.length);
  let end = start;
  for (let at = lines.first; at < lines.end; at++) {
    const kind = kindOf(index, at);
    if (kind === KIND_DIRECTORY) {
      const directory = directoryOf[at] ?? 0;
      const [from = 0, to = 0] = [directoryStarts[directory], directoryStarts[directory + 1]];
      if (from === to) text[end++] = SLASH;
      end = writeEscaped(directories, from, to, text, end);
      text[end++] = NEWLINE;
      continue;
    }
    text[end++] = SPACE;
    text[end++] = SPACE;
    end = writeEscaped(names, nameStarts[at] ?? 0, nameStarts[at + 1] ?? 0, text, end);
    text[end++] = SPACE;
    text[end++] = kind === KIND_LINK ? LINK : kind === KIND_EXECUTABLE ? EXECUTABLE : FILE;
    text[end++] = SPACE;
    end =
      kind === KIND_LINK
        ? writeEscaped(targets, targetStarts[at] ?? 0, targetStarts[at + 1] ?? 0, text, end)
        : writeSizeAndHashes(index, at, view, end);
    text[end++] = NEWLINE;
  }
  return end;
}

function writeSizeAndHashes(index: IndexBody, at: number, text: DataView, start: number): number {
  const { hashes } = index;
  const size = sizeOf(index, at);
  const first = firstBlockOf(index, at);
  const last = firstBlockOf(index, at + 1);
  assert(last - first === blocksOf(size, index.blockBytes), "a file's block count matches its size");
  let end = start + countDigits(size);
  for (let digit = end - 1, rest = size; digit >= start; digit--, rest = Math.floor(rest / 10))
    text.setUint8(digit, ZERO + (rest % 10));
  for (let byte = first * HASH_BYTES; byte < last * HASH_BYTES; byte += 2, end += 4) {
    if (byte % HASH_BYTES === 0) text.setUint8(end++, SPACE);
    text.setInt32(end, (DIGITS[hashes[byte] ?? 0] ?? 0) | ((DIGITS[hashes[byte + 1] ?? 0] ?? 0) << 16), true);
  }
  return end;
}
