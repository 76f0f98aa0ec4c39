/** Labels messages in traces by inspecting their raw bytes, without decoding them. The labels are for display only. */
const MESSAGE_KEY = [0x67, ...Array.from("message", (each) => each.charCodeAt(0)), 0x82];
const TEXT = 0x60;
const LENGTH_MAX = 23; // longest CBOR text whose length fits in its first byte

const HEAD_BYTES = 200;

/**
 * Returns a message's type, such as `GetBlock`, or `?` if unknown. For a custom protocol, returns its first word or its
 * JSON type.
 */
export function wordOf(what: "datagram" | "frame", bytes: Uint8Array): string {
  if (bytes.length > 0 && bytes.subarray(0, 4).every((byte) => byte >= 0x20 && byte < 0x7f)) {
    const text = String.fromCharCode(...bytes.subarray(0, HEAD_BYTES));
    return (
      (/^(?:\[")?([\w-]{1,23})/.exec(text) ?? /"(?:type|kind)": ?"([\w-]{1,23})/.exec(text))?.[1] ?? "message"
    );
  }
  if (what === "frame") return textAt(bytes, 2);
  for (let at = 0; at + MESSAGE_KEY.length < bytes.length; at++) {
    if (MESSAGE_KEY.every((byte, offset) => bytes[at + offset] === byte))
      return textAt(bytes, at + MESSAGE_KEY.length);
  }
  return "?";
}

const RESPONSE = 2;
const DATA_KEY = [0x64, ...Array.from("data", (each) => each.charCodeAt(0))];
/** Maps the first byte of a CBOR byte string to the size of its length field. */
const BYTES_HEADS: Readonly<Record<number, number>> = { 0x58: 1, 0x59: 2, 0x5a: 4 };

export function isAnswer(frame: Uint8Array): boolean {
  return frame[1] === RESPONSE;
}

/** Like `wordOf`, but distinguishes a response from its request. */
export function titleOf(what: "datagram" | "frame", bytes: Uint8Array): string {
  if (bytes.length === 0) return "connection"; // an empty payload stands for a fault on the connection itself
  const word = wordOf(what, bytes);
  return what === "frame" && isAnswer(bytes) ? `${word} response` : word;
}

/** Returns the concatenated block data in a response frame, or null if the frame carries no blocks. */
export function blocksIn(frame: Uint8Array): Uint8Array | null {
  if (!isAnswer(frame) || !/^GetBlocks?$/.test(wordOf("frame", frame))) return null;
  const key = frame.findIndex((_, at) => DATA_KEY.every((byte, offset) => frame[at + offset] === byte));
  if (key < 0) return null;
  const at = key + DATA_KEY.length;
  const head = frame[at] ?? 0;
  if (head >= 0x40 && head <= 0x57) return frame.subarray(at + 1, at + 1 + head - 0x40);
  const size = BYTES_HEADS[head];
  if (size === undefined) return null;
  let length = 0;
  for (const byte of frame.subarray(at + 1, at + 1 + size)) length = length * 256 + byte;
  return frame.subarray(at + 1 + size, at + 1 + size + length);
}

function textAt(bytes: Uint8Array, at: number): string {
  const length = (bytes[at] ?? 0) - TEXT;
  if (length < 1 || length > LENGTH_MAX || at + length >= bytes.length) return "?";
  return String.fromCharCode(...bytes.subarray(at + 1, at + 1 + length));
}
