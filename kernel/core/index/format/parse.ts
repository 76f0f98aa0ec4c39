/**
 * The strict parser for the `DIRSIGNATURE.v1` index format.
 *
 * An index comes from the network, so the parser accepts only what our scanner writes, plus extra header keys, and
 * rejects everything else with a stable reason code. It checks the body's hash against the footer and the expected
 * image ID before it parses any entry.
 *
 * `test/support/vectors/index-malformed.json` has examples of rejected indexes.
 */
import type { ImageId } from "../../model/ids.ts";
import { type Result, okResult, errorResult } from "../../base/result.ts";
import { type ByteString, byteString, toHex } from "../../base/text.ts";
import {
  type CapacityHint,
  type IndexBuilder,
  addDirectory,
  addNamedFile,
  addNamedLink,
  blocksOf,
  build,
  createBuilder,
  setName,
  setNameBytes,
} from "../builder.ts";
import { hexDigit, mustEscape, unescapeBytes } from "./escape.ts";
import {
  DEPTH_MAX,
  ENTRIES_MAX,
  FILE_BYTES_MAX,
  INDEX_BYTES_MAX,
  NAME_BYTES_MAX,
  PATH_BYTES_MAX,
  TARGET_BYTES_MAX,
} from "../limits.ts";
import { BLOCK_BYTES, type HashName, type PackedIndex } from "../packed.ts";
import { compareBaseNames, findName } from "../accessors.ts";
import { BLOCK_SIZES, statedBlockBytes } from "../block-size.ts";

export type IndexParseError =
  | "index_truncated"
  | "index_too_large"
  | "index_bad_header"
  | "unsupported_hash"
  | "index_bad_block_size"
  | "index_bad_footer"
  | "index_trailing_data" // the index has a second footer
  | "index_hash_mismatch"
  | "index_bad_root"
  | "index_bad_line"
  | "index_bad_path"
  | "index_bad_name"
  | "index_bad_escape"
  | "index_name_too_long"
  | "index_too_deep"
  | "index_order" // entries are not sorted, or a parent directory is missing
  | "index_duplicate"
  | "index_conflict" // the same name is used for a directory and a file or link
  | "index_bad_size"
  | "index_bad_hash_count"
  | "index_bad_hash"
  | "index_bad_link"
  | "image_too_large"
  | "too_many_entries";

/** Computes the 32-byte hash of `bytes` with the named algorithm. */
export type HashFunction = (hashName: HashName, bytes: Uint8Array) => Uint8Array;

export type IndexParseOptions = {
  /** The expected image ID, or null to accept any, as when a tool opens an index file. */
  readonly image: ImageId | null;
  /**
   * If true, the parser accepts an index with any block size. Only for callers that will not transfer the image's
   * blocks.
   */
  readonly anyBlockBytes?: boolean;
};

type ParseResult<T> = Result<T, IndexParseError>;

const LF = 0x0a;
const SPACE = 0x20;
const DOT = 0x2e;
const SLASH = 0x2f;
const ZERO = 0x30;
const FILE_LINE_BYTES = 7; // length of the shortest file line, excluding its hashes
const HEADER_BYTES_MAX = 4096; // our scanner writes 45 bytes, but extra keys are allowed
const FOOTER_BYTES = 65; // 64 hex digits and a newline
const HEADER = /^DIRSIGNATURE\.v1 (\S+) block_size=(\S*)((?: [^\s=]+=\S*)*)$/;
const BLOCK_SIZE = /^[1-9][0-9]{0,15}$/;
const SIZE_DIGITS_MAX = 16; // the number of decimal digits in 2^53

export function parseIndex(
  text: Uint8Array,
  options: IndexParseOptions,
  digest: HashFunction,
): ParseResult<PackedIndex> {
  const opened = openIndex(text, options, digest);
  if (!opened.ok) return opened;
  const { body, builder, image } = opened.value;
  const entries = parseBody(body, builder);
  if (!entries.ok) return entries;
  const index = { ...build(builder), image, textBytes: text.length };
  return statedBlockBytes(index) === index.blockBytes
    ? okResult(index)
    : errorResult("index_bad_block_size", `${index.blockBytes} without a file above ${BLOCK_BYTES} bytes`);
}

