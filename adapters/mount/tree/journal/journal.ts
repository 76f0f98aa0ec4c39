/**
 * The journal: an append-only file that records, in order, every change made to the mounted version.
 *
 * The file ends with preallocated zeros, so that removals can still be recorded when the disk is full.
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { assert } from "../../../../kernel/core/base/assert.ts";
import type { ImageId } from "../../../../kernel/core/model/ids.ts";
import { ErrnoError } from "../../../process/libc.ts";
import { closeQuietly, isDiskFull, osErrorName, ignoreOsError } from "../../../process/io/os-error.ts";
import { removeQuietly } from "../../../disk/remove-directory.ts";
import {
  type JournalRecord,
  encodeJournalHeader,
  encodeJournalRecord,
  parseJournal,
  type ParsedJournal,
  type JournalWriteRecord,
} from "./journal-format.ts";
import { shrinkQuietly, syscall, writeAll } from "./fs-errors.ts";

export type Journal = {
  /**
   * @param freesSpace true if the change frees disk space; its record may then use the space that the journal
   *   preallocates for a full disk
   */
  append(change: JournalRecord, freesSpace?: boolean): void;
  /** True if compacting the journal would save a significant amount of space. */
  readonly needsCompaction: boolean;
  /**
   * False while a power failure could restore the journal from before the last rewrite, which still needs its data
   * files.
   */
  readonly isRenameDurable: boolean;
  /** Atomically replaces the journal. If this throws, the old journal is still in use. */
  rewrite(image: ImageId, changes: Iterable<JournalRecord>): void;
  sync(): void;
  close(): void;
};

const JOURNAL_FILE = "journal";
const RESERVE_BYTES = 65_536; // Enough for a few hundred removals.
const STEP_BYTES = 262_144;
const REWRITE_BYTES_MIN = 4 * 1024 * 1024;
const REWRITE_GROWTH_FACTOR = 4; // Compact the journal when it is this many times larger than after the last compaction.

/** Reads the journal, or returns null if there is none. This is safe while another process is appending. */
export function readJournal(directory: string): ParsedJournal | null {
  try {
    return parseJournal(fs.readFileSync(join(directory, JOURNAL_FILE)));
  } catch (error) {
    // An unreadable journal must not count as a missing one: its changes would be deleted.
    if (osErrorName(error) === "ENOENT") return null;
    throw error;
  }
}

/** Returns the journal's changes, which must be based on `image`. An empty journal is compatible with any version. */
export function journalChangesFor(image: ImageId, read: ParsedJournal | null): readonly JournalRecord[] {
  if (read === null || read.changes.length === 0) return [];
  assert(read.image === image, "a journal is replayed only on the version that it was written for");
  return read.changes;
}

/**
 * @param bytes  length of the journal's valid lines; if 0, the journal must be rewritten before anything is appended
 */
