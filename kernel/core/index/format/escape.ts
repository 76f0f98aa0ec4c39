/**
 * Escaping of names, paths and link targets in an index.
 *
 * Bytes up to 0x20, bytes from 0x7f and the backslash are written as `\xHH` with lowercase digits. No other byte may be
 * escaped, so every value has exactly one encoding.
 */
import type { ByteString } from "../../base/text.ts";

const BACKSLASH = 0x5c;
const LOWER_X = 0x78;

export function mustEscape(byte: number): boolean {
  return byte <= 0x20 || byte >= 0x7f || byte === BACKSLASH;
}

export function escapeBytes(bytes: ByteString): string {
  let text = "";
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes.charCodeAt(at);
    text += mustEscape(byte) ? `\\x${byte.toString(16).padStart(2, "0")}` : bytes[at];
  }
  return text;
}

const ESCAPED_BYTES = 4;

/** Returns the length of `bytes[from, to)` after escaping. */
export function escapedLength(bytes: Uint8Array, from: number, to: number): number {
  let length = to - from;
  for (let at = from; at < to; at++) if (mustEscape(bytes[at] ?? 0)) length += ESCAPED_BYTES - 1;
  return length;
}

/** Writes the escaped form of `bytes[from, to)` into `text` at `start`, and returns the end offset. */
export function writeEscaped(
  bytes: Uint8Array,
  from: number,
  to: number,
  text: Uint8Array,
  start: number,
): number {
  let end = start;
  for (let at = from; at < to; at++) {
    const byte = bytes[at] ?? 0;
    if (!mustEscape(byte)) {
      text[end++] = byte;
      continue;
    }
    text[end++] = BACKSLASH;
    text[end++] = LOWER_X;
    text[end++] = hexDigitOf(byte >> 4);
    text[end++] = hexDigitOf(byte & 15);
  }
  return end;
}

/** Returns the ASCII code of the lowercase hex digit for a value below 16. */
export function hexDigitOf(value: number): number {
  return value < 10 ? 0x30 + value : 0x57 + value;
}

/** Unescapes a field of an index. Returns null if the field is not in canonical form. */
export function unescapeBytes(field: Uint8Array): ByteString | null {
  let text = "";
  for (let at = 0; at < field.length; at++) {
    const byte = field[at] ?? 0;
    if (byte !== BACKSLASH) {
      if (mustEscape(byte)) return null;
      text += String.fromCharCode(byte);
      continue;
    }
    const high = hexDigit(field[at + 2]);
    const low = hexDigit(field[at + 3]);
    if (field[at + 1] !== LOWER_X || high < 0 || low < 0) return null;
    const value = high * 16 + low;
    if (!mustEscape(value)) return null;
    text += String.fromCharCode(value);
    at += 3;
  }
  return text as ByteString;
}

/** Returns the value of a lowercase hex digit, or -1 for any other byte. */
export function hexDigit(byte: number | undefined): number {
  if (byte === undefined) return -1;
  if (byte >= 0x30 && byte <= 0x39) return byte - 0x30;
  return byte >= 0x61 && byte <= 0x66 ? byte - 0x57 : -1;
}