/** An index body whose hash has been verified, and an empty builder that is preallocated for it. */
type VerifiedBody = { readonly body: Uint8Array; readonly builder: IndexBuilder; readonly image: ImageId };

/** Validates an index's size, header, footer and hash, without parsing its entries. */
export function openIndex(
  text: Uint8Array,
  options: IndexParseOptions,
  digest: HashFunction,
): ParseResult<VerifiedBody> {
  if (text.length > INDEX_BYTES_MAX) return errorResult("index_too_large", `${text.length} bytes`);
  if (text.length <= FOOTER_BYTES) return errorResult("index_truncated");
  const header = parseHeader(text, options.anyBlockBytes ?? false);
  if (!header.ok) return header;
  const { start, hashName, blockBytes } = header.value;
  const end = text.length - FOOTER_BYTES;
  if (end < start) return errorResult("index_truncated");
  const footer = parseFooter(text.subarray(end), text[end - 1]);
  if (!footer.ok) return footer;
  const before = end - FOOTER_BYTES;
  if (before >= start && parseFooter(text.subarray(before, end), text[before - 1]).ok)
    return errorResult("index_trailing_data");
  const body = text.subarray(start, end);
  const actual = toHex(digest(hashName, body));
  if (actual !== footer.value || (options.image !== null && actual !== options.image)) {
    return errorResult("index_hash_mismatch", `body ${actual}, footer ${footer.value}`);
  }
  const builder = createBuilder(hashName, blockBytes, false, estimateCapacity(body));
  return okResult({ body, builder, image: footer.value });
}

type Header = { readonly start: number; readonly hashName: HashName; readonly blockBytes: number };

function parseHeader(text: Uint8Array, anyBlockBytes: boolean): ParseResult<Header> {
  const end = text.subarray(0, HEADER_BYTES_MAX).indexOf(LF);
  if (end < 0) return errorResult(text.length < HEADER_BYTES_MAX ? "index_truncated" : "index_bad_header");
  const line = byteString(text.subarray(0, end));
  const match = /^[\x20-\x7e]*$/.test(line) ? HEADER.exec(line) : null;
  if (match === null) return errorResult("index_bad_header");
  const hashName = match[1];
  if (hashName !== "blake2b/256" && hashName !== "sha512/256") {
    return errorResult("unsupported_hash", hashName?.slice(0, 64));
  }
  const digits = match[2] ?? "";
  const blockBytes = BLOCK_SIZE.test(digits) ? Number(digits) : 0;
  if (blockBytes < 1 || (!BLOCK_SIZES.some((each) => each === blockBytes) && !anyBlockBytes)) {
    return errorResult("index_bad_block_size", digits.slice(0, 64));
  }
  return okResult({ start: end + 1, hashName, blockBytes });
}

function parseFooter(footer: Uint8Array, before: number | undefined): ParseResult<ImageId> {
  if (before !== LF || footer[64] !== LF) return errorResult("index_bad_footer");
  for (let at = 0; at < 64; at++) if (hexDigit(footer[at]) < 0) return errorResult("index_bad_footer");
  return okResult(byteString(footer.subarray(0, 64)) as string as ImageId);
}

/**
 * Estimates the counts for preallocation. The result is never too low, and is exact if names are shorter than 65 bytes.
 */
function estimateCapacity(body: Uint8Array): CapacityHint {
  let [entries, directories, blocks] = [0, 0, 0];
  for (let at = 0; at < body.length && entries <= ENTRIES_MAX; entries++) {
    const end = body.indexOf(LF, at);
    if (end < 0) break;
    if (body[at] === SLASH) directories += 1;
    else blocks += Math.floor(Math.max(0, end - at - FILE_LINE_BYTES) / FOOTER_BYTES);
    at = end + 1;
  }
  return { entries, directories, blocks };
}

