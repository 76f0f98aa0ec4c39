/**
 * Splits uploaded content into blocks in index order, so that checkers can verify responses to requests by block
 * number.
 */
import type { Content } from "../../../world/disk/content/generated-trees.ts";
import { equalBytesFast } from "../../../world/determinism/byte-interning.ts";
import { type DecodedCbor, cborFieldOf, hexFieldOf } from "../../frame-decoder.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import { getOrCreate } from "../../tables.ts";

export const BLOCK_BYTES = 32_768;
const NO_BYTES = new Uint8Array(0);
const blockCache = new WeakMap<Content, readonly Uint8Array[]>();

/** Returns the blocks in index order: a directory's files sorted by name, then each subdirectory recursively. */
export function expectedBlocksOf(content: Content): readonly Uint8Array[] {
  return getOrCreate(blockCache, content, () => blocksReadFromTree(content, content));
}

/** Returns the image that a request for blocks or deltas names. Its `content` is null if no client uploaded it. */
export function requestedImageOf(
  ledger: UploadLedger,
  body: DecodedCbor,
): { readonly path: string; readonly image: string; readonly content: Content | null } | null {
  const [path, image] = [cborFieldOf(body, "path"), hexFieldOf(body, "image")];
  return typeof path === "string" && image !== null
    ? { path, image, content: ledger.contentOf(path, image) }
    : null;
}

/** Returns the bytes that a server would read as the blocks of `content` if the tree on disk were `present` instead. */
export function blocksReadFromTree(present: Content, content: Content): readonly Uint8Array[] {
  const files = [...content].flatMap(([path, entry]) => {
    if (entry.kind !== "file") return [];
    // Prefix each path component so that files sort before their sibling directories.
    const parts = path.split("/").map((name, at, all) => `${at < all.length - 1 ? 1 : 0}${name}`);
    const found = present.get(path);
    return [{ parts, size: entry.bytes.length, bytes: found?.kind === "file" ? found.bytes : NO_BYTES }];
  });
  return files
    .toSorted((a, b) => compareParts(a.parts, b.parts))
    .flatMap(({ bytes, size }) =>
      Array.from({ length: Math.ceil(size / BLOCK_BYTES) }, (_, at) =>
        bytes.subarray(at * BLOCK_BYTES, Math.min(size, (at + 1) * BLOCK_BYTES)),
      ),
    );
}

function compareParts(a: readonly string[], b: readonly string[]): number {
  const at = a.findIndex((part, index) => part !== b[index]);
  return (a[at] ?? "") < (b[at] ?? "") ? -1 : 1;
}

/**
 * Returns true if `data` is the concatenation of the requested blocks whose bit is set in `includedBitmap` (least significant
 * bit first).
 */
export function matchesBlocks(
  blocks: readonly Uint8Array[],
  numbers: readonly number[],
  includedBitmap: Uint8Array,
  data: Uint8Array,
): boolean {
  let end = 0;
  for (const [at, number] of numbers.entries()) {
    if (((includedBitmap[at >> 3] ?? 0) & (1 << (at & 7))) === 0) continue;
    const block = blocks[number];
    if (block === undefined || !equalBytesFast(block, data.subarray(end, end + block.length))) return false;
    end += block.length;
  }
  return end === data.length;
}
