/**
 * Rewrites indefinite-length CBOR strings with a definite length. Ciruela 0.6.12 accepts them but cbor-x does not, and
 * neither implementation sends them.
 *
 * Only call this on input that the validator (`validator.ts`) has accepted and found to contain such strings.
 */
import { assert } from "../../base/assert.ts";

export function makeStringsDefinite(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  // The output can be 2.5 times as large as the input, because an empty indefinite-length string (2 bytes) becomes a
  // 5-byte header.
  const out = new Uint8Array(Math.ceil(bytes.length * 2.5));
  let end = 0;
  const copy = (from: number, to: number): void => {
    out.set(bytes.subarray(from, to), end);
    end += to - from;
  };
  // A flat loop over the tokens is enough, with no tracking of nesting, because the headers and break codes of arrays
  // and maps are copied unchanged.
  for (let at = 0; at < bytes.length;) {
    const head = bytes[at] ?? 0;
    if (head !== 0x5f && head !== 0x7f) {
      const next = endOfToken(bytes, at);
      copy(at, next);
      at = next;
      continue;
    }
    const start = end;
    end += 5;
    for (at += 1; bytes[at] !== 0xff; at = endOfToken(bytes, at))
      copy(contentOf(bytes, at), endOfToken(bytes, at));
    at += 1;
    out[start] = (head & 0xe0) | 26;
    new DataView(out.buffer).setUint32(start + 1, end - start - 5);
  }
  return out.slice(0, end);
}

/** Returns the offset just after the header of the token at `at`. */
function contentOf(bytes: Uint8Array, at: number): number {
  const info = (bytes[at] ?? 0) & 31;
  return at + 1 + (info < 24 || info === 31 ? 0 : 1 << (info - 24));
}

/** Returns the offset just after a token: after its header, or after its content for a definite-length string. */
function endOfToken(bytes: Uint8Array, at: number): number {
  const major = (bytes[at] ?? 0) >> 5;
  const content = contentOf(bytes, at);
  if (major !== 2 && major !== 3) return content;
  let length = content - at === 1 ? (bytes[at] ?? 0) & 31 : 0;
  for (let byte = at + 1; byte < content; byte++) length = length * 256 + (bytes[byte] ?? 0);
  assert(content + length <= bytes.length, "the validator has checked that every length fits the input");
  return content + length;
}
