/**
 * Reads and evicts the segments of the disk cache, whichever process wrote them. A segment is a pair of files:
 *
 *   NAME.data   the blocks, concatenated
 *   NAME.list   one record per block, written after the block: hash (32 bytes), offset and length (4 bytes each, little-endian)
 *
 * Each block is verified against its hash on first read, so a corrupted file or a torn write is harmless.
 */
import {
  close,
  closeSync,
  fstatSync,
  openSync,
  read,
  readdirSync,
  readSync,
  rmSync,
  statSync,
  utimes,
} from "node:fs";
import { join } from "node:path";
import { equalBytes } from "../../../../kernel/core/base/text.ts";
import type { Blake2b } from "../../../crypto/primitives/blake2b.ts";
import { type CacheLocation, createCacheTable, HASH_BYTES } from "./block-location-table.ts";
import { LARGE_BLOCK_BYTES } from "../../../../kernel/core/index/packed.ts";

/** Receives a cached block, or null if the block is missing or corrupted on disk. */
export type CachedBlockCallback = (bytes: Uint8Array | null) => void;

export type CacheSegments = {
  /** Scans all segments for blocks that have been added since the last scan. */
  rescan(): void;
  has(hashes: Uint8Array, at: number): boolean;
  /** Reads a cached block. Reads of adjacent blocks are merged into one system call. */
  read(hashes: Uint8Array, at: number, callback: CachedBlockCallback): void;
  /** Deletes the least recently used segments until the cache can grow by `bytes` without exceeding `bytesMax`. */
  evict(bytes: number, bytesMax: number): void;
  close(): void;
};

type Segment = { readonly name: string; fd: number | null; loadedBytes: number; usedAt: number };
type PendingRead = {
  readonly hashes: Uint8Array;
  readonly at: number;
  readonly location: CacheLocation;
  readonly callback: CachedBlockCallback;
};

export const SEGMENT_RECORD_BYTES = HASH_BYTES + 8;
const SEGMENTS_MAX = 256; // The count needs its own limit, because even a short-lived mount starts a segment.
const READ_BYTES_MAX = 1024 * 1024;
const TOUCH_INTERVAL_MS = 60_000; // Minimum interval between updates of a segment's last-used time.

