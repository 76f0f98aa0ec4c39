/** Compares a tree on a simulated disk with the content that a client uploaded. */
import { equalBytesFast } from "../../world/determinism/byte-interning.ts";
import type { Content } from "../../world/disk/content/generated-trees.ts";
import { type FileBytes, FILE_CHUNK_BYTES } from "../../world/disk/state/file-bytes.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";

/** Describes the first difference between a tree on disk and an image, or returns null if they match. */
export function describeTreeDifference(
  { kind, entries }: Subtree,
  content: Content,
  damage: (name: string, inode: number) => boolean,
): string | null {
  if (kind !== "directory") return "not a directory";
  for (const [name, wanted] of content) {
    const found = entries.get(name);
    if (found === undefined) return `${JSON.stringify(name)} is missing`;
    if (found.kind !== wanted.kind) return `${JSON.stringify(name)} is a ${found.kind}`;
    if (found.kind === "file" && wanted.kind === "file") {
      if (!hasBytes(found.content, wanted.bytes) && !damage(name, found.inode))
        return `${JSON.stringify(name)} has the wrong content`;
      if (((found.mode & 0o111) !== 0) !== wanted.executable)
        return `${JSON.stringify(name)} has mode ${found.mode.toString(8)}`;
    }
    if (found.kind === "link" && wanted.kind === "link" && found.target !== wanted.target)
      return `${JSON.stringify(name)} has the wrong link target`;
  }
  for (const name of entries.keys()) {
    if (!content.has(name)) return `${JSON.stringify(name)} is not part of the image`;
  }
  return null;
}

/**
 * Caches successful comparisons. File pieces are immutable and shared between disks, so each needs to be compared only
 * once.
 */
const VERIFIED_PIECES = new WeakMap<Uint8Array, { readonly wanted: Uint8Array; readonly from: number }>();

function hasBytes({ size, chunks }: FileBytes, wanted: Uint8Array): boolean {
  if (size !== wanted.length) return false;
  return chunks.every((piece, at) => {
    const from = at * FILE_CHUNK_BYTES;
    const known = VERIFIED_PIECES.get(piece);
    if (known?.wanted === wanted && known.from === from) return true;
    if (!equalBytesFast(piece, wanted.subarray(from, from + piece.length))) return false;
    VERIFIED_PIECES.set(piece, { wanted, from });
    return true;
  });
}
