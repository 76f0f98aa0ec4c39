/** Locates the payload in a CBOR frame: the file contents or index text that a recording must omit. */
import { utf8Encode } from "../text.ts";
import { isResponse } from "../wire/frame.ts";

/** The CBOR-encoded names of the responses whose `data` field holds a payload. */
const BULKY = ["GetBlock", "GetBlocks", "GetIndex", "GetIndexAt"].map((name) =>
  Uint8Array.of(0x60 + name.length, ...utf8Encode(name)),
);
const DATA = Uint8Array.of(0x64, ...utf8Encode("data"));
/** Size of a CBOR length field, by header value. */
const NUMBER_BYTES: Readonly<Record<number, number>> = { 0x18: 1, 0x19: 2, 0x1a: 4, 0x1b: 8 };
const NAME_AT = 2; // after the array header and the message kind
const HEAD_SEARCHED_MAX = 64 * 1024; // `given` and `hosts` may precede the payload

/**
 * Returns the byte range of a frame's payload, or null if it has none. If the response has an unexpected layout,
 * everything after its name counts as payload, because file contents must never be recorded.
 */
export function bulkIn(frame: Uint8Array): { readonly from: number; readonly to: number } | null {
  if (!isResponse(frame)) return null;
  const bulky = BULKY.find((each) => isAt(frame, NAME_AT, each));
  if (bulky === undefined) return null;
  const from = NAME_AT + bulky.length;
  const last = Math.min(frame.length, from + HEAD_SEARCHED_MAX);
  for (let at = from; at < last; at++) {
    if (!isAt(frame, at, DATA)) continue;
    const found = stringAt(frame, at + DATA.length);
    if (found !== null) return found;
  }
  return { from, to: frame.length };
}

/** Returns the range of the contents of the CBOR byte or text string at `at`, or null if none ends within the frame. */
function stringAt(frame: Uint8Array, at: number): { readonly from: number; readonly to: number } | null {
  const head = frame[at] ?? 0;
  const major = head >> 5;
  const short = head & 0x1f;
  if (major !== 2 && major !== 3) return null;
  const size = short < 24 ? 0 : (NUMBER_BYTES[short] ?? -1);
  if (size < 0) return null;
  let length = size === 0 ? short : 0;
  for (const byte of frame.subarray(at + 1, at + 1 + size)) length = length * 256 + byte;
  const from = at + 1 + size;
  return from + length <= frame.length ? { from, to: from + length } : null;
}

function isAt(bytes: Uint8Array, at: number, part: Uint8Array): boolean {
  for (let place = 0; place < part.length; place++) if (bytes[at + place] !== part[place]) return false;
  return true;
}
