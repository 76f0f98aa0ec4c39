/**
 * Conversions between text and bytes: UTF-8, hex and Base64.
 *
 * The kernel is compiled against the ES library only, so the two host classes that it needs are declared here and
 * nowhere else.
 *
 * File names inside an image are arbitrary bytes. A `ByteString` stores one byte per character, so that `<` compares in
 * byte order, names can be `Map` keys, and names that are not UTF-8 are preserved.
 */
import type { Brand } from "./brand.ts";

declare class TextEncoder {
  encode(text: string): Uint8Array<ArrayBuffer>;
}
declare class TextDecoder {
  constructor(label: string, options: { fatal: boolean; ignoreBOM: boolean });
  decode(bytes: Uint8Array): string;
}

/** A string in which each character represents one byte (0 to 255). */
export type ByteString = Brand<string, "ByteString">;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export function utf8Encode(text: string): Uint8Array<ArrayBuffer> {
  if (text.length > SHORT_TEXT_LENGTH_MAX || !isAscii(text)) return encoder.encode(text);
  return bytesOf(text as ByteString);
}

const SHORT_TEXT_LENGTH_MAX = 64; // up to this length, a loop is faster than calling `TextEncoder`

/** Returns true for ASCII text, which is identical to its UTF-8 byte string. */
function isAscii(text: string): boolean {
  for (let at = 0; at < text.length; at++) if (text.charCodeAt(at) > 0x7f) return false;
  return true;
}

/** Decodes UTF-8 strictly. Returns null for surrogates, overlong encodings and truncated sequences. */
export function utf8Decode(bytes: Uint8Array): string | null {
  try {
    return decoder.decode(bytes);
  } catch {
    return null;
  }
}

/** Splits text into lines ending in CRLF, LF or a lone CR, which classic Mac OS and some programs use. */
export function linesOf(text: string): readonly string[] {
  return text.split(/\r\n|\r|\n/);
}

const CHARACTERS_PER_CHUNK = 8192; // `fromCharCode` takes one argument per character, and arguments are limited

export function byteString(bytes: Uint8Array): ByteString {
  let text = "";
  for (let at = 0; at < bytes.length; at += CHARACTERS_PER_CHUNK) {
    // Most inputs are short names, for which creating a view would cost as much as the conversion.
    const chunk: ArrayLike<number> =
      bytes.length <= CHARACTERS_PER_CHUNK ? bytes : bytes.subarray(at, at + CHARACTERS_PER_CHUNK);
    // `apply` is faster than spreading, which would use an iterator.
    text += String.fromCharCode.apply(null, chunk as number[]);
  }
  return text as ByteString;
}

export function bytesOf(text: ByteString): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at);
  return bytes;
}

/** Encodes text as UTF-8 and returns the result as a byte string. */
export function byteStringOfText(text: string): ByteString {
  return isAscii(text) ? (text as ByteString) : byteString(utf8Encode(text));
}

/** Returns the length of `text` in UTF-8 bytes. */
export function utf8Length(text: string): number {
  return isAscii(text) ? text.length : utf8Encode(text).length;
}

/** Decodes a byte string as UTF-8, or returns null if it is not valid UTF-8. */
export function textOfByteString(bytes: ByteString): string | null {
  return isAscii(bytes) ? bytes : utf8Decode(bytesOf(bytes));
}

/** Encodes bytes as lowercase hex. Builds the string in one call, which is four times faster than appending to it. */
export function toHex(bytes: Uint8Array): string {
  if (bytes.length > HEX_CHUNK_BYTES) {
    const half = bytes.length >> 1;
    return toHex(bytes.subarray(0, half)) + toHex(bytes.subarray(half));
  }
  const digits = ZEROS.slice(0, bytes.length * 2);
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] as number;
    digits[2 * at] = DIGITS[byte >> 4] as number;
    digits[2 * at + 1] = DIGITS[byte & 15] as number;
  }
  return String.fromCharCode.apply(null, digits);
}

const HEX_CHUNK_BYTES = 64; // input bytes encoded per `fromCharCode` call
const ZEROS: readonly number[] = Array.from({ length: 2 * HEX_CHUNK_BYTES }, () => 0);
const DIGITS = Uint8Array.from("0123456789abcdef", (digit) => digit.charCodeAt(0));

