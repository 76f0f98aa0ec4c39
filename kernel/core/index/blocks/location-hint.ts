/**
 * Location hints: the file path and offset with which a block request says where to find the block.
 *
 * The path must be valid UTF-8 on the wire, but file names need not be. Such a path is sent escaped as in the index.
 * Our servers understand that, and ciruela 0.6.12 responds that the file does not exist.
 */
import { escapeBytes, unescapeBytes } from "../format/escape.ts";
import type { PackedIndex } from "../packed.ts";
import { findFile, firstBlockOf, hashOfBlock } from "../accessors.ts";
import { type ByteString, byteStringOfText, textOfByteString, utf8Encode } from "../../base/text.ts";

export function printHintPath(path: ByteString): string {
  return textOfByteString(path) ?? escapeBytes(path);
}

/**
 * Returns the block at the hinted location if it has this hash. Tries `file` both literally and unescaped, as either
 * may exist.
 */
export function findHintedBlock(
  index: PackedIndex,
  file: string,
  offset: number,
  hash: string,
): number | null {
  if (offset % index.blockBytes !== 0) return null;
  for (const path of [byteStringOfText(file), unescapeBytes(utf8Encode(file))]) {
    const entry = path === null ? -1 : findFile(index, path);
    if (entry < 0) continue;
    const block = firstBlockOf(index, entry) + offset / index.blockBytes;
    if (block < firstBlockOf(index, entry + 1) && hashOfBlock(index, block) === hash) return block;
  }
  return null;
}
