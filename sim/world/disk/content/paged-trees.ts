/**
 * Generates trees whose files differ from each other by pages that changed in place, as databases and search indexes do.
 * Most blocks therefore stay the same. A file may also grow, shrink, repeat a block or become executable.
 */
import { chance, keyedPrng, nextUint32, type Prng, randomBelow } from "../../../../kernel/core/base/prng.ts";
import type { Content, ContentEntry } from "./content-types.ts";

/** The range of content numbers of these trees. */
export const PAGED_CONTENTS = { from: 340, count: 60 } as const;

const PAGE_BYTES = 4_096;
const BLOCK_BYTES = 32_768;

export function pagedTreeOf(number: number, files: number, bytesMax: number): Content {
  const all = new Map<string, ContentEntry>();
  for (let file = 0; file < files; file++) {
    const edits = keyedPrng("pages", String(number), String(file));
    const size = bytesMax - (chance(edits, 1, 2) ? 0 : randomBelow(edits, Math.ceil(bytesMax / 4)));
    const bytes = fill(keyedPrng("paged", String(file)), size);
    for (let count = randomBelow(edits, 3); count > 0; count--) {
      const page = bytes.subarray(randomBelow(edits, Math.ceil(size / PAGE_BYTES)) * PAGE_BYTES);
      page.set(fill(edits, Math.min(PAGE_BYTES, page.length)));
    }
    if (chance(edits, 1, 4)) bytes.copyWithin(2 * BLOCK_BYTES, 0, BLOCK_BYTES);
    all.set(`pages${file}`, { kind: "file", bytes, executable: chance(edits, 1, 8) });
  }
  return all.set("serial", { kind: "file", bytes: Uint8Array.of(number & 0xff), executable: false });
}

function fill(stream: Prng, size: number): Uint8Array {
  const words = Uint32Array.from({ length: Math.ceil(size / 4) }, () => nextUint32(stream));
  return new Uint8Array(words.buffer, 0, size);
}
