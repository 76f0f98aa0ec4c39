/**
 * Binary encoder for the plain data in a recording: a node's state and its events.
 *
 * Unlike JSON, it preserves maps, sets, typed arrays and shared references. Encoding a value that cannot be decoded,
 * such as a function or an instance of an unknown class, is a bug.
 *
 *   value   = a type tag byte, then the contents; lengths and integers are varints with 7 bits per byte
 *   object  = the number of its shape (a new shape is given by its field names instead), then its field values
 *
 * Within one top-level value, strings, shapes and objects are numbered in order of appearance, and repeats refer to
 * that number.
 */
import { ProblemMap } from "../../boundary/status/problem-catalog.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { TYPE_TAG, TYPED_ARRAYS } from "./type-tags.ts";

/** Thrown when an encoded value would exceed its size limit. */
export class ValueTooLargeError extends Error {}

export type RecordingEncoderOptions = {
  /** Objects that the code compares by identity. Each is encoded as its position in this list. */
  readonly constants: readonly object[];
  /** Maps each string before it is written, so that public keys can be replaced with placeholders. */
  readonly rename: (text: string) => string;
  /** Returns true if a byte array holds file contents or index text, in which case only its length is recorded. */
  readonly isContent: (value: object) => boolean;
  /** Called for each index in the encoded value. The encoder itself writes only the index's image ID. */
  readonly index: (index: PackedIndex) => void;
};

export type RecordingEncoder = {
  /** Encodes a value. Throws `ValueTooLargeError` if it exceeds `bytesMax`, and leaves the partial output in the buffer. */
  value(value: unknown, bytesMax: number): void;
  byte(byte: number): void;
  /** Writes a non-negative integer as a varint. */
  varint(value: number): void;
  /** Writes a length-prefixed byte string. `from` and `to` select a range without allocating a view. */
  bytes(value: Uint8Array, from?: number, to?: number): void;
  /** Returns the number of bytes written since the last `take`. */
  size(): number;
  /** Truncates the output to `size` bytes. */
  truncate(size: number): void;
  /** Returns a copy of the output, and resets the encoder. */
  take(): Uint8Array<ArrayBuffer>;
};

const INITIAL_BUFFER_BYTES = 64 * 1024;
const RETAINED_BUFFER_BYTES_MAX = 1024 * 1024; // a larger buffer is released by `take`
const LOOP_BYTES_MAX = 256; // up to this size, a loop beats the native copy
const HEX_LENGTHS: readonly number[] = [32, 64]; // the lengths of IDs and digests

