/**
 * Keeps the most recently used entries of the index cache in memory, so that a `Cluster` does not read and checksum a
 * cache file for every call.
 *
 * An entry is never compared with its file. If another process has stored a newer index, the delta is only larger.
 */
import type { ParsedIndexText } from "../../../kernel/core/index/format/incremental-parse.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";

const RECENT_BYTES_MAX = 64 * 1024 * 1024;

/** `sums` is the result of `sum_index`, once a reader has requested it. */
export type CachedIndex = ParsedIndexText & { sums?: DiskResult };

export class RecentIndexes {
  /** The least recently used entry is first. */
  readonly #entries = new Map<string, CachedIndex>();
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(bytesMax = RECENT_BYTES_MAX) {
    this.#bytesMax = bytesMax;
  }

  get(key: string): CachedIndex | null {
    const entry = this.#entries.get(key);
    if (entry === undefined) return null;
    this.#entries.delete(key);
    this.#entries.set(key, entry);
    return entry;
  }

  set(key: string, entry: CachedIndex): void {
    this.delete(key);
    const bytes = retainedBytesOf(entry);
    if (bytes > this.#bytesMax) return;
    this.#entries.set(key, entry);
    this.#bytes += bytes;
    for (const oldest of this.#entries.keys()) if (this.#bytes > this.#bytesMax) this.delete(oldest);
  }

  delete(key: string): void {
    const entry = this.#entries.get(key);
    if (entry !== undefined) this.#bytes -= retainedBytesOf(entry);
    this.#entries.delete(key);
  }

  clear(): void {
    this.#entries.clear();
    this.#bytes = 0;
  }
}

/** Counts whole buffers, because a view keeps its buffer alive, and the arrays of a cache file share one. */
function retainedBytesOf({ text, index }: CachedIndex): number {
  const views = [text, ...Object.values(index)].filter((each) => ArrayBuffer.isView(each));
  return [...new Set(views.map(({ buffer }) => buffer))].reduce((sum, { byteLength }) => sum + byteLength, 0);
}