/** The parser's position in the tree: the directory whose entries are being read. */
export type ParserCursor = {
  /** Components of the current directory; empty for the root. */
  directory: readonly ByteString[];
  /** Length of the current directory's path in bytes, including a trailing slash. */
  prefixBytes: number;
  /** The directory numbers along the path from the root to the current directory. */
  numbers: number[];
};

/** Parses the first line of the body, which must be the root directory. */
export function parseRoot(body: Uint8Array, builder: IndexBuilder): ParseResult<ParserCursor> {
  if (body[0] !== SLASH || body[1] !== LF) return errorResult("index_bad_root");
  addDirectory(builder, "/" as ByteString);
  return okResult({ directory: [], prefixBytes: 1, numbers: [0] });
}

function parseBody(body: Uint8Array, builder: IndexBuilder): ParseResult<true> {
  const cursor = parseRoot(body, builder);
  if (!cursor.ok) return cursor;
  for (let at = 2; at < body.length;) {
    const end = body.indexOf(LF, at);
    if (end < 0) return errorResult("index_bad_line");
    const error = parseLine(body, at, end, cursor.value, builder);
    if (error !== null) return errorResult(error, ` at byte ${at} of the body`);
    if (builder.entryCount > ENTRIES_MAX) return errorResult("too_many_entries");
    at = end + 1;
  }
  return okResult(true);
}

/**
 * The result of parsing one line: an error code, or null on success. It is not a `Result`, to avoid an allocation for
 * every file in the index.
 */
type LineError = IndexParseError | null;

/** Parses the line from `at` to the newline at `end`, and adds its entry to the builder. */
export function parseLine(
  body: Uint8Array,
  at: number,
  end: number,
  cursor: ParserCursor,
  builder: IndexBuilder,
): LineError {
  return body[at] === SLASH
    ? parseDirectory(body.subarray(at, end), cursor, builder)
    : parseEntry(body, at, end, cursor, builder);
}

function parseDirectory(line: Uint8Array, cursor: ParserCursor, builder: IndexBuilder): LineError {
  const path = unescapeBytes(line);
  if (path === null) return line.includes(SPACE) ? "index_bad_path" : "index_bad_escape";
  if (path.length > PATH_BYTES_MAX) return "index_name_too_long";
  const parts = path.slice(1).split("/") as ByteString[];
  if (parts.length > DEPTH_MAX) return "index_too_deep";
  for (const part of parts) {
    const error = checkName(part);
    if (error !== null) return error === "index_bad_name" ? "index_bad_path" : error;
  }
  // Directories are listed depth-first. This directory's parent must therefore be the previous directory or one of its
  // ancestors, and its name must sort after that of its previous sibling.
  const parent = parts.length - 1;
  if (parent > cursor.directory.length) return "index_order";
  for (let at = 0; at < parent; at++) if (parts[at] !== cursor.directory[at]) return "index_order";
  const sibling = cursor.directory[parent];
  const baseName = parts[parent];
  if (baseName === undefined || (sibling !== undefined && baseName <= sibling)) {
    return baseName === sibling ? "index_duplicate" : "index_order";
  }
  if (findName(builder, cursor.numbers[parent] ?? 0, baseName) >= 0) return "index_conflict";
  cursor.directory = parts;
  cursor.prefixBytes = path.length + 1;
  cursor.numbers.length = parent + 1;
  cursor.numbers.push(builder.directoryCount);
  addDirectory(builder, path);
  return null;
}

