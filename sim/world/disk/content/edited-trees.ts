/**
 * Generates trees whose files differ from each other by edits smaller than a block, as successive releases do.
 *
 * Every tree derives from the same base files. Its content number determines the edits, which files have a new name
 * (like bundles with a hash in their name), and which are entirely new. Half of the files are compressible.
 */
import { keyedPrng, nextUint32, type Prng, randomBelow } from "../../../../kernel/core/base/prng.ts";
import type { Content, ContentEntry } from "./content-types.ts";
import { concatChunks } from "../../../../kernel/core/base/text.ts";

/** The range of content numbers of these trees. */
export const EDITED_CONTENTS = { from: 540, count: 60 } as const;

const EDIT_BYTES_MAX = 200;
/** A file has about one edit per this many bytes, so that no block stays the same. */
const BYTES_PER_EDIT = 25_000;

export function editedTreeOf(number: number, files: number, bytesMax: number): Content {
  const all = new Map<string, ContentEntry>();
  for (let file = 0; file < files; file++) {
    const isNew = file % 8 === 7;
    const base = keyedPrng("edited", String(file), isNew ? String(number) : "");
    const size = Math.ceil(bytesMax / (file % 4 === 3 ? 16 : 1) / (1 + randomBelow(base, 2)));
    const edits = keyedPrng("edits", String(number), String(file));
    const bytes = withEdits(fill(base, size, file % 2 === 0), edits);
    all.set(file % 3 === 1 ? `file${file}-${number}` : `file${file}`, {
      kind: "file",
      bytes,
      executable: false,
    });
  }
  return all;
}

function fill(stream: Prng, size: number, isText: boolean): Uint8Array {
  const words = Uint32Array.from({ length: Math.ceil(size / 4) }, () =>
    isText ? (nextUint32(stream) & 0x07070707) | 0x60606060 : nextUint32(stream),
  );
  return new Uint8Array(words.buffer, 0, size);
}

/** Replaces short ranges with new bytes of a different length, which covers insertions and deletions. */
function withEdits(base: Uint8Array, stream: Prng): Uint8Array {
  const count = Math.ceil(base.length / BYTES_PER_EDIT);
  const pieces: Uint8Array[] = [];
  for (let edit = 0; edit < count; edit++) {
    const part = base.subarray(edit * BYTES_PER_EDIT, (edit + 1) * BYTES_PER_EDIT);
    const at = randomBelow(stream, part.length);
    const inserted = fill(stream, randomBelow(stream, EDIT_BYTES_MAX), false);
    pieces.push(part.subarray(0, at), inserted, part.subarray(at + randomBelow(stream, EDIT_BYTES_MAX)));
  }
  return concatChunks(pieces);
}
