/**
 * Encodes and decodes the length-prefixed strings and 32-bit integers that all SSH formats use.
 *
 * Source: RFC 4251 section 5.
 */
const EMPTY = Buffer.alloc(0);

export function createSshReader(bytes: Buffer) {
  let at = 0;
  let truncated = false;
  const take = (length: number): Buffer => {
    truncated ||= length > bytes.length - at;
    if (truncated) return EMPTY;
    at += length;
    return bytes.subarray(at - length, at);
  };
  const uint32 = (): number => {
    const word = take(4);
    return word.length === 4 ? word.readUInt32BE() : 0;
  };
  return {
    /** Reads a length-prefixed string. The result is a view of the input, not a copy. */
    string: () => take(uint32()),
    uint32,
    /** Reads exactly `length` bytes that have no length prefix. */
    bytes: take,
    rest: () => take(bytes.length - at),
    /** Returns true if a read went past the end of the input. That read and all later ones return an empty buffer or 0. */
    isTruncated: () => truncated,
  };
}

export function encodeSshString(content: string | Uint8Array): Buffer {
  const bytes = Buffer.from(content as string);
  return Buffer.concat([encodeSshUint32(bytes.length), bytes]);
}

export function encodeSshUint32(value: number): Buffer {
  const word = Buffer.alloc(4);
  word.writeUInt32BE(value);
  return word;
}
