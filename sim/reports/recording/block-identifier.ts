/**
 * Identifies the upload, file and block to which transferred bytes belong. It matches them against the contents that
 * the script uploads, rather than relying on message metadata.
 */
import { contentOf } from "../../world/disk/content/generated-trees.ts";
import type { Script } from "../../scenarios/script/script.ts";
import { getOrCreate } from "../../invariants/tables.ts";

export type BlockName = { readonly image: string; readonly block: string };
type Piece = { readonly name: BlockName | null; readonly length: number };

export type BlockIdentifier = {
  /**
   * Splits consecutive blocks and identifies each one. From the first unrecognised byte, the remainder is one piece
   * with a null name.
   */
  of(bytes: Uint8Array): readonly Piece[];
};

const BLOCK_BYTES = 32_768;
const FNV_OFFSET = 0x811c9dc5;
const FNV_PRIME = 0x01000193;

export function createBlockIdentifier({ lines }: Pick<Script, "lines">): BlockIdentifier {
  const names = new Map<string, { readonly images: Set<string>; readonly block: string }>();
  const isKnownLength = new Uint8Array(BLOCK_BYTES + 1);
  for (const { verb } of lines) {
    if (verb.kind !== "upload") continue;
    for (const [path, entry] of contentOf(verb.content, verb.files, verb.bytes)) {
      if (entry.kind !== "file") continue;
      for (let at = 0; at < entry.bytes.length; at += BLOCK_BYTES) {
        const key = fingerprint(entry.bytes.subarray(at, at + BLOCK_BYTES));
        const block = `${path} ${at / BLOCK_BYTES}`;
        getOrCreate(names, key, () => ({ images: new Set<string>(), block })).images.add(
          `${verb.path} #${verb.content}`,
        );
        isKnownLength[Math.min(BLOCK_BYTES, entry.bytes.length - at)] = 1;
      }
    }
  }
  return {
    of(bytes) {
      const blocks: Piece[] = [];
      for (let at = 0; at < bytes.length;) {
        const known = longestPrefixBlock(bytes.subarray(at, at + BLOCK_BYTES));
        const block = known ?? { name: null, length: bytes.length - at };
        blocks.push(block);
        at += block.length;
      }
      return blocks;
    },
  };

  /** Returns the longest known block that is a prefix of `bytes`, or null. */
  function longestPrefixBlock(bytes: Uint8Array): Piece | null {
    let hash = FNV_OFFSET;
    let longest: Piece | null = null;
    for (let at = 0; at < bytes.length; at++) {
      hash = fnvStep(hash, bytes[at] as number);
      const found = isKnownLength[at + 1] === 1 ? names.get(fingerprintKey(at + 1, hash)) : undefined;
      if (found === undefined) continue;
      longest = { name: { image: [...found.images].join(", "), block: found.block }, length: at + 1 };
    }
    return longest;
  }
}

/**
 * Returns the length and the FNV-1a hash of a block, which is enough to distinguish the few hundred blocks of one
 * script.
 */
function fingerprint(bytes: Uint8Array): string {
  let hash = FNV_OFFSET;
  for (let at = 0; at < bytes.length; at++) hash = fnvStep(hash, bytes[at] as number);
  return fingerprintKey(bytes.length, hash);
}

function fnvStep(hash: number, byte: number): number {
  return Math.imul(hash ^ byte, FNV_PRIME);
}

function fingerprintKey(length: number, hash: number): string {
  return `${length} ${hash >>> 0}`;
}
