/** Labels messages in traces by inspecting their raw bytes, without decoding them. The labels are for display only. */
const MESSAGE_KEY = [0x67, ...Array.from("message", (each) => each.charCodeAt(0)), 0x82];
const CBOR_TEXT_HEADER = 0x60;
const SHORT_TEXT_LENGTH_MAX = 23; // longest CBOR text whose length fits in its first byte

const INSPECTED_BYTES = 200;

/**
 * Returns a message's type, such as `GetBlock`, or `?` if unknown. For a custom protocol, returns its first word or its
 * JSON type.
 */
export function sniffMessageType(transport: "datagram" | "frame", bytes: Uint8Array): string {
  if (bytes.length > 0 && bytes.subarray(0, 4).every((byte) => byte >= 0x20 && byte < 0x7f)) {
    const text = String.fromCharCode(...bytes.subarray(0, INSPECTED_BYTES));
    return (
      (/^(?:\[")?([\w-]{1,23})/.exec(text) ?? /"(?:type|kind)": ?"([\w-]{1,23})/.exec(text))?.[1] ?? "message"
    );
  }
  if (transport === "frame") return cborTextAt(bytes, 2);
  for (let at = 0; at + MESSAGE_KEY.length < bytes.length; at++) {
    if (MESSAGE_KEY.every((byte, offset) => bytes[at + offset] === byte))
      return cborTextAt(bytes, at + MESSAGE_KEY.length);
  }
  return "?";
}

const RESPONSE = 2;
const DATA_KEY = [0x64, ...Array.from("data", (each) => each.charCodeAt(0))];
/** Maps the first byte of a CBOR byte string to the size of its length field. */
const LENGTH_FIELD_SIZES: Readonly<Record<number, number>> = { 0x58: 1, 0x59: 2, 0x5a: 4 };

export function isResponseFrame(frame: Uint8Array): boolean {
  return frame[1] === RESPONSE;
}

/**
 * Returns a message's type for display, such as `GetBlock`. Unlike `sniffMessageType`, it labels a response differently
 * from its request.
 */
export function messageLabelOf(transport: "datagram" | "frame", bytes: Uint8Array): string {
  if (bytes.length === 0) return "connection"; // an empty payload stands for a fault on the connection itself
  const messageType = sniffMessageType(transport, bytes);
  return transport === "frame" && isResponseFrame(bytes) ? `${messageType} response` : messageType;
}

/** Returns the concatenated block data in a response frame, or null if the frame carries no blocks. */
export function blockDataIn(frame: Uint8Array): Uint8Array | null {
  if (!isResponseFrame(frame) || !/^GetBlocks?$/.test(sniffMessageType("frame", frame))) return null;
  const key = frame.findIndex((_, at) => DATA_KEY.every((byte, offset) => frame[at + offset] === byte));
  if (key < 0) return null;
  const at = key + DATA_KEY.length;
  const header = frame[at] ?? 0;
  if (header >= 0x40 && header <= 0x57) return frame.subarray(at + 1, at + 1 + header - 0x40);
  const size = LENGTH_FIELD_SIZES[header];
  if (size === undefined) return null;
  let length = 0;
  for (const byte of frame.subarray(at + 1, at + 1 + size)) length = length * 256 + byte;
  return frame.subarray(at + 1 + size, at + 1 + size + length);
}

function cborTextAt(bytes: Uint8Array, at: number): string {
  const length = (bytes[at] ?? 0) - CBOR_TEXT_HEADER;
  if (length < 1 || length > SHORT_TEXT_LENGTH_MAX || at + length >= bytes.length) return "?";
  return String.fromCharCode(...bytes.subarray(at + 1, at + 1 + length));
}