export function createCacheSegments(directory: string, blake2b: Blake2b): CacheSegments {
  const table = createCacheTable();
  const segments: (Segment | null)[] = [];
  const digest = new Uint8Array(HASH_BYTES);
  let pendingReads: PendingRead[] = [];

  const fileOf = (name: string, kind: "data" | "list"): string => join(directory, `${name}.${kind}`);

  function names(): readonly string[] {
    const files = readdirSync(directory).filter((file) => /^[0-9a-f]{16}\.list$/.test(file));
    return files.map((file) => file.slice(0, -".list".length));
  }

  function loadNewRecords(number: number, segment: Segment): void {
    if (sizeOf(segment.name, "list") <= segment.loadedBytes) return;
    const fd = openSync(fileOf(segment.name, "list"), "r");
    try {
      const records = new Uint8Array(Math.max(0, fstatSync(fd).size - segment.loadedBytes));
      const length = readSync(fd, records, 0, records.length, segment.loadedBytes);
      const view = new DataView(records.buffer);
      for (let at = 0; at + SEGMENT_RECORD_BYTES <= length; at += SEGMENT_RECORD_BYTES) {
        segment.loadedBytes += SEGMENT_RECORD_BYTES;
        const location = {
          segment: number,
          offset: view.getUint32(at + HASH_BYTES, true),
          length: view.getUint32(at + HASH_BYTES + 4, true),
        };
        const isValidBlock = location.length > 0 && location.length <= LARGE_BLOCK_BYTES;
        if (isValidBlock && table.find(records, at) === null) table.add(records, at, location);
      }
    } finally {
      closeSync(fd);
    }
  }

  function sizeOf(name: string, kind: "data" | "list"): number {
    return statSync(fileOf(name, kind), { throwIfNoEntry: false })?.size ?? 0;
  }

  function forget(number: number): void {
    const segment = segments[number];
    if (segment === undefined || segment === null) return;
    table.removeSegment(number);
    segments[number] = null;
    if (segment.fd !== null) close(segment.fd, () => {});
  }

  function flushPendingReads(): void {
    const all = pendingReads.toSorted(
      (a, b) => a.location.segment - b.location.segment || a.location.offset - b.location.offset,
    );
    pendingReads = [];
    let batch: PendingRead[] = [];
    let bytes = 0;
    for (const each of all) {
      const last = batch.at(-1)?.location;
      const follows =
        last?.segment === each.location.segment && last.offset + last.length === each.location.offset;
      if (!follows || bytes + each.location.length > READ_BYTES_MAX) {
        readBatch(batch, bytes);
        batch = [];
        bytes = 0;
      }
      batch.push(each);
      bytes += each.location.length;
    }
    readBatch(batch, bytes);
  }

  function readBatch(batch: readonly PendingRead[], bytes: number): void {
    const [first] = batch;
    if (first === undefined) return;
    const fd = openSegment(first.location.segment);
    if (fd === null) return completeBatch(batch, new Uint8Array());
    const buffer = Buffer.allocUnsafeSlow(bytes);
    read(fd, buffer, 0, bytes, first.location.offset, (error, length) =>
      completeBatch(batch, buffer.subarray(0, error === null ? length : 0)),
    );
  }

  function completeBatch(batch: readonly PendingRead[], bytes: Uint8Array): void {
    let from = 0;
    for (const { hashes, at, location, callback } of batch) {
      const block = bytes.subarray(from, from + location.length);
      from += location.length;
      const isValid = block.length === location.length && isValidBlock(hashes, at, block);
      if (!isValid) table.remove(hashes, at);
      callback(isValid ? block : null);
    }
  }

  function isValidBlock(hashes: Uint8Array, at: number, block: Uint8Array): boolean {
    if (table.isVerified(hashes, at)) return true;
    blake2b(block, digest, 0);
    if (!equalBytes(digest, hashes.subarray(at, at + HASH_BYTES))) return false;
    table.markVerified(hashes, at);
    return true;
  }

  function openSegment(number: number): number | null {
    const segment = segments[number] ?? null;
    if (segment === null) return null;
    try {
      segment.fd ??= openSync(fileOf(segment.name, "data"), "r");
    } catch {
      forget(number); // Another mount has deleted the segment.
      return null;
    }
    const now = performance.now();
    if (now - segment.usedAt >= TOUCH_INTERVAL_MS) {
      segment.usedAt = now;
      utimes(fileOf(segment.name, "list"), new Date(), new Date(), () => {});
    }
    return segment.fd;
  }

  return {
    rescan() {
      try {
        for (const name of names()) {
          const known = segments.findIndex((each) => each?.name === name);
          const segment = segments[known] ?? { name, fd: null, loadedBytes: 0, usedAt: -Infinity };
          if (known < 0) segments.push(segment);
          loadNewRecords(known < 0 ? segments.length - 1 : known, segment);
        }
      } catch {
        // Another mount is deleting segments, or the cache directory is gone. That is harmless, because the servers
        // still have every block.
      }
    },
    has: (hashes, at) => table.find(hashes, at) !== null,
    read(hashes, at, callback) {
      const location = table.find(hashes, at);
      if (location === null) return callback(null);
      if (pendingReads.length === 0) queueMicrotask(flushPendingReads);
      pendingReads.push({ hashes, at, location, callback });
    },
    evict(bytes, bytesMax) {
      const all = names().map((name) => {
        const usedMs = statSync(fileOf(name, "list"), { throwIfNoEntry: false })?.mtimeMs ?? 0;
        return { name, usedMs, bytes: sizeOf(name, "list") + sizeOf(name, "data") };
      });
      let totalBytes = all.reduce((sum, each) => sum + each.bytes, bytes);
      let count = all.length;
      for (const each of all.toSorted((a, b) => a.usedMs - b.usedMs)) {
        if (totalBytes <= bytesMax && count < SEGMENTS_MAX) return;
        rmSync(fileOf(each.name, "list"), { force: true });
        rmSync(fileOf(each.name, "data"), { force: true });
        forget(segments.findIndex((segment) => segment?.name === each.name));
        totalBytes -= each.bytes;
        count -= 1;
      }
    },
    close() {
      for (const number of segments.keys()) forget(number);
    },
  };
}
