/** Decodes the binary format that `encoder.ts` produces. Throws `CorruptRecordingError` if the data is corrupt or truncated. */
import { ProblemMap } from "../../boundary/status/problem-catalog.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { toHex } from "../../core/base/text.ts";
import { TYPE_TAG, TYPED_ARRAYS } from "./type-tags.ts";

export class CorruptRecordingError extends Error {
  override readonly name = "Damaged";
}

export type RecordingDecoderOptions = {
  readonly constants: readonly object[];
  /** Returns the previously decoded index of an image, or null if the recording has none. */
  readonly index: (image: string) => PackedIndex | null;
};

export type RecordingDecoder = {
  value(): unknown;
  byte(): number;
  varint(): number;
  bytes(): Uint8Array<ArrayBuffer>;
  /** Reads the length in bytes of a payload (file contents or index text) that the recording omits. */
  zeros(): number;
  isAtEnd(): boolean;
};

const OMITTED_BYTES_MAX = 2 ** 30; // larger than any frame or block
const TEXT_CHUNK_CHARS = 4_096; // characters converted to a string per call

export function createRecordingDecoder(
  bytes: Uint8Array,
  options: RecordingDecoderOptions,
): RecordingDecoder {
  let at = 0;
  let texts: string[] = [];
  let objects: object[] = [];
  let shapes: (readonly string[])[] = [];

  function byte(): number {
    const value = bytes[at++];
    if (value === undefined) throw new CorruptRecordingError("the data ends in the middle of a value");
    return value;
  }

  function varint(): number {
    let value = 0;
    for (let unit = 1; ; unit *= 128) {
      const part = byte();
      value += (part & 0x7f) * unit;
      if (!Number.isSafeInteger(value)) throw new CorruptRecordingError("a number is too large");
      if (part < 0x80) return value;
    }
  }

  /**
   * Reads an element count, and checks that the remaining data can hold that many elements of at least `size` bytes.
   */
  function count(size: number): number {
    const value = varint();
    if (value * size > bytes.length - at)
      throw new CorruptRecordingError("the data ends in the middle of a value");
    return value;
  }

  /** Reads a byte string into a new buffer, so that other typed arrays can be created on top of it. */
  function raw(): Uint8Array<ArrayBuffer> {
    const copy = new Uint8Array(count(1));
    copy.set(bytes.subarray(at, at + copy.length));
    at += copy.length;
    return copy;
  }

  function zeros(): number {
    const length = varint();
    if (length > OMITTED_BYTES_MAX)
      throw new CorruptRecordingError("the omitted bytes exceed the maximum message size");
    return length;
  }
  function text(kind: number): string {
    if (kind === TYPE_TAG.textRef) return resolveReference(texts, varint());
    if (kind !== TYPE_TAG.text && kind !== TYPE_TAG.wideText && kind !== TYPE_TAG.hex)
      throw new CorruptRecordingError("a name is not a string");
    const value = kind === TYPE_TAG.hex ? hex() : units(kind === TYPE_TAG.text ? 1 : 2);
    texts.push(value);
    return value;
  }

  function hex(): string {
    const length = byte();
    if (length > bytes.length - at) throw new CorruptRecordingError("the data ends in the middle of a value");
    at += length;
    return toHex(bytes.subarray(at - length, at));
  }

  function units(size: 1 | 2): string {
    const length = count(size);
    let value = "";
    for (let done = 0; done < length; done += TEXT_CHUNK_CHARS) {
      const part = Array.from({ length: Math.min(TEXT_CHUNK_CHARS, length - done) }, () =>
        size === 1 ? byte() : byte() + 256 * byte(),
      );
      value += String.fromCharCode(...part);
    }
    return value;
  }

  /** Assigns an object its reference number before its fields are read, because they may refer back to it. */
  function register<T extends object>(value: T): T {
    objects.push(value);
    return value;
  }

  function read(): unknown {
    const kind = byte();
    switch (kind) {
      case TYPE_TAG.undefined:
        return undefined;
      case TYPE_TAG.null:
        return null;
      case TYPE_TAG.false:
        return false;
      case TYPE_TAG.true:
        return true;
      case TYPE_TAG.varint:
        return varint();
      case TYPE_TAG.negativeVarint:
        return -varint();
      case TYPE_TAG.float:
        return floatOf(raw());
      case TYPE_TAG.objectRef:
        return resolveReference(objects, varint());
      case TYPE_TAG.list: {
        const length = count(1);
        const list: unknown[] = register([]);
        for (let done = 0; done < length; done++) list.push(read());
        return list;
      }
      case TYPE_TAG.map:
      case TYPE_TAG.byAbout: {
        const size = count(2);
        const map = register(kind === TYPE_TAG.map ? new Map<unknown, unknown>() : new ProblemMap<unknown>());
        for (let done = 0; done < size; done++) map.set(read(), read());
        return map;
      }
      case TYPE_TAG.set: {
        const size = count(1);
        const set = register(new Set<unknown>());
        for (let done = 0; done < size; done++) set.add(read());
        return set;
      }
      case TYPE_TAG.numbers: {
        const type = TYPED_ARRAYS[byte()];
        const content = raw();
        if (type === undefined || content.length % type.BYTES_PER_ELEMENT !== 0)
          throw new CorruptRecordingError("unknown kind of numeric array");
        return register(new type(content.buffer));
      }
      case TYPE_TAG.zeros:
        return register(new Uint8Array(zeros()));
      case TYPE_TAG.index: {
        const image = text(byte());
        const index = options.index(image);
        if (index === null) throw new CorruptRecordingError(`the index ${image} is missing`);
        return register(index);
      }
      case TYPE_TAG.newShape: {
        const names = Array.from({ length: count(1) }, () => text(byte()));
        shapes.push(names);
        return record(names);
      }
      case TYPE_TAG.shape:
        return record(resolveReference(shapes, varint()));
      default:
        return text(kind);
    }
  }

  function record(names: readonly string[]): object {
    const value: Record<string, unknown> = register({});
    for (const name of names) {
      if (name === "__proto__") throw new CorruptRecordingError("a field has an invalid name");
      value[name] = read();
    }
    return value;
  }

  return {
    value() {
      texts = [];
      shapes = [];
      objects = [...options.constants];
      return read();
    },
    byte,
    varint,
    bytes: raw,
    zeros,
    isAtEnd: () => at >= bytes.length,
  };
}

function resolveReference<T>(all: readonly T[], number: number): T {
  const value = all[number];
  if (value === undefined) throw new CorruptRecordingError("a value refers to a missing value");
  return value;
}

function floatOf(bytes: Uint8Array<ArrayBuffer>): number {
  if (bytes.length !== 8) throw new CorruptRecordingError("a number is not 8 bytes long");
  return new Float64Array(bytes.buffer)[0] ?? 0;
}
