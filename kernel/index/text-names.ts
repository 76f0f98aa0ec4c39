/**
 * Names that are no text. An index holds paths of any bytes, but a server of 0.6.12 asks for a block by a path in UTF-8:
 * it ends when it cannot write one, and again at each start, since it takes up the same image.
 */
import { type ByteString, textOfByteString } from "../text.ts";
import type { IndexBody } from "./builder.ts";
import { pathOf, sizeOf } from "./view.ts";

/** The path of the first file with content that is not UTF-8, or null. Links and empty files have no blocks. */
export function fileWithoutText(index: IndexBody): ByteString | null {
  if (isAscii(index.names) && isAscii(index.directories)) return null;
  for (let entry = 0; entry < index.entryCount; entry++) {
    if (sizeOf(index, entry) === 0) continue;
    const path = pathOf(index, entry);
    if (textOfByteString(path) === null) return path;
  }
  return null;
}

/** Four bytes a step: the main thread of a server looks at all names of each version. */
function isAscii({ buffer, byteOffset, length }: Uint8Array): boolean {
  const view = new DataView(buffer, byteOffset, length);
  let [at, bits] = [0, 0];
  for (; at + 4 <= length; at += 4) bits |= view.getInt32(at, true);
  for (; at < length; at++) bits |= view.getUint8(at);
  return (bits & 0x80808080) === 0;
}
