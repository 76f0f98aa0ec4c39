/**
 * A minimal CBOR decoder for the invariants, independent of the kernel's decoder.
 *
 * It supports only definite lengths, which is all that Ciruela sends. Decoded byte strings are views of the input.
 */
import { utf8Decode, toHex } from "../../kernel/core/base/text.ts";

/** A decoded CBOR value. Byte strings are `Uint8Array`, maps are `Map`, and both null and undefined are null. */
export type DecodedCbor =
  | null
  | boolean
  | number
  | string
  | Uint8Array
  | readonly DecodedCbor[]
  | ReadonlyMap<DecodedCbor, DecodedCbor>;

export type DecodedFrame = {
  readonly kind: "notification" | "request" | "response";
  readonly type: string;
  /** Request ID, or 0 for a notification. */
  readonly id: number;
  readonly body: DecodedCbor;
};

const FRAME_KINDS = ["notification", "request", "response"] as const;
export const DELTA_MESSAGE_TYPES: readonly string[] = ["GetAnchors", "GetPieceSums", "GetPieces"];

/** Decodes a protocol frame. Returns null if the bytes are not a valid frame. */
export function readFrame(bytes: Uint8Array): DecodedFrame | null {
  const frame = readCborItem(bytes);
  if (!Array.isArray(frame)) return null;
  const [number, type] = frame as readonly DecodedCbor[];
  const kind = FRAME_KINDS[Number(number)];
  if (kind === undefined || typeof type !== "string") return null;
  const id = kind === "notification" ? 0 : frame[2];
  return typeof id === "number" ? { kind, type, id, body: (frame.at(-1) ?? null) as DecodedCbor } : null;
}

/** Returns a field of a decoded map, or null if it is absent. */
export function cborFieldOf(value: DecodedCbor, name: string): DecodedCbor {
  return value instanceof Map ? ((value as ReadonlyMap<DecodedCbor, DecodedCbor>).get(name) ?? null) : null;
}

/** Returns a field that holds an ID or a hash, in hex, or null if it is absent. */
export function hexFieldOf(value: DecodedCbor, name: string): string | null {
  const bytes = cborFieldOf(value, name);
  return bytes instanceof Uint8Array ? toHex(bytes) : null;
}

/** Returns the block numbers in a message's `blocks` field. */
export function blockNumbersOf(body: DecodedCbor): readonly number[] {
  const bytes = cborFieldOf(body, "blocks");
  if (!(bytes instanceof Uint8Array)) return [];
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  return Array.from({ length: bytes.length / 4 }, (_, at) => view.getUint32(4 * at));
}

/** Returns the path and the image of a receipt that its sender does not merely forward, or null for any other frame. */
export function ownReceiptIn({ type, body }: DecodedFrame): readonly [path: string, image: string] | null {
  if (type !== "ReceivedImage" || cborFieldOf(body, "forwarded") === true) return null;
  const [path, image] = [cborFieldOf(body, "path"), hexFieldOf(body, "id")];
  return typeof path === "string" && image !== null ? [path, image] : null;
}

/** Decodes a CBOR value. Returns null unless the bytes hold exactly one item. */
export function readCborItem(bytes: Uint8Array): DecodedCbor {
  let at = 0;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);

  function readLength(info: number): number {
    if (info < 24) return info;
    if (info > 27) throw new RangeError("no definite length");
    let value = 0;
    for (let left = 2 ** (info - 24); left > 0; left--) value = value * 256 + view.getUint8(at++);
    return value;
  }

  function take(count: number): Uint8Array {
    if (count > bytes.length - at) throw new RangeError("ends early");
    at += count;
    return bytes.subarray(at - count, at);
  }

  function readItem(): DecodedCbor {
    const head = view.getUint8(at);
    at += 1;
    const info = head & 31;
    switch (head >> 5) {
      case 0:
        return readLength(info);
      case 1:
        return -1 - readLength(info);
      case 2:
        return take(readLength(info));
      case 3:
        return utf8Decode(take(readLength(info)));
      case 4: {
        const out: DecodedCbor[] = [];
        for (let left = readLength(info); left > 0; left--) out.push(readItem());
        return out;
      }
      case 5: {
        const out = new Map<DecodedCbor, DecodedCbor>();
        for (let left = readLength(info); left > 0; left--) out.set(readItem(), readItem());
        return out;
      }
      case 6:
        readLength(info);
        return readItem();
      default:
        return readSimpleValue(info);
    }
  }

  function readSimpleValue(info: number): DecodedCbor {
    if (info === 27) return view.getFloat64((at += 8) - 8);
    readLength(info);
    return info === 20 || info === 21 ? info === 21 : null;
  }

  try {
    const value = readItem();
    return at === bytes.length ? value : null;
  } catch (error) {
    if (error instanceof RangeError) return null;
    throw error;
  }
}
