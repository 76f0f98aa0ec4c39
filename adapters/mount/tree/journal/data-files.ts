/**
 * Stores the locally written bytes of changed files. Each changed file has one sparse file `data/N` with every byte at
 * its original offset, and the journal records which ranges are valid.
 *
 * An unneeded data file may be deleted only after the journal has been synced. Otherwise a power failure could leave a
 * journal that still refers to it.
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { syncFileSystem } from "../../../disk/linux/sync-file-system.ts";
import { ErrnoError } from "../../../process/libc.ts";
import { closeQuietly, tryOr, ignoreOsError } from "../../../process/io/os-error.ts";
import { fsyncDirectory } from "./journal.ts";
import { syscall, writeAll } from "./fs-errors.ts";

export type DataFiles = {
  create(): number;
  /** Reads a byte range. Data that was lost in a power failure reads as zeros. */
  read(data: number, from: number, to: number): Uint8Array;
  write(data: number, offset: number, bytes: Uint8Array): void;
  /** Truncates a data file if it is longer than `size`. */
  truncate(data: number, size: number): void;
  /**
   * Syncs one data file, all of them, or (with null) only those that must be durable before the journal. Call this
   * before syncing the journal.
   */
  sync(content: number | "all" | null): void;
  /**
   * Records that this file was renamed over another, so its data must be synced before the journal. Many applications
   * save this way without an fsync, and expect either the old or the new content after a power failure.
   */
  markReplacing(data: number): void;
  /** Marks a data file for deletion by the next `sweep`. */
  drop(data: number, bytes: number): void;
  /** True if so many data files or bytes are marked for deletion that `sweep` should be called. */
  readonly needsSweep: boolean;
  /** Deletes the marked files, and returns false if there were none. Call this only after syncing the journal. */
  sweep(): boolean;
  /** Deletes every data file that is not in `needed`. Call this only after syncing the journal. */
  keepOnly(needed: ReadonlySet<number>): void;
  close(): void;
};

const OPEN_MAX = 128;
const DROPPED_MAX = 1_000;
const DROPPED_BYTES_MAX = 64 * 1024 * 1024;
/** For more files than this, one syncfs is faster than syncing each file. */
const INDIVIDUAL_SYNCS_MAX = 16;

export function dataPath(changes: string, data: number): string {
  return join(changes, "data", String(data));
}

export function openDataFiles(changes: string): DataFiles {
  const directory = join(changes, "data");
  syscall(() => fs.mkdirSync(directory, { recursive: true, mode: 0o700 }));
  let next = numbersIn(directory).reduce((last, data) => Math.max(last, data), 0) + 1;
  const open = new Map<number, number>();
  /**
   * The data files that may have unsynced writes. Initially that is all of them, because an earlier process's writes
   * may still be in the page cache.
   */
  const unsynced = new Set(numbersIn(directory));
  const replacing = new Set<number>();
  let hasNewFiles = true;
  let dropped = new Set<number>();
  let droppedBytes = 0;

  function keepOpen(data: number, file: number): number {
    open.set(data, file);
    const [oldest] = open.keys();
    if (open.size > OPEN_MAX && oldest !== undefined) closeFile(oldest);
    return file;
  }

  function fileOf(data: number): number {
    const file = open.get(data);
    if (file !== undefined) return file;
    const flags = fs.constants.O_RDWR | fs.constants.O_CREAT; // Recreate the file if a power failure lost it.
    return keepOpen(
      data,
      syscall(() => fs.openSync(dataPath(changes, data), flags, 0o600)),
    );
  }

  function closeFile(data: number): void {
    const file = open.get(data);
    if (file !== undefined) closeQuietly(file);
    open.delete(data);
  }

  function untrack(data: number): void {
    closeFile(data);
    unsynced.delete(data);
    replacing.delete(data);
  }

  function remove(data: number): void {
    untrack(data);
    // If the data file cannot be deleted now, the next mount process deletes it at start-up.
    tryOr(null, () => fs.unlinkSync(dataPath(changes, data)));
  }

  function syncContent(files: ReadonlySet<number>): void {
    if (files.size > INDIVIDUAL_SYNCS_MAX && trySyncFileSystem(directory)) {
      unsynced.clear();
      return;
    }
    for (const data of files) {
      if (unsynced.has(data)) syscall(() => fs.fdatasyncSync(fileOf(data)));
      unsynced.delete(data);
    }
  }

  return {
    create() {
      const data = next;
      const file = syscall(() => fs.openSync(dataPath(changes, data), "wx+", 0o600));
      next += 1;
      hasNewFiles = true;
      keepOpen(data, file);
      return data;
    },
    read(data, from, to) {
      const bytes = Buffer.allocUnsafe(to - from);
      const file = fileOf(data);
      let at = 0;
      for (let read = 1; read > 0 && at < bytes.length; at += read)
        read = syscall(() => fs.readSync(file, bytes, at, bytes.length - at, from + at));
      return bytes.fill(0, at);
    },
    write(data, offset, bytes) {
      unsynced.add(data);
      writeAll(fileOf(data), offset, bytes);
    },
    truncate(data, size) {
      const file = fileOf(data);
      if (syscall(() => fs.fstatSync(file)).size > size) syscall(() => fs.ftruncateSync(file, size));
    },
    sync(content) {
      if (typeof content === "number") syncContent(new Set([content]));
      syncContent(content === "all" ? unsynced : replacing);
      replacing.clear();
      if (hasNewFiles) syscall(() => fsyncDirectory(directory));
      hasNewFiles = false;
    },
    markReplacing(data) {
      if (unsynced.has(data)) replacing.add(data);
    },
    drop(data, bytes) {
      untrack(data);
      dropped.add(data);
      droppedBytes += bytes;
    },
    get needsSweep() {
      return dropped.size > DROPPED_MAX || droppedBytes > DROPPED_BYTES_MAX;
    },
    sweep() {
      const hadFiles = dropped.size > 0;
      for (const data of dropped) remove(data);
      [dropped, droppedBytes] = [new Set(), 0];
      return hadFiles;
    },
    keepOnly(needed) {
      // After an I/O error, the next start removes the files.
      ignoreOsError(() => {
        for (const data of numbersIn(directory)) if (!needed.has(data)) remove(data);
      });
      [dropped, droppedBytes] = [new Set(), 0];
    },
    close() {
      for (const file of open.values()) closeQuietly(file);
      open.clear();
    },
  };
}

function numbersIn(directory: string): readonly number[] {
  return fs.readdirSync(directory).map(Number).filter(Number.isSafeInteger);
}

function trySyncFileSystem(directory: string): boolean {
  const opened = syscall(() => fs.openSync(directory, "r"));
  try {
    syscall(() => syncFileSystem(opened));
    return true;
  } catch (error) {
    if (error instanceof ErrnoError && error.errno === "ENOTSUP") return false;
    throw error;
  } finally {
    closeQuietly(opened);
  }
}