/** Encodes bytes as Base64 (RFC 4648, section 4). Like `toHex`, it builds the string in one call. */
export function toBase64(bytes: Uint8Array): string {
  if (bytes.length > BASE64_CHUNK_BYTES)
    return toBase64(bytes.subarray(0, BASE64_CHUNK_BYTES)) + toBase64(bytes.subarray(BASE64_CHUNK_BYTES));
  const digits = PADDING.slice(0, Math.ceil(bytes.length / 3) * 4);
  for (let at = 0, digit = 0; at < bytes.length; at += 3, digit += 4) {
    const left = bytes.length - at;
    const second = left > 1 ? (bytes[at + 1] as number) : 0;
    const third = left > 2 ? (bytes[at + 2] as number) : 0;
    const word = ((bytes[at] as number) << 16) | (second << 8) | third;
    digits[digit] = BASE64[word >> 18] as number;
    digits[digit + 1] = BASE64[(word >> 12) & 63] as number;
    if (left > 1) digits[digit + 2] = BASE64[(word >> 6) & 63] as number;
    if (left > 2) digits[digit + 3] = BASE64[word & 63] as number;
  }
  return String.fromCharCode.apply(null, digits);
}

/** Decodes padded Base64, or returns null if the text is malformed. */
export function fromBase64(text: string): Uint8Array | null {
  const digits = text.endsWith("==") ? text.slice(0, -2) : text.endsWith("=") ? text.slice(0, -1) : text;
  if (text.length % 4 !== 0) return null;
  const bytes = new Uint8Array(Math.floor((digits.length * 3) / 4));
  let word = 0;
  for (let at = 0, byte = 0; at < digits.length; at++) {
    const value = BASE64.indexOf(digits.charCodeAt(at));
    if (value < 0) return null;
    word = ((word << 6) | value) & 0xffffff;
    if (at % 4 > 0) bytes[byte++] = word >> (6 - 2 * (at % 4));
  }
  return bytes;
}

const BASE64_CHUNK_BYTES = 66; // input bytes per call: a 64-byte signature, rounded up to a multiple of three
/** A buffer filled with the Base64 padding character "=" (0x3d), as long as one encoded chunk. */
const PADDING: readonly number[] = Array.from({ length: (BASE64_CHUNK_BYTES / 3) * 4 }, () => 0x3d);
const BASE64 = Uint8Array.from("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/", (digit) =>
  digit.charCodeAt(0),
);

/** Decodes lowercase hex. The caller must have checked that the text is an even number of hex digits. */
export function fromHex(hex: string): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(hex.length / 2);
  for (let at = 0; at < bytes.length; at++) {
    bytes[at] = (nibble(hex.charCodeAt(at * 2)) << 4) | nibble(hex.charCodeAt(at * 2 + 1));
  }
  return bytes;
}

function nibble(digit: number): number {
  return digit < 0x3a ? digit - 0x30 : digit - 0x57;
}

/**
 * Copies bytes so that they do not keep a large message alive. `slice` on a Node.js `Buffer` would only return a view.
 */
export function copyOfBytes(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes);
}

export function concatChunks(parts: readonly ArrayLike<number>[]): Uint8Array<ArrayBuffer> {
  const all = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let end = 0;
  for (const part of parts) {
    all.set(part, end);
    end += part.length;
  }
  return all;
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a === b) return true;
  if (a.length !== b.length) return false;
  for (let at = 0; at < a.length; at++) if (a[at] !== b[at]) return false;
  return true;
}

/** Compares byte arrays lexicographically. A prefix sorts before the longer array. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  for (let at = 0; at < length; at++) {
    const difference = (a[at] ?? 0) - (b[at] ?? 0);
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

/** Compares strings by code point, which is the same order as their UTF-8 bytes. */
export function compareText(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (let at = 0; at < length; at++) {
    const left = a.charCodeAt(at);
    const right = b.charCodeAt(at);
    if (left !== right) return codeUnitRank(left) - codeUnitRank(right);
  }
  return a.length - b.length;
}

/** Sorts UTF-16 surrogates after all other code units, so that strings compare in code point order. */
function codeUnitRank(unit: number): number {
  return unit >= 0xd800 && unit <= 0xdfff ? unit + 0x1_0000 : unit;
}

/** Returns true if `line` is a Markdown code fence, which users sometimes paste into a file along with an example. */
export function isMarkdownFence(line: string): boolean {
  return /^(?:`{3,}|~{3,})[ \t]*[\w.+-]*$/.test(line.trim());
}

export const MARKDOWN_FENCE = {
  what: "a Markdown code fence, probably pasted with an example",
  remedy: "remove this line",
} as const;
