/** Decodes the binary format that `writer.ts` produces. Throws `Damaged` if the data is corrupt or truncated. */
import { ByAbout } from "../about.ts";
import type { PackedIndex } from "../index/packed.ts";
import { toHex } from "../text.ts";
import { KIND, NUMBERS } from "./kinds.ts";

export class Damaged extends Error {
  override readonly name = "Damaged";
}

export type ReaderOptions = {
  readonly constants: readonly object[];
  /** Returns the previously decoded index of an image, or null if the recording has none. */
  readonly index: (image: string) => PackedIndex | null;
};

export type Reader = {
  value(): unknown;
  byte(): number;
  varint(): number;
  bytes(): Uint8Array<ArrayBuffer>;
  /** Reads the length of an omitted payload. */
  zeros(): number;
  isAtEnd(): boolean;
};

const ZEROS_MAX = 2 ** 30; // larger than any frame or block
const TEXT_PART = 4_096; // characters converted to a string per call

export function createReader(bytes: Uint8Array, options: ReaderOptions): Reader {
  let at = 0;
  let texts: string[] = [];
  let objects: object[] = [];
  let shapes: (readonly string[])[] = [];

  function byte(): number {
    const value = bytes[at++];
    if (value === undefined) throw new Damaged("the data ends in the middle of a value");
    return value;
  }

  function whole(): number {
    let value = 0;
    for (let unit = 1; ; unit *= 128) {
      const part = byte();
      value += (part & 0x7f) * unit;
      if (!Number.isSafeInteger(value)) throw new Damaged("a number is too large");
      if (part < 0x80) return value;
    }
  }

  /**
   * Reads an element count, and checks that the remaining data can hold that many elements of at least `size` bytes.
   */
  function count(size: number): number {
    const value = whole();
    if (value * size > bytes.length - at) throw new Damaged("the data ends in the middle of a value");
    return value;
  }

  /** Reads a byte string into a new buffer, so that other typed arrays can be created on top of it. */
  function raw(): Uint8Array<ArrayBuffer> {
    const own = new Uint8Array(count(1));
    own.set(bytes.subarray(at, at + own.length));
    at += own.length;
    return own;
  }

  function zeros(): number {
    const length = whole();
    if (length > ZEROS_MAX) throw new Damaged("the omitted bytes exceed the maximum message size");
    return length;
  }
  function text(kind: number): string {
    if (kind === KIND.textRef) return known(texts, whole());
    if (kind !== KIND.text && kind !== KIND.wideText && kind !== KIND.hex)
      throw new Damaged("a name is not a string");
    const value = kind === KIND.hex ? hex() : units(kind === KIND.text ? 1 : 2);
    texts.push(value);
    return value;
  }

  function hex(): string {
    const length = byte();
    if (length > bytes.length - at) throw new Damaged("the data ends in the middle of a value");
    at += length;
    return toHex(bytes.subarray(at - length, at));
  }

  function units(size: 1 | 2): string {
    const length = count(size);
    let value = "";
    for (let done = 0; done < length; done += TEXT_PART) {
      const part = Array.from({ length: Math.min(TEXT_PART, length - done) }, () =>
        size === 1 ? byte() : byte() + 256 * byte(),
      );
      value += String.fromCharCode(...part);
    }
    return value;
  }

  /** Assigns an object its reference number before its fields are read, because they may refer back to it. */
  function begun<T extends object>(value: T): T {
    objects.push(value);
    return value;
  }

  function read(): unknown {
    const kind = byte();
    switch (kind) {
      case KIND.undefined:
        return undefined;
      case KIND.null:
        return null;
      case KIND.false:
        return false;
      case KIND.true:
        return true;
      case KIND.varint:
        return whole();
      case KIND.negativeVarint:
        return -whole();
      case KIND.float:
        return floatOf(raw());
      case KIND.objectRef:
        return known(objects, whole());
      case KIND.list: {
        const length = count(1);
        const list: unknown[] = begun([]);
        for (let done = 0; done < length; done++) list.push(read());
        return list;
      }
      case KIND.map:
      case KIND.byAbout: {
        const size = count(2);
        const map = begun(kind === KIND.map ? new Map<unknown, unknown>() : new ByAbout<unknown>());
        for (let done = 0; done < size; done++) map.set(read(), read());
        return map;
      }
      case KIND.set: {
        const size = count(1);
        const set = begun(new Set<unknown>());
        for (let done = 0; done < size; done++) set.add(read());
        return set;
      }
      case KIND.numbers: {
        const type = NUMBERS[byte()];
        const content = raw();
        if (type === undefined || content.length % type.BYTES_PER_ELEMENT !== 0)
          throw new Damaged("unknown kind of numeric array");
        return begun(new type(content.buffer));
      }
      case KIND.zeros:
        return begun(new Uint8Array(zeros()));
      case KIND.index: {
        const image = text(byte());
        const index = options.index(image);
        if (index === null) throw new Damaged(`the index ${image} is missing`);
        return begun(index);
      }
      case KIND.newShape: {
        const names = Array.from({ length: count(1) }, () => text(byte()));
        shapes.push(names);
        return record(names);
      }
      case KIND.shape:
        return record(known(shapes, whole()));
      default:
        return text(kind);
    }
  }

  function record(names: readonly string[]): object {
    const value: Record<string, unknown> = begun({});
    for (const name of names) {
      if (name === "__proto__") throw new Damaged("a field has an invalid name");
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
    varint: whole,
    bytes: raw,
    zeros,
    isAtEnd: () => at >= bytes.length,
  };
}

function known<T>(all: readonly T[], number: number): T {
  const value = all[number];
  if (value === undefined) throw new Damaged("a value refers to a missing value");
  return value;
}

function floatOf(bytes: Uint8Array<ArrayBuffer>): number {
  if (bytes.length !== 8) throw new Damaged("a number is not 8 bytes long");
  return new Float64Array(bytes.buffer)[0] ?? 0;
}
