/**
 * The last blocks of a download, in memory: other servers lack them most, and a commit is about to keep reads from the image. Earlier
 * blocks are not copied, since most of them would be gone before another server asks.
 */
import { setNewest } from "../bounded.ts";
import type { PackedIndex } from "../index/packed.ts";
import { hashOfBlock } from "../index/view.ts";
import type { DiskRequest } from "../storage/request.ts";
import { toHex } from "../text.ts";
import { CREDIT_UNIT_BYTES } from "../wire/limits.ts";
import { lackingIn } from "./giving-way.ts";
import type { Download } from "./state.ts";

/** Bytes by block hash, the oldest first. They count only once the disk has compared them with that hash. */
export type Recent = Map<string, Uint8Array>;

/** For all downloads together. */
const RECENT_BYTES_MAX = 8 * 1024 * 1024;
const RECENT_MAX = RECENT_BYTES_MAX / CREDIT_UNIT_BYTES;

const HASH_BYTES = 32;

/** Copies the blocks of a request: the disk takes the memory of what it writes away. */
export function keepWritten(recent: Recent, download: Download, request: DiskRequest): void {
  if (download.neighbours.all.size === 0 || lackingIn(download) > RECENT_BYTES_MAX) return;
  if (request.kind === "write_block") keep(recent, request.hash, request.bytes.slice());
  if (request.kind !== "write_blocks") return;
  const { hashes, bytes, lengths } = request;
  let end = 0;
  for (const [at, length] of lengths.entries()) {
    const hash = hashes.subarray(at * HASH_BYTES, (at + 1) * HASH_BYTES);
    // Small blocks would fill the places of large ones.
    if (length >= CREDIT_UNIT_BYTES / 2) keep(recent, toHex(hash), bytes.slice(end, end + length));
    end += length;
  }
}

function keep(recent: Recent, hash: string, bytes: Uint8Array): void {
  setNewest(recent, hash, bytes, RECENT_MAX);
}

/** The bytes of all these blocks, one after the other; null if one of them is not in memory. */
export function recentBytes(
  recent: Recent,
  index: PackedIndex,
  blocks: readonly number[],
): Uint8Array | null {
  const found: Uint8Array[] = [];
  for (const block of blocks) {
    const bytes = recent.get(hashOfBlock(index, block));
    if (bytes === undefined) return null;
    found.push(bytes);
  }
  if (found.length <= 1) return found[0] ?? null;
  const all = new Uint8Array(found.reduce((sum, { length }) => sum + length, 0));
  let end = 0;
  for (const each of found) {
    all.set(each, end);
    end += each.length;
  }
  return all;
}
