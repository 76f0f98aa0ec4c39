/** Appends blocks to a cache segment that only this process writes. Writes are asynchronous and batched. */
import { randomBytes } from "node:crypto";
import { openSync, write, writeSync, writev, writevSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { closeQuietly, removeQuietly } from "../../os-error.ts";
import { RECORD_BYTES } from "./segments.ts";
import { HASH_BYTES } from "./table.ts";

export type CacheWriter = {
  put(hash: Uint8Array, bytes: Uint8Array): void;
  /** Resolves once all queued blocks have been written, or the write has failed. */
  flush(): Promise<void>;
  /** Writes the remaining blocks and closes the segment. This is synchronous unless a write is already in progress. */
  close(): Promise<void>;
};

export type WriterOptions = {
  readonly directory: string;
  readonly segmentBytes: number;
  /** Called before a new segment is created, to evict old ones. */
  readonly evict: () => void;
};

type Put = { readonly hash: Uint8Array; readonly bytes: Uint8Array };
type Segment = { readonly data: number; readonly list: number; dataBytes: number; listBytes: number };

const PART_BYTES = 1024 * 1024;
const PART_MS = 500; // Maximum delay between queueing a block and writing it.
const WAITING_BYTES_MAX = 32 * 1024 * 1024; // Queue limit. If the disk cannot keep up, further blocks are not cached.
const REST_MS = 300_000; // Backoff after a write error.

const writeParts = promisify(writev);
const writeRecords = promisify(write);

export function createCacheWriter({ directory: folder, segmentBytes, evict: makeRoom }: WriterOptions): CacheWriter {
  let segment: Segment | null = null;
  let waiting: Put[] = [];
  let waitingBytes = 0;
  let timer: NodeJS.Timeout | null = null;
  let isWriting = false;
  let writing = Promise.resolve();
  let restsUntil = 0;
  let isClosed = false;

  function begin(): Segment {
    makeRoom();
    const file = join(folder, randomBytes(8).toString("hex"));
    const data = openSync(`${file}.data`, "wx", 0o600);
    try {
      return { data, list: openSync(`${file}.list`, "wx", 0o600), dataBytes: 0, listBytes: 0 };
    } catch (error) {
      closeQuietly(data);
      removeQuietly(`${file}.data`);
      throw error;
    }
  }

  function end(): void {
    if (segment !== null) for (const fd of [segment.data, segment.list]) closeQuietly(fd);
    segment = null;
  }

  function taken(): readonly Put[] {
    const all = waiting;
    waiting = [];
    waitingBytes = 0;
    return all;
  }

  function recordsOf(puts: readonly Put[], from: number): Uint8Array {
    const records = new Uint8Array(puts.length * RECORD_BYTES);
    const view = new DataView(records.buffer);
    let offset = from;
    for (const [nth, { hash, bytes }] of puts.entries()) {
      const at = nth * RECORD_BYTES;
      records.set(hash, at);
      view.setUint32(at + HASH_BYTES, offset, true);
      view.setUint32(at + HASH_BYTES + 4, bytes.length, true);
      offset += bytes.length;
    }
    return records;
  }

  async function writeAll(): Promise<void> {
    isWriting = true;
    try {
      while (waiting.length > 0) {
        segment ??= begin();
        const { data, list, dataBytes, listBytes } = segment;
        const puts = taken();
        const parts = puts.map(({ bytes }) => bytes);
        const length = parts.reduce((sum, each) => sum + each.length, 0);
        const done = await writeParts(data, parts, dataBytes);
        const records = recordsOf(puts, dataBytes);
        if (done.bytesWritten === length) await writeRecords(list, records, 0, records.length, listBytes);
        segment.dataBytes += length;
        segment.listBytes += records.length;
        if (segment.dataBytes >= segmentBytes) end();
      }
    } catch {
      taken();
      end();
      restsUntil = performance.now() + REST_MS; // The disk is probably full or read-only.
    }
    isWriting = false;
    if (isClosed) end();
  }

  return {
    put(hash, bytes) {
      if (isClosed || waitingBytes >= WAITING_BYTES_MAX || performance.now() < restsUntil) return;
      waiting.push({ hash, bytes });
      waitingBytes += bytes.length;
      if (waitingBytes >= PART_BYTES && !isWriting) writing = writeAll();
      timer ??= setTimeout(() => {
        timer = null;
        if (!isWriting) writing = writeAll();
      }, PART_MS).unref();
    },
    flush() {
      if (!isWriting && waiting.length > 0) writing = writeAll();
      return writing;
    },
    close() {
      isClosed = true;
      if (timer !== null) clearTimeout(timer);
      if (isWriting) return writing; // The write in progress drains the queue.
      try {
        if (waiting.length > 0) {
          segment ??= begin();
          const puts = taken();
          const parts = puts.map(({ bytes }) => bytes);
          writevSync(segment.data, parts, segment.dataBytes);
          writeSync(segment.list, recordsOf(puts, segment.dataBytes), 0, null, segment.listBytes);
        }
      } catch {
        // The next mount will fetch these blocks from the servers.
      }
      end();
      return writing;
    },
  };
}