export function createRecordingEncoder(options: RecordingEncoderOptions): RecordingEncoder {
  const { rename } = options;
  let bytes = new Uint8Array(INITIAL_BUFFER_BYTES);
  let at = 0;
  let end = Number.POSITIVE_INFINITY;
  const texts = new Map<string, number>();
  const objects = new Map<object, number>();
  /**
   * The object shapes (lists of field names) encoded so far, keyed by their first field name, which is usually unique.
   */
  const shapes = new Map<string, { readonly names: readonly string[]; readonly number: number }[]>();
  let shapeCount = 0;

  function reserve(extraBytes: number): void {
    if (at + extraBytes <= bytes.length) return;
    if (at + extraBytes > end) throw new ValueTooLargeError("a value is too large");
    const larger = new Uint8Array(Math.max(2 * bytes.length, at + extraBytes));
    larger.set(bytes.subarray(0, at));
    bytes = larger;
  }

  function byte(value: number): void {
    reserve(1);
    bytes[at++] = value;
  }

  function varint(value: number): void {
    reserve(10);
    let rest = value;
    while (rest > 0x7f) {
      bytes[at++] = (rest % 128) | 0x80;
      rest = Math.floor(rest / 128);
    }
    bytes[at++] = rest;
  }

  function raw(view: Uint8Array, from = 0, to = view.length): void {
    const length = to - from;
    varint(length);
    reserve(length);
    if (length > LOOP_BYTES_MAX) {
      bytes.set(length === view.length ? view : view.subarray(from, to), at);
      at += length;
    } else for (let offset = from; offset < to; offset++) bytes[at++] = view[offset] as number;
  }

  function number(value: number): void {
    if (Number.isSafeInteger(value) && !Object.is(value, -0)) {
      byte(value < 0 ? TYPE_TAG.negativeVarint : TYPE_TAG.varint);
      return varint(Math.abs(value));
    }
    byte(TYPE_TAG.float);
    raw(new Uint8Array(Float64Array.of(value).buffer));
  }

  function text(original: string): void {
    const value = rename(original);
    const known = texts.get(value);
    if (known !== undefined) {
      byte(TYPE_TAG.textRef);
      return varint(known);
    }
    texts.set(value, texts.size);
    if (HEX_LENGTHS.includes(value.length) && hex(value)) return;
    const { length } = value;
    const begin = at;
    byte(TYPE_TAG.text);
    varint(length);
    reserve(length);
    for (let offset = 0; offset < length; offset++) {
      const unit = value.charCodeAt(offset);
      if (unit > 0xff) {
        at = begin;
        return wide(value);
      }
      bytes[at++] = unit;
    }
  }

  function wide(value: string): void {
    byte(TYPE_TAG.wideText);
    varint(value.length);
    reserve(2 * value.length);
    for (let offset = 0; offset < value.length; offset++) {
      const unit = value.charCodeAt(offset);
      bytes[at++] = unit & 0xff;
      bytes[at++] = unit >> 8;
    }
  }

  /**
   * Writes a hexadecimal string at half its size. Returns false, having written nothing, if the string is not
   * hexadecimal.
   */
  function hex(value: string): boolean {
    const begin = at;
    byte(TYPE_TAG.hex);
    byte(value.length / 2);
    reserve(value.length / 2);
    for (let offset = 0; offset < value.length; offset += 2) {
      const high = hexDigitValue(value.charCodeAt(offset));
      const low = hexDigitValue(value.charCodeAt(offset + 1));
      if ((high | low) < 0) {
        at = begin;
        return false;
      }
      bytes[at++] = (high << 4) | low;
    }
    return true;
  }

  function put(value: unknown): void {
    if (at > end) throw new ValueTooLargeError("a value is too large");
    switch (typeof value) {
      case "string":
        return text(value);
      case "number":
        return number(value);
      case "boolean":
        return byte(value ? TYPE_TAG.true : TYPE_TAG.false);
      case "undefined":
        return byte(TYPE_TAG.undefined);
      case "object":
        return value === null ? byte(TYPE_TAG.null) : object(value);
      default:
        throw new Error(`invariant broken: a ${typeof value} is no plain data`);
    }
  }

  function object(value: object): void {
    const known = objects.get(value);
    if (known !== undefined) {
      byte(TYPE_TAG.objectRef);
      return varint(known);
    }
    objects.set(value, objects.size);
    if (Array.isArray(value)) {
      byte(TYPE_TAG.list);
      varint(value.length);
      for (const each of value as readonly unknown[]) put(each);
    } else if (value instanceof Map) {
      byte(value instanceof ProblemMap ? TYPE_TAG.byAbout : TYPE_TAG.map);
      varint(value.size);
      for (const [key, each] of value as ReadonlyMap<unknown, unknown>) {
        put(key);
        put(each);
      }
    } else if (value instanceof Set) {
      byte(TYPE_TAG.set);
      varint(value.size);
      for (const each of value as ReadonlySet<unknown>) put(each);
    } else if (ArrayBuffer.isView(value)) view(value);
    else if (isIndex(value)) {
      options.index(value);
      byte(TYPE_TAG.index);
      text(value.image);
    } else record(value);
  }

  function view(value: ArrayBufferView): void {
    if (options.isContent(value)) {
      byte(TYPE_TAG.zeros);
      return varint(value.byteLength);
    }
    const kind = TYPED_ARRAYS.findIndex((each) => value instanceof each);
    if (kind < 0) throw new Error("invariant broken: an array of numbers of an unknown kind");
    byte(TYPE_TAG.numbers);
    byte(kind);
    raw(new Uint8Array(value.buffer, value.byteOffset, value.byteLength));
  }

  function record(value: object): void {
    const prototype: unknown = Object.getPrototypeOf(value);
    if (prototype !== Object.prototype && prototype !== null)
      throw new Error(`invariant broken: an object of the class ${value.constructor.name} is no plain data`);
    const names = Object.keys(value);
    const fields = value as Readonly<Record<string, unknown>>;
    const first = names[0] ?? "";
    const candidates = shapes.get(first) ?? [];
    const found = candidates.find((each) => haveSameNames(each.names, names));
    if (found === undefined) {
      if (candidates.length === 0) shapes.set(first, candidates);
      candidates.push({ names, number: shapeCount });
      shapeCount += 1;
      byte(TYPE_TAG.newShape);
      varint(names.length);
      for (const name of names) text(name);
    } else {
      byte(TYPE_TAG.shape);
      varint(found.number);
    }
    for (const name of names) put(fields[name]);
  }

  return {
    value(value, bytesMax) {
      end = at + bytesMax;
      texts.clear();
      objects.clear();
      shapes.clear();
      shapeCount = 0;
      for (const each of options.constants) objects.set(each, objects.size);
      try {
        put(value);
        if (at > end) throw new ValueTooLargeError("a value is too large");
      } finally {
        end = Number.POSITIVE_INFINITY;
      }
    },
    byte,
    varint,
    bytes: raw,
    size: () => at,
    truncate(size) {
      at = size;
    },
    take() {
      const output = bytes.slice(0, at);
      at = 0;
      if (bytes.length > RETAINED_BUFFER_BYTES_MAX) {
        bytes = new Uint8Array(INITIAL_BUFFER_BYTES);
        texts.clear();
        objects.clear();
      }
      return output;
    },
  };
}

function isIndex(value: object): value is PackedIndex {
  return "hashes" in value && "directoryStarts" in value && "image" in value;
}

function haveSameNames(a: readonly string[], b: readonly string[]): boolean {
  if (a.length !== b.length) return false;
  for (let at = 0; at < a.length; at++) if (a[at] !== b[at]) return false;
  return true;
}

/** Returns the value of a lowercase hexadecimal digit, or a negative number for any other character. */
function hexDigitValue(unit: number): number {
  if (unit >= 0x30 && unit <= 0x39) return unit - 0x30;
  return unit >= 0x61 && unit <= 0x66 ? unit - 0x57 : -1;
}
