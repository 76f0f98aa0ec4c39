/**
 * Detects file names that are not valid UTF-8.
 *
 * An index allows any bytes in a path, but ciruela 0.6.12 requests blocks by a UTF-8 path. It crashes if it cannot
 * encode one, and crashes again on every restart because it resumes the same image.
 */
import { type ByteString, textOfByteString } from "../../base/text.ts";
import type { IndexBody } from "../builder.ts";
import { pathOf, sizeOf } from "../accessors.ts";

/**
 * Returns the first non-empty file whose path is not UTF-8, or null. Links and empty files have no blocks and are safe.
 */
export function findNonUtf8File(index: IndexBody): ByteString | null {
  if (isAscii(index.names) && isAscii(index.directories)) return null;
  for (let entry = 0; entry < index.entryCount; entry++) {
    if (sizeOf(index, entry) === 0) continue;
    const path = pathOf(index, entry);
    if (textOfByteString(path) === null) return path;
  }
  return null;
}

/**
 * Returns true if all bytes are ASCII. It checks four bytes at a time for speed, because the server's main thread scans
 * every name of every version.
 */
function isAscii({ buffer, byteOffset, length }: Uint8Array): boolean {
  const view = new DataView(buffer, byteOffset, length);
  let [at, bits] = [0, 0];
  for (; at + 4 <= length; at += 4) bits |= view.getInt32(at, true);
  for (; at < length; at++) bits |= view.getUint8(at);
  return (bits & 0x80808080) === 0;
}
