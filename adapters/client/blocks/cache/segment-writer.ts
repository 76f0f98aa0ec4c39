/** Appends blocks to a cache segment that only this process writes. Writes are asynchronous and batched. */
import { randomBytes } from "node:crypto";
import { openSync, write, writeSync, writev, writevSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { closeQuietly } from "../../../process/io/os-error.ts";
import { removeQuietly } from "../../../disk/remove-directory.ts";
import { SEGMENT_RECORD_BYTES } from "./segments.ts";
import { HASH_BYTES } from "./block-location-table.ts";

export type CacheWriter = {
  put(hash: Uint8Array, bytes: Uint8Array): void;
  /** Resolves once all queued blocks have been written, or the write has failed. */
  flush(): Promise<void>;
  /** Writes the remaining blocks and closes the segment. This is synchronous unless a write is already in progress. */
  close(): Promise<void>;
};

export type CacheWriterOptions = {
  readonly directory: string;
  readonly segmentBytes: number;
  /** Called before a new segment is created, to evict old ones. */
  readonly evict: () => void;
};

type QueuedBlock = { readonly hash: Uint8Array; readonly bytes: Uint8Array };
type Segment = { readonly data: number; readonly list: number; dataBytes: number; listBytes: number };

const BATCH_BYTES = 1024 * 1024;
const BATCH_DELAY_MS = 500; // Maximum delay between queueing a block and writing it.
const QUEUE_BYTES_MAX = 32 * 1024 * 1024; // Queue limit. If the disk cannot keep up, further blocks are not cached.
const ERROR_BACKOFF_MS = 300_000; // Backoff after a write error.

const writeParts = promisify(writev);
const writeRecords = promisify(write);

export function createCacheWriter({ directory, segmentBytes, evict }: CacheWriterOptions): CacheWriter {
  let segment: Segment | null = null;
  let queue: QueuedBlock[] = [];
  let queuedBytes = 0;
  let timer: NodeJS.Timeout | null = null;
  let isWriting = false;
  let writing = Promise.resolve();
  let backoffUntil = 0;
  let isClosed = false;

  function createSegment(): Segment {
    evict();
    const file = join(directory, randomBytes(8).toString("hex"));
    const data = openSync(`${file}.data`, "wx", 0o600);
    try {
      return { data, list: openSync(`${file}.list`, "wx", 0o600), dataBytes: 0, listBytes: 0 };
    } catch (error) {
      closeQuietly(data);
      removeQuietly(`${file}.data`);
      throw error;
    }
  }

  function closeSegment(): void {
    if (segment !== null) for (const fd of [segment.data, segment.list]) closeQuietly(fd);
    segment = null;
  }

  function drainQueue(): readonly QueuedBlock[] {
    const all = queue;
    queue = [];
    queuedBytes = 0;
    return all;
  }

  function recordsOf(blocks: readonly QueuedBlock[], from: number): Uint8Array {
    const records = new Uint8Array(blocks.length * SEGMENT_RECORD_BYTES);
    const view = new DataView(records.buffer);
    let offset = from;
    for (const [nth, { hash, bytes }] of blocks.entries()) {
      const at = nth * SEGMENT_RECORD_BYTES;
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
      while (queue.length > 0) {
        segment ??= createSegment();
        const { data, list, dataBytes, listBytes } = segment;
        const blocks = drainQueue();
        const parts = blocks.map(({ bytes }) => bytes);
        const length = parts.reduce((sum, each) => sum + each.length, 0);
        const done = await writeParts(data, parts, dataBytes);
        const records = recordsOf(blocks, dataBytes);
        if (done.bytesWritten === length) await writeRecords(list, records, 0, records.length, listBytes);
        segment.dataBytes += length;
        segment.listBytes += records.length;
        if (segment.dataBytes >= segmentBytes) closeSegment();
      }
    } catch {
      drainQueue();
      closeSegment();
      backoffUntil = performance.now() + ERROR_BACKOFF_MS; // The disk is probably full or read-only.
    }
    isWriting = false;
    if (isClosed) closeSegment();
  }

  return {
    put(hash, bytes) {
      if (isClosed || queuedBytes >= QUEUE_BYTES_MAX || performance.now() < backoffUntil) return;
      queue.push({ hash, bytes });
      queuedBytes += bytes.length;
      if (queuedBytes >= BATCH_BYTES && !isWriting) writing = writeAll();
      timer ??= setTimeout(() => {
        timer = null;
        if (!isWriting) writing = writeAll();
      }, BATCH_DELAY_MS).unref();
    },
    flush() {
      if (!isWriting && queue.length > 0) writing = writeAll();
      return writing;
    },
    close() {
      isClosed = true;
      if (timer !== null) clearTimeout(timer);
      if (isWriting) return writing; // The write in progress drains the queue.
      try {
        if (queue.length > 0) {
          segment ??= createSegment();
          const blocks = drainQueue();
          const parts = blocks.map(({ bytes }) => bytes);
          writevSync(segment.data, parts, segment.dataBytes);
          writeSync(segment.list, recordsOf(blocks, segment.dataBytes), 0, null, segment.listBytes);
        }
      } catch {
        // Ignore the failed cache write. The next mount will fetch these blocks from the servers.
      }
      closeSegment();
      return writing;
    },
  };
}
