/**
 * Interns immutable byte arrays and caches their digests, so that an image on a thousand simulated disks is stored and
 * hashed only once.
 *
 * A lookup tries three things in order:
 *
 * 1. The identity of the array.
 * 2. Its buffer and offset, because each reader of a frame creates a new view of the same block.
 * 3. A hash of sampled bytes, followed by a full comparison.
 *
 * Callers must never modify an array after passing it in.
 */
import type { HashName } from "../../kernel/index/packed.ts";

type Piece = {
  readonly bytes: Uint8Array;
  readonly digests: { [name in HashName]?: Uint8Array };
};

/** The interned arrays that were found in one buffer, keyed by byte offset. */
type Met = Map<number, Piece>;

/**
 * An in-flight message, split into a header and an interned payload (a trailing block or index).
 *
 * With a thousand servers, tens of thousands of messages are in flight. A long-lived buffer for each would force full
 * garbage collections.
 */
export type Parcel = {
  readonly length: number;
  readonly head: Uint8Array;
  readonly payload: Uint8Array | null;
};

export type Pieces = {
  /** Returns the canonical array with this content, which is a copy of the first one seen. */
  shared(bytes: Uint8Array): Uint8Array;
  /** Returns the 32-byte hash of `bytes`, computing it only once for each content. */
  digest(name: HashName, bytes: Uint8Array): Uint8Array;
  /** Interns the trailing byte string of a long message. Other messages are wrapped unchanged. */
  pack(bytes: Uint8Array): Parcel;
  unpack(parcel: Parcel): Uint8Array;
};

const BYTES_MAX = 512 * 1024 * 1024; // Total size of the interned arrays above which the table is cleared.
const SAMPLES = 32;
/** Maximum size of the fields (kind, name and number) that precede the payload of a response. */
const HEAD_BYTES_MAX = 100;
const MET_BYTES_MIN = 2_048; // For shorter arrays, comparing the content is faster than looking up the buffer.

export function createPieces(
  compute: { readonly [name in HashName]: (bytes: Uint8Array) => Uint8Array },
): Pieces {
  let bySketch = new Map<number, Piece[]>();
  let byIdentity = new WeakMap<Uint8Array, Piece>();
  let byBuffer = new WeakMap<ArrayBufferLike, Met>();
  let held = 0;

  function pieceOf(bytes: Uint8Array): Piece {
    const known = byIdentity.get(bytes);
    if (known !== undefined) return known;
    if (bytes.length < MET_BYTES_MIN) return found(bytes);
    const met = byBuffer.get(bytes.buffer)?.get(bytes.byteOffset);
    if (met?.bytes.length === bytes.length) return met;
    const piece = found(bytes);
    remember(bytes.buffer, bytes.byteOffset, piece);
    return piece;
  }

  function remember(buffer: ArrayBufferLike, offset: number, piece: Piece): void {
    const met = byBuffer.get(buffer);
    if (met === undefined) byBuffer.set(buffer, new Map([[offset, piece]]));
    else met.set(offset, piece);
  }

  function found(bytes: Uint8Array): Piece {
    const name = sketch(bytes);
    const alike = bySketch.get(name);
    if (alike !== undefined) for (const piece of alike) if (equalWords(piece.bytes, bytes)) return piece;
    if (held > BYTES_MAX) {
      bySketch = new Map();
      byIdentity = new WeakMap();
      byBuffer = new WeakMap();
      held = 0;
    }
    const piece: Piece = { bytes: bytes.slice(), digests: {} };
    held += bytes.length;
    bySketch.set(name, [...(bySketch.get(name) ?? []), piece]);
    byIdentity.set(piece.bytes, piece);
    return piece;
  }

  return {
    shared: (bytes) => pieceOf(bytes).bytes,
    digest(name, bytes) {
      const piece = pieceOf(bytes);
      return (piece.digests[name] ??= compute[name](piece.bytes));
    },
    pack(bytes) {
      const start = bytes.length < MET_BYTES_MIN ? -1 : startOfEnd(bytes);
      if (start < 0) return { length: bytes.length, head: bytes, payload: null };
      const piece = pieceOf(bytes.subarray(start)).bytes;
      return { length: bytes.length, head: bytes.slice(0, start), payload: piece };
    },
    unpack({ length, head, payload: piece }) {
      if (piece === null) return head;
      const bytes = new Uint8Array(length);
      bytes.set(head);
      bytes.set(piece, head.length);
      const known = byIdentity.get(piece);
      if (known !== undefined) remember(bytes.buffer, head.length, known);
      return bytes;
    },
  };
}

/** Returns the offset of the CBOR byte string that ends the message (RFC 8949, section 3.1), or -1 if there is none. */
function startOfEnd(bytes: Uint8Array): number {
  for (let at = 0; at < HEAD_BYTES_MAX; at++) {
    const width = bytes[at] === 0x59 ? 2 : bytes[at] === 0x5a ? 4 : 0;
    if (width === 0) continue;
    const start = at + 1 + width;
    const length = bytes.subarray(at + 1, start).reduce((sum, each) => sum * 256 + each, 0);
    if (start + length === bytes.length) return start;
  }
  return -1;
}

/** Hashes a small sample of the bytes, which is enough to distinguish most arrays. */
function sketch(bytes: Uint8Array): number {
  const { length } = bytes;
  const step = Math.max(1, Math.floor(length / SAMPLES));
  let hash = length;
  for (let at = 0; at < length; at += step) hash = (Math.imul(hash, 0x01000193) ^ (bytes[at] as number)) | 0;
  for (let at = Math.max(0, length - 8); at < length; at++)
    hash = (Math.imul(hash, 0x01000193) ^ (bytes[at] as number)) | 0;
  return hash;
}

/** A faster `equalBytes` that compares 16 bytes at a time, at any alignment. */
export function equalWords(a: Uint8Array, b: Uint8Array): boolean {
  if (a === b) return true;
  if (a.length !== b.length) return false;
  if (compare !== undefined && a.length >= COMPARED_BYTES_MIN) return compare(a, b) === 0;
  const whole = a.length < WORDS_BYTES_MIN ? 0 : a.length & ~15;
  if (whole > 0 && !equalViews(viewOf(a), viewOf(b), whole)) return false;
  for (let at = whole; at < a.length; at++) if (a[at] !== b[at]) return false;
  return true;
}

const WORDS_BYTES_MIN = 64;
/** Node.js has a native `Buffer.compare`, which is faster. Browsers do not. */
const { Buffer: ofNode } = globalThis as {
  Buffer?: { readonly compare: (this: void, a: Uint8Array, b: Uint8Array) => number };
};
const compare = ofNode?.compare;
const COMPARED_BYTES_MIN = 256;

function viewOf({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length);
}

function equalViews(a: DataView, b: DataView, length: number): boolean {
  for (let at = 0; at < length; at += 16) {
    const first = (word(a, at) ^ word(b, at)) | (word(a, at + 4) ^ word(b, at + 4));
    const second = (word(a, at + 8) ^ word(b, at + 8)) | (word(a, at + 12) ^ word(b, at + 12));
    if ((first | second) !== 0) return false;
  }
  return true;
}

function word(view: DataView, at: number): number {
  return view.getInt32(at, true); // Little-endian reads need no byte swap on most CPUs.
}
