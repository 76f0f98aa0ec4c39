/**
 * Text and bytes. The kernel is compiled against the ES library alone, so the two host classes that it may use
 * are declared here and nowhere else.
 *
 * File names and paths inside an image are byte strings: a `ByteString` holds one byte a character (0 to 255), so
 * that `<` compares bytes, a `Map` finds them, and names that are not UTF-8 survive.
 */
import type { Brand } from "./brand.ts";

declare class TextEncoder {
  encode(text: string): Uint8Array<ArrayBuffer>;
}
declare class TextDecoder {
  constructor(label: string, options: { fatal: boolean; ignoreBOM: boolean });
  decode(bytes: Uint8Array): string;
}

/** One byte a character, 0 to 255. */
export type ByteString = Brand<string, "ByteString">;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export function utf8Encode(text: string): Uint8Array<ArrayBuffer> {
  if (text.length > SHORT || !isAscii(text)) return encoder.encode(text);
  return bytesOf(text as ByteString);
}

const SHORT = 64; // up to here a loop is faster than the call of an encoder

/** Text and its UTF-8 bytes, one a character, are the same. */
function isAscii(text: string): boolean {
  for (let at = 0; at < text.length; at++) if (text.charCodeAt(at) > 0x7f) return false;
  return true;
}

/** Text of well-formed UTF-8, or null: lone surrogates, overlong forms and truncation are not text. */
export function utf8Decode(bytes: Uint8Array): string | null {
  try {
    return decoder.decode(bytes);
  } catch {
    return null;
  }
}

/** Lines of a text from any system: old Macs, and some programs still, end them with CR alone. */
export function linesOf(text: string): readonly string[] {
  return text.split(/\r\n|\r|\n/);
}

const CHARACTERS_AT_ONCE = 8192; // fromCharCode takes its input as arguments, and their number is bounded

export function byteString(bytes: Uint8Array): ByteString {
  let text = "";
  for (let at = 0; at < bytes.length; at += CHARACTERS_AT_ONCE) {
    const some: ArrayLike<number> = bytes.subarray(at, at + CHARACTERS_AT_ONCE);
    text += String.fromCharCode.apply(null, some as number[]); // spread, it would be iterated item by item
  }
  return text as ByteString;
}

export function bytesOf(text: ByteString): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at);
  return bytes;
}

/** The UTF-8 bytes of a text, one a character. */
export function byteStringOfText(text: string): ByteString {
  return isAscii(text) ? (text as ByteString) : byteString(utf8Encode(text));
}

/** How many bytes a text has in UTF-8. */
export function utf8Length(text: string): number {
  return isAscii(text) ? text.length : utf8Encode(text).length;
}

/** The text that a byte string spells in UTF-8, or null when it spells none. */
export function textOfByteString(bytes: ByteString): string | null {
  return isAscii(bytes) ? bytes : utf8Decode(bytesOf(bytes));
}

/** Made at once of all its digits: a text that grows by two at a time takes four times as long. */
export function toHex(bytes: Uint8Array): string {
  if (bytes.length > HEX_AT_ONCE) {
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

const HEX_AT_ONCE = 64; // bytes
const ZEROS: readonly number[] = Array.from({ length: 2 * HEX_AT_ONCE }, () => 0);
const DIGITS = Uint8Array.from("0123456789abcdef", (digit) => digit.charCodeAt(0));

/** RFC 4648, section 4. Made at once of all its digits, as hex is. */
export function toBase64(bytes: Uint8Array): string {
  if (bytes.length > BASE64_AT_ONCE)
    return toBase64(bytes.subarray(0, BASE64_AT_ONCE)) + toBase64(bytes.subarray(BASE64_AT_ONCE));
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

/** The bytes that well-formed base64 spells, padded as `toBase64` does; null for any other text. */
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

const BASE64_AT_ONCE = 66; // bytes: a signature, in whole threes
const PADDING: readonly number[] = Array.from({ length: (BASE64_AT_ONCE / 3) * 4 }, () => 0x3d); // "="
const BASE64 = Uint8Array.from("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/", (digit) =>
  digit.charCodeAt(0),
);

/** Bytes of lowercase hex digits of even number; the caller has checked the form. */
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

/** A copy that does not keep the message that it came in: `slice` of a Node buffer would be a view of it. */
export function ownBytes(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes);
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a === b) return true;
  if (a.length !== b.length) return false;
  for (let at = 0; at < a.length; at++) if (a[at] !== b[at]) return false;
  return true;
}

/** Unsigned byte order, the shorter first when one is the beginning of the other. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  for (let at = 0; at < length; at++) {
    const difference = (a[at] ?? 0) - (b[at] ?? 0);
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

/** Order of two texts by code point, which is the order of their UTF-8 bytes. */
export function compareText(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (let at = 0; at < length; at++) {
    const left = a.charCodeAt(at);
    const right = b.charCodeAt(at);
    if (left !== right) return rank(left) - rank(right);
  }
  return a.length - b.length;
}

/** Halves of pairs, which spell the highest code points, go behind all other units. */
function rank(unit: number): number {
  return unit >= 0xd800 && unit <= 0xdfff ? unit + 0x1_0000 : unit;
}

/** A line that opens or closes a code block in Markdown. It ends up in a file when an example is pasted whole. */
export function isMarkdownFence(line: string): boolean {
  return /^(?:`{3,}|~{3,})[ \t]*[\w.+-]*$/.test(line.trim());
}

export const MARKDOWN_FENCE = {
  what: "a Markdown code fence, probably pasted with an example",
  mend: "remove this line",
} as const;
