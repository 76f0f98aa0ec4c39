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
import { equalBytes } from "../../../kernel/core/base/text.ts";
import type { HashName } from "../../../kernel/core/index/packed.ts";

type InternedBytes = {
  readonly bytes: Uint8Array;
  readonly digests: { [name in HashName]?: Uint8Array };
};

/** The interned arrays that were found in one buffer, keyed by byte offset. */
type InternedByOffset = Map<number, InternedBytes>;

/**
 * An in-flight message, split into a header and an interned payload (a trailing block or index).
 *
 * With a thousand servers, tens of thousands of messages are in flight. A long-lived buffer for each would force full
 * garbage collections.
 */
export type PackedMessage = {
  readonly length: number;
  readonly head: Uint8Array;
  readonly payload: Uint8Array | null;
};

export type ByteInterner = {
  /** Returns the canonical array with this content, which is a copy of the first one seen. */
  shared(bytes: Uint8Array): Uint8Array;
  /** Returns the 32-byte hash of `bytes`, computing it only once for each content. */
  digest(name: HashName, bytes: Uint8Array): Uint8Array;
  /**
   * Deduplicates the payload at the end of a long message, so that equal payloads share memory. Other messages are
   * wrapped unchanged.
   */
  pack(bytes: Uint8Array): PackedMessage;
  /** Returns the message in a new buffer, which the receiver may give to a storage thread. */
  unpack(packed: PackedMessage): Uint8Array;
};

const INTERNED_BYTES_MAX = 512 * 1024 * 1024; // Total size of the interned arrays above which the table is cleared.
const SAMPLES = 32;
/** Maximum size of the fields (kind, name and number) that precede the payload of a response. */
const HEADER_BYTES_MAX = 100;
const BUFFER_LOOKUP_BYTES_MIN = 2_048; // For shorter arrays, comparing the content is faster than looking up the buffer.

export function createByteInterner(
  compute: { readonly [name in HashName]: (bytes: Uint8Array) => Uint8Array },
): ByteInterner {
  let bySampleHash = new Map<number, InternedBytes[]>();
  let byIdentity = new WeakMap<Uint8Array, InternedBytes>();
  let byBuffer = new WeakMap<ArrayBufferLike, InternedByOffset>();
  let totalBytes = 0;

  function intern(bytes: Uint8Array): InternedBytes {
    const interned = byIdentity.get(bytes);
    if (interned !== undefined) return interned;
    if (bytes.length < BUFFER_LOOKUP_BYTES_MIN) return internByContent(bytes);
    const cached = byBuffer.get(bytes.buffer)?.get(bytes.byteOffset);
    if (cached?.bytes.length === bytes.length) return cached;
    const piece = internByContent(bytes);
    remember(bytes.buffer, bytes.byteOffset, piece);
    return piece;
  }

  function remember(buffer: ArrayBufferLike, offset: number, piece: InternedBytes): void {
    const byOffset = byBuffer.get(buffer);
    if (byOffset === undefined) byBuffer.set(buffer, new Map([[offset, piece]]));
    else byOffset.set(offset, piece);
  }

  function internByContent(bytes: Uint8Array): InternedBytes {
    const name = sampleHash(bytes);
    const candidates = bySampleHash.get(name);
    if (candidates !== undefined)
      for (const piece of candidates) if (equalBytesFast(piece.bytes, bytes)) return piece;
    if (totalBytes > INTERNED_BYTES_MAX) {
      bySampleHash = new Map();
      byIdentity = new WeakMap();
      byBuffer = new WeakMap();
      totalBytes = 0;
    }
    const piece: InternedBytes = { bytes: bytes.slice(), digests: {} };
    totalBytes += bytes.length;
    bySampleHash.set(name, [...(bySampleHash.get(name) ?? []), piece]);
    byIdentity.set(piece.bytes, piece);
    return piece;
  }

  return {
    shared: (bytes) => intern(bytes).bytes,
    digest(name, bytes) {
      const piece = intern(bytes);
      return (piece.digests[name] ??= compute[name](piece.bytes));
    },
    pack(bytes) {
      const start = bytes.length < BUFFER_LOOKUP_BYTES_MIN ? -1 : trailingPayloadOffset(bytes);
      if (start < 0) return { length: bytes.length, head: bytes, payload: null };
      const payload = intern(bytes.subarray(start)).bytes;
      return { length: bytes.length, head: bytes.slice(0, start), payload };
    },
    unpack({ length, head, payload }) {
      if (payload === null) return new Uint8Array(head);
      const bytes = new Uint8Array(length);
      bytes.set(head);
      bytes.set(payload, head.length);
      const interned = byIdentity.get(payload);
      if (interned !== undefined) remember(bytes.buffer, head.length, interned);
      return bytes;
    },
  };
}

/** Returns the offset of the CBOR byte string that ends the message (RFC 8949, section 3.1), or -1 if there is none. */
function trailingPayloadOffset(bytes: Uint8Array): number {
  for (let at = 0; at < HEADER_BYTES_MAX; at++) {
    const width = bytes[at] === 0x59 ? 2 : bytes[at] === 0x5a ? 4 : 0;
    if (width === 0) continue;
    const start = at + 1 + width;
    const length = bytes.subarray(at + 1, start).reduce((sum, each) => sum * 256 + each, 0);
    if (start + length === bytes.length) return start;
  }
  return -1;
}

/** Hashes a small sample of the bytes, which is enough to distinguish most arrays. */
function sampleHash(bytes: Uint8Array): number {
  const { length } = bytes;
  const step = Math.max(1, Math.floor(length / SAMPLES));
  let hash = length;
  for (let at = 0; at < length; at += step) hash = (Math.imul(hash, 0x01000193) ^ (bytes[at] as number)) | 0;
  for (let at = Math.max(0, length - 8); at < length; at++)
    hash = (Math.imul(hash, 0x01000193) ^ (bytes[at] as number)) | 0;
  return hash;
}

/** Like `equalBytes`, but compares long arrays natively where it can. */
export function equalBytesFast(a: Uint8Array, b: Uint8Array): boolean {
  if (a === b) return true;
  if (compare !== undefined && a.length >= NATIVE_COMPARE_BYTES_MIN) return compare(a, b) === 0;
  return equalBytes(a, b);
}

/** Node.js has a native `Buffer.compare`, which is faster. Browsers do not. */
const { Buffer: NodeBuffer } = globalThis as {
  Buffer?: { readonly compare: (this: void, a: Uint8Array, b: Uint8Array) => number };
};
const compare = NodeBuffer?.compare;
const NATIVE_COMPARE_BYTES_MIN = 256;