function parseEntry(
  body: Uint8Array,
  at: number,
  end: number,
  cursor: ParserCursor,
  builder: IndexBuilder,
): LineError {
  if (body[at] !== SPACE || body[at + 1] !== SPACE) return "index_bad_line";
  let nameEnd = at + 2;
  while (nameEnd < end && body[nameEnd] !== SPACE) nameEnd++;
  if (nameEnd + 2 >= end || body[nameEnd + 2] !== SPACE) return "index_bad_line";
  const error = parseName(body, at + 2, nameEnd, builder);
  if (error !== null) return error;
  const entry = builder.entryCount;
  // Check the order against the previous entry, which is either a sibling or the directory itself (with an empty name).
  const order = compareBaseNames(builder, entry - 1, builder, entry);
  if (order >= 0) return order === 0 ? "index_duplicate" : "index_order";
  const nameBytes = (builder.nameStarts[entry + 1] ?? 0) - (builder.nameStarts[entry] ?? 0);
  if (cursor.prefixBytes + nameBytes > PATH_BYTES_MAX) return "index_name_too_long";
  switch (body[nameEnd + 1]) {
    case 0x66: // "f": a regular file
      return parseFile(body, nameEnd + 3, end, false, builder);
    case 0x78: // "x": an executable file
      return parseFile(body, nameEnd + 3, end, true, builder);
    case 0x73: // "s": a symbolic link
      return parseLink(body.subarray(nameEnd + 3, end), builder);
    default:
      return "index_bad_line";
  }
}

/** Parses a base name and sets it as the name of the builder's next entry. */
function parseName(body: Uint8Array, from: number, end: number, builder: IndexBuilder): LineError {
  let needsNoUnescaping = end > from && end - from <= NAME_BYTES_MAX && body[from] !== DOT;
  for (let at = from; needsNoUnescaping && at < end; at++)
    needsNoUnescaping = body[at] !== SLASH && !mustEscape(body[at] ?? 0);
  if (needsNoUnescaping) {
    setNameBytes(builder, body, from, end);
    return null;
  }
  const name = unescapeBytes(body.subarray(from, end));
  if (name === null) return "index_bad_escape";
  const error = checkName(name);
  if (error === null) setName(builder, name);
  return error;
}

function checkName(name: ByteString): LineError {
  if (name === "" || name === "." || name === ".." || name.includes("/") || name.includes("\0")) {
    return "index_bad_name";
  }
  return name.length > NAME_BYTES_MAX ? "index_name_too_long" : null;
}

function parseFile(
  body: Uint8Array,
  from: number,
  end: number,
  executable: boolean,
  builder: IndexBuilder,
): LineError {
  let sizeEnd = from;
  let size = 0;
  for (; sizeEnd < end && body[sizeEnd] !== SPACE; sizeEnd++) {
    const digit = (body[sizeEnd] ?? 0) - ZERO;
    if (digit < 0 || digit > 9 || sizeEnd - from === SIZE_DIGITS_MAX) return "index_bad_size";
    size = size * 10 + digit;
  }
  if (sizeEnd === from || (body[from] === ZERO && sizeEnd > from + 1)) return "index_bad_size";
  if (size > FILE_BYTES_MAX || builder.totalBytes + size > FILE_BYTES_MAX) return "image_too_large";
  const blocks = blocksOf(size, builder.blockBytes);
  // Check the block count against the line length before allocating memory, because the size is untrusted.
  if (end - sizeEnd !== blocks * FOOTER_BYTES) return "index_bad_hash_count";
  const first = addNamedFile(builder, executable, size);
  for (let block = 0; block < blocks; block++) {
    if (!readHash(body, sizeEnd + block * FOOTER_BYTES, builder.hashes, (first + block) * 32))
      return "index_bad_hash";
  }
  return null;
}

const HEX = Int8Array.from({ length: 256 }, (_, byte) => hexDigit(byte));

/** Decodes a space and 64 hex digits into 32 bytes. Returns false if they are malformed. */
function readHash(from: Uint8Array, at: number, into: Uint8Array, start: number): boolean {
  let all = 0; // becomes negative if any byte is not a hex digit
  for (let byte = 0, digit = at + 1; byte < 32; byte++, digit += 2) {
    const value = ((HEX[from[digit] ?? 0] ?? 0) << 4) | (HEX[from[digit + 1] ?? 0] ?? 0);
    all |= value;
    into[start + byte] = value;
  }
  return all >= 0 && from[at] === SPACE;
}

function parseLink(rest: Uint8Array, builder: IndexBuilder): LineError {
  const target = unescapeBytes(rest);
  if (target === null) return "index_bad_escape";
  if (target === "" || target.length > TARGET_BYTES_MAX || target.includes("\0")) return "index_bad_link";
  addNamedLink(builder, target);
  return null;
}
