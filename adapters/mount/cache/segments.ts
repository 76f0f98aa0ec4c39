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
import { equalBytes } from "../../../kernel/text.ts";
import type { Blake2b } from "../../blake2b.ts";
import { type CachePlace, createCacheTable, HASH_BYTES } from "./table.ts";

/** Receives a cached block, or null if the block is missing or corrupted on disk. */
export type Given = (bytes: Uint8Array | null) => void;

export type Segments = {
  /** Loads the records that have been added to any segment since the last scan. */
  rescan(): void;
  has(hashes: Uint8Array, at: number): boolean;
  /** Reads a cached block. Reads of adjacent blocks are merged into one system call. */
  read(hashes: Uint8Array, at: number, given: Given): void;
  /** Deletes the least recently used segments until `bytes` more fit within `bytesMax`. */
  evict(bytes: number, bytesMax: number): void;
  close(): void;
};

type Segment = { readonly name: string; fd: number | null; loadedBytes: number; usedAt: number };
type Asked = {
  readonly hashes: Uint8Array;
  readonly at: number;
  readonly location: CachePlace;
  readonly callback: Given;
};

export const RECORD_BYTES = HASH_BYTES + 8;
const BLOCK_BYTES_MAX = 65_536;
const SEGMENTS_MAX = 256; // The count needs its own limit, because even a short-lived mount starts a segment.
const READ_BYTES = 1024 * 1024;
const USED_MS = 60_000; // Minimum interval between updates of a segment's last-used time.

export function createSegments(folder: string, blake2b: Blake2b): Segments {
  const table = createCacheTable();
  const segments: (Segment | null)[] = [];
  const digest = new Uint8Array(HASH_BYTES);
  let asked: Asked[] = [];

  const fileOf = (name: string, kind: "data" | "list"): string => join(folder, `${name}.${kind}`);

  function names(): readonly string[] {
    const files = readdirSync(folder).filter((file) => /^[0-9a-f]{16}\.list$/.test(file));
    return files.map((file) => file.slice(0, -".list".length));
  }

  function learn(number: number, segment: Segment): void {
    if (sizeOf(segment.name, "list") <= segment.loadedBytes) return;
    const fd = openSync(fileOf(segment.name, "list"), "r");
    try {
      const records = new Uint8Array(Math.max(0, fstatSync(fd).size - segment.loadedBytes));
      const length = readSync(fd, records, 0, records.length, segment.loadedBytes);
      const view = new DataView(records.buffer);
      for (let at = 0; at + RECORD_BYTES <= length; at += RECORD_BYTES) {
        segment.loadedBytes += RECORD_BYTES;
        const place = {
          segment: number,
          offset: view.getUint32(at + HASH_BYTES, true),
          length: view.getUint32(at + HASH_BYTES + 4, true),
        };
        const isBlock = place.length > 0 && place.length <= BLOCK_BYTES_MAX;
        if (isBlock && table.find(records, at) === null) table.add(records, at, place);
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

  function readAsked(): void {
    const all = asked.toSorted(
      (a, b) => a.location.segment - b.location.segment || a.location.offset - b.location.offset,
    );
    asked = [];
    let run: Asked[] = [];
    let bytes = 0;
    for (const each of all) {
      const last = run.at(-1)?.location;
      const follows = last?.segment === each.location.segment && last.offset + last.length === each.location.offset;
      if (!follows || bytes + each.location.length > READ_BYTES) {
        readRun(run, bytes);
        run = [];
        bytes = 0;
      }
      run.push(each);
      bytes += each.location.length;
    }
    readRun(run, bytes);
  }

  function readRun(run: readonly Asked[], bytes: number): void {
    const [first] = run;
    if (first === undefined) return;
    const fd = openedAt(first.location.segment);
    if (fd === null) return giveAll(run, new Uint8Array());
    const buffer = Buffer.allocUnsafeSlow(bytes);
    read(fd, buffer, 0, bytes, first.location.offset, (error, length) =>
      giveAll(run, buffer.subarray(0, error === null ? length : 0)),
    );
  }

  function giveAll(run: readonly Asked[], bytes: Uint8Array): void {
    let from = 0;
    for (const { hashes, at, location: place, callback: given } of run) {
      const block = bytes.subarray(from, from + place.length);
      from += place.length;
      const isRight = block.length === place.length && isBlock(hashes, at, block);
      if (!isRight) table.remove(hashes, at);
      given(isRight ? block : null);
    }
  }

  function isBlock(hashes: Uint8Array, at: number, block: Uint8Array): boolean {
    if (table.isVerified(hashes, at)) return true;
    blake2b(block, digest, 0);
    if (!equalBytes(digest, hashes.subarray(at, at + HASH_BYTES))) return false;
    table.markVerified(hashes, at);
    return true;
  }

  function openedAt(number: number): number | null {
    const segment = segments[number] ?? null;
    if (segment === null) return null;
    try {
      segment.fd ??= openSync(fileOf(segment.name, "data"), "r");
    } catch {
      forget(number); // Another mount has deleted the segment.
      return null;
    }
    const now = performance.now();
    if (now - segment.usedAt >= USED_MS) {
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
          learn(known < 0 ? segments.length - 1 : known, segment);
        }
      } catch {
        // Another mount is deleting segments, or the directory is gone. The servers still have every block.
      }
    },
    has: (hashes, at) => table.find(hashes, at) !== null,
    read(hashes, at, given) {
      const place = table.find(hashes, at);
      if (place === null) return given(null);
      if (asked.length === 0) queueMicrotask(readAsked);
      asked.push({ hashes, at, location: place, callback: given });
    },
    evict(bytes, bytesMax) {
      const all = names().map((name) => {
        const usedMs = statSync(fileOf(name, "list"), { throwIfNoEntry: false })?.mtimeMs ?? 0;
        return { name, usedMs, bytes: sizeOf(name, "list") + sizeOf(name, "data") };
      });
      let left = all.reduce((sum, each) => sum + each.bytes, bytes);
      let count = all.length;
      for (const each of all.toSorted((a, b) => a.usedMs - b.usedMs)) {
        if (left <= bytesMax && count < SEGMENTS_MAX) return;
        rmSync(fileOf(each.name, "list"), { force: true });
        rmSync(fileOf(each.name, "data"), { force: true });
        forget(segments.findIndex((segment) => segment?.name === each.name));
        left -= each.bytes;
        count -= 1;
      }
    },
    close() {
      for (const number of segments.keys()) forget(number);
    },
  };
}