export function openJournal(directory: string, bytes: number): Journal {
  const path = join(directory, JOURNAL_FILE);
  let file = syscall(() => fs.openSync(path, fs.constants.O_RDWR | fs.constants.O_CREAT, 0o600));
  let end = bytes;
  /** Size of the file, including the preallocated zeros. */
  let allocatedBytes = checkPadding(file, end);
  let rewrittenBytes = end;
  /** True after a failed sync. Data may have been lost, and Linux reports that error only once. */
  let hasSyncFailed = false;
  let isRenameDurable = true;
  /**
   * The journal's last record if it describes a write, and otherwise null. A write that continues where it ended
   * updates this record instead of appending another.
   */
  let last: { readonly start: number; readonly change: JournalWriteRecord } | null = null;

  function reserve(needed: number): void {
    if (needed <= allocatedBytes) return;
    const zeros = new Uint8Array(needed - allocatedBytes + STEP_BYTES);
    try {
      writeAll(file, allocatedBytes, zeros);
    } catch (error) {
      shrinkQuietly(file, allocatedBytes);
      throw error;
    }
    allocatedBytes += zeros.length;
  }

  function writeLine(start: number, line: Buffer, freesSpace: boolean): void {
    const lineEnd = start + line.length;
    try {
      reserve(lineEnd + RESERVE_BYTES);
    } catch (error) {
      if (!freesSpace || lineEnd > allocatedBytes) throw error;
    }
    writeAll(file, start, line);
    end = lineEnd;
  }

  function replace(image: ImageId, changes: Iterable<JournalRecord>): void {
    const next = `${path}.new`;
    const newFile = syscall(() => fs.openSync(next, "w+", 0o600));
    let written: number;
    try {
      written = writeLines(newFile, image, changes);
      syscall(() => fs.fsyncSync(newFile));
      syscall(() => fs.renameSync(next, path));
    } catch (error) {
      closeQuietly(newFile);
      removeQuietly(next);
      throw error;
    }
    closeQuietly(file);
    [file, end] = [newFile, written];
    isRenameDurable = false;
    ignoreOsError(() => syncRename()); // After an I/O error, the next `sync` retries and reports it.
  }

  function syncRename(): void {
    if (!isRenameDurable) syscall(() => fsyncDirectory(directory));
    isRenameDurable = true;
  }

  return {
    append(change, freesSpace = false) {
      if (change.kind !== "write") {
        writeLine(end, encodeJournalRecord(change), freesSpace);
        last = null;
        return;
      }
      const previous = last?.change;
      // Overwriting the last record is safe because its line never gets shorter: `from` stays the same, `to` only
      // grows, and the time is in whole milliseconds.
      const isContiguous =
        previous?.data === change.data && previous.from <= change.from && change.from <= previous.to;
      const start = isContiguous && last !== null ? last.start : end;
      const merged = isContiguous
        ? { ...change, from: previous.from, to: Math.max(previous.to, change.to) }
        : change;
      writeLine(start, encodeJournalRecord(merged), false);
      last = { start, change: merged };
    },
    get needsCompaction() {
      return end > Math.max(REWRITE_BYTES_MIN, REWRITE_GROWTH_FACTOR * rewrittenBytes);
    },
    get isRenameDurable() {
      return isRenameDurable;
    },
    rewrite(image, changes) {
      rewrittenBytes = end; // If the rewrite fails, this delays the next attempt until the journal has grown further.
      try {
        replace(image, changes);
      } catch (error) {
        if (!isDiskFull(error)) throw error;
        syscall(() => fs.ftruncateSync(file, end));
        allocatedBytes = end;
        replace(image, changes);
      }
      allocatedBytes = end;
      rewrittenBytes = end;
      hasSyncFailed = false;
      last = null;
    },
    sync() {
      if (hasSyncFailed) throw new ErrnoError("EIO");
      syncRename();
      hasSyncFailed = true;
      syscall(() => fs.fdatasyncSync(file));
      hasSyncFailed = false;
      last = null; // Never overwrite a line that is already durable.
    },
    close: () => closeQuietly(file),
  };
}

/**
 * Returns the size of the file including its zero padding. If the bytes after `end` are not all zeros, they are
 * truncated first.
 */
function checkPadding(file: number, end: number): number {
  const { size } = fs.fstatSync(file);
  const tail = Buffer.alloc(Math.max(0, Math.min(size - end, RESERVE_BYTES + 2 * STEP_BYTES)));
  fs.readSync(file, tail, 0, tail.length, end);
  if (end + tail.length === size && tail.every((byte) => byte === 0)) return size;
  syscall(() => fs.ftruncateSync(file, end));
  return end;
}

const WRITE_BATCH_BYTES = 1024 * 1024;

function writeLines(file: number, image: ImageId, changes: Iterable<JournalRecord>): number {
  let lines: Buffer[] = [encodeJournalHeader(image)];
  let [at, bytes] = [0, lines[0]?.length ?? 0];
  const flush = (): void => {
    writeAll(file, at, Buffer.concat(lines));
    [lines, at, bytes] = [[], at + bytes, 0];
  };
  for (const change of changes) {
    const line = encodeJournalRecord(change);
    lines.push(line);
    bytes += line.length;
    if (bytes > WRITE_BATCH_BYTES) flush();
  }
  flush();
  return at;
}

/** Syncs a directory, which makes the creation, renaming and removal of its entries durable. */
export function fsyncDirectory(directory: string): void {
  const opened = fs.openSync(directory, "r");
  try {
    fs.fsyncSync(opened);
  } finally {
    closeQuietly(opened);
  }
}
