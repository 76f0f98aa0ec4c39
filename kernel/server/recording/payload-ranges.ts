/** Locates the payload in a CBOR frame: the file contents or index text that a recording must omit. */
import { utf8Encode } from "../../core/base/text.ts";
import { isResponse } from "../../core/wire/messages/frame-codec.ts";

/** The CBOR-encoded names of the responses whose `data` field holds a payload. */
const PAYLOAD_RESPONSES = ["GetBlock", "GetBlocks", "GetPieces", "GetIndex", "GetIndexAt"].map((name) =>
  Uint8Array.of(0x60 + name.length, ...utf8Encode(name)),
);
const DATA_KEY = Uint8Array.of(0x64, ...utf8Encode("data"));
/** Maps the low five bits of a CBOR header byte to the size in bytes of the length field that follows it. */
const LENGTH_BYTES: Readonly<Record<number, number>> = { 0x18: 1, 0x19: 2, 0x1a: 4, 0x1b: 8 };
const NAME_OFFSET = 2; // the message name follows the one-byte array header and the one-byte message kind
const SEARCH_BYTES_MAX = 64 * 1024; // `given` and `hosts` may precede the payload

/**
 * Returns the byte range of a frame's payload, or null if it has none. If the response has an unexpected layout,
 * everything after its name counts as payload, because file contents must never be recorded.
 */
export function findPayloadRange(frame: Uint8Array): { readonly from: number; readonly to: number } | null {
  if (!isResponse(frame)) return null;
  const name = PAYLOAD_RESPONSES.find((each) => matchesAt(frame, NAME_OFFSET, each));
  if (name === undefined) return null;
  const from = NAME_OFFSET + name.length;
  const last = Math.min(frame.length, from + SEARCH_BYTES_MAX);
  for (let at = from; at < last; at++) {
    if (!matchesAt(frame, at, DATA_KEY)) continue;
    const found = stringAt(frame, at + DATA_KEY.length);
    if (found !== null) return found;
  }
  return { from, to: frame.length };
}

/** Returns the range of the contents of the CBOR byte or text string at `at`, or null if none ends within the frame. */
function stringAt(frame: Uint8Array, at: number): { readonly from: number; readonly to: number } | null {
  const head = frame[at] ?? 0;
  const major = head >> 5;
  const additionalInfo = head & 0x1f;
  if (major !== 2 && major !== 3) return null;
  const size = additionalInfo < 24 ? 0 : (LENGTH_BYTES[additionalInfo] ?? -1);
  if (size < 0) return null;
  let length = size === 0 ? additionalInfo : 0;
  for (const byte of frame.subarray(at + 1, at + 1 + size)) length = length * 256 + byte;
  const from = at + 1 + size;
  return from + length <= frame.length ? { from, to: from + length } : null;
}

function matchesAt(bytes: Uint8Array, at: number, pattern: Uint8Array): boolean {
  for (let offset = 0; offset < pattern.length; offset++)
    if (bytes[at + offset] !== pattern[offset]) return false;
  return true;
}
