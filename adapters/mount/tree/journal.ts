/**
 * All changes of a tree since its version, in the order in which they were made: a file that is only appended to. Zeros
 * follow the last line: room that a full disk has still for removals.
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { assert } from "../../../kernel/assert.ts";
import type { ImageId } from "../../../kernel/ids.ts";
import { ErrnoError } from "../../disk/libc.ts";
import { closeQuietly, isDiskFull, osErrorName, removeQuietly } from "../../os-error.ts";
import {
  type Change,
  headLine,
  lineOfChange,
  readLines,
  type ReadLines,
  type WriteChange,
} from "./journal-lines.ts";
import { shrinkQuietly, syscall, writeAll } from "./syscall.ts";

export type Journal = {
  /** @param frees  it may use the last room of a full disk */
  append(change: Change, frees?: boolean): void;
  /** Whether to write it anew would save much. */
  readonly isLong: boolean;
  /** False while a power cut could bring back the journal from before the last rewrite, which needs its data files. */
  readonly isRenameDurable: boolean;
  /** Atomically replaces the journal. If this throws, the old journal is still in use. */
  rewrite(image: ImageId, changes: Iterable<Change>): void;
  sync(): void;
  close(): void;
};

const NAME = "journal";
const RESERVE_BYTES = 65_536; // some hundred removals
const STEP_BYTES = 262_144;
const REWRITE_BYTES_MIN = 4 * 1024 * 1024;
const REWRITE_TIMES = 4; // longer than what it says

/** Null: there are none. Reads beside a process that writes. */
export function readJournal(folder: string): ReadLines | null {
  try {
    return readLines(fs.readFileSync(join(folder, NAME)));
  } catch (error) {
    // An unreadable journal must not count as a missing one: its changes would be deleted.
    if (osErrorName(error) === "ENOENT") return null;
    throw error;
  }
}

/** Changes belong to the version that they were made in; where there are none, any will do. */
export function changesOver(image: ImageId, read: ReadLines | null): readonly Change[] {
  if (read === null || read.changes.length === 0) return [];
  assert(read.image === image, "changes are shown over their own version");
  return read.changes;
}

/** @param bytes  of the lines that it has; 0: it is to be rewritten before anything is appended */
export function openJournal(folder: string, bytes: number): Journal {
  const path = join(folder, NAME);
  let file = syscall(() => fs.openSync(path, fs.constants.O_RDWR | fs.constants.O_CREAT, 0o600));
  let end = bytes;
  /** Bytes that the disk has for it. */
  let room = roomBehind(file, end);
  let rewrittenBytes = end;
  /** A sync has failed: what it should have saved may be lost, and the system tells that only once. */
  let isLost = false;
  let isRenameDurable = true;
  /** The last line, if a write that goes on can replace it. */
  let last: { readonly start: number; readonly change: WriteChange } | null = null;

  function reserve(needed: number): void {
    if (needed <= room) return;
    const zeros = new Uint8Array(needed - room + STEP_BYTES);
    try {
      writeAll(file, room, zeros);
    } catch (error) {
      shrinkQuietly(file, room);
      throw error;
    }
    room += zeros.length;
  }

  function put(start: number, line: Buffer, frees: boolean): void {
    const lineEnd = start + line.length;
    try {
      reserve(lineEnd + RESERVE_BYTES);
    } catch (error) {
      if (!frees || lineEnd > room) throw error;
    }
    writeAll(file, start, line);
    end = lineEnd;
  }

  function replace(image: ImageId, changes: Iterable<Change>): void {
    const next = `${path}.new`;
    const fresh = syscall(() => fs.openSync(next, "w+", 0o600));
    let written: number;
    try {
      written = writeLines(fresh, image, changes);
      syscall(() => fs.fsyncSync(fresh));
      syscall(() => fs.renameSync(next, path));
    } catch (error) {
      closeQuietly(fresh);
      removeQuietly(next);
      throw error;
    }
    closeQuietly(file);
    [file, end] = [fresh, written];
    isRenameDurable = false;
    try {
      syncRename();
    } catch (error) {
      if (osErrorName(error) === null) throw error; // otherwise the next `sync` tries again, and reports it
    }
  }

  function syncRename(): void {
    if (!isRenameDurable) syscall(() => syncFolder(folder));
    isRenameDurable = true;
  }

  return {
    append(change, frees = false) {
      if (change.kind !== "write") {
        put(end, lineOfChange(change), frees);
        last = null;
        return;
      }
      const before = last?.change;
      // The line never becomes shorter: its beginning stays, its end grows, and its time has whole milliseconds.
      const goesOn = before?.data === change.data && before.from <= change.from && change.from <= before.to;
      const start = goesOn && last !== null ? last.start : end;
      const whole = goesOn ? { ...change, from: before.from, to: Math.max(before.to, change.to) } : change;
      put(start, lineOfChange(whole), false);
      last = { start, change: whole };
    },
    get isLong() {
      return end > Math.max(REWRITE_BYTES_MIN, REWRITE_TIMES * rewrittenBytes);
    },
    get isRenameDurable() {
      return isRenameDurable;
    },
    rewrite(image, changes) {
      rewrittenBytes = end; // where it fails, it is tried again after some time
      try {
        replace(image, changes);
      } catch (error) {
        if (!isDiskFull(error)) throw error;
        syscall(() => fs.ftruncateSync(file, end));
        room = end;
        replace(image, changes);
      }
      room = end;
      rewrittenBytes = end;
      isLost = false;
      last = null;
    },
    sync() {
      if (isLost) throw new ErrnoError("EIO");
      syncRename();
      isLost = true;
      syscall(() => fs.fdatasyncSync(file));
      isLost = false;
      last = null; // what a power cut has to leave is not written again
    },
    close: () => closeQuietly(file),
  };
}

/** Where the bytes from `end` on end, which are zeros. What a damaged line has left is cut off. */
function roomBehind(file: number, end: number): number {
  const { size } = fs.fstatSync(file);
  const rest = Buffer.alloc(Math.max(0, Math.min(size - end, RESERVE_BYTES + 2 * STEP_BYTES)));
  fs.readSync(file, rest, 0, rest.length, end);
  if (end + rest.length === size && rest.every((byte) => byte === 0)) return size;
  syscall(() => fs.ftruncateSync(file, end));
  return end;
}

const LINES_BYTES = 1024 * 1024;

function writeLines(file: number, image: ImageId, changes: Iterable<Change>): number {
  let lines: Buffer[] = [headLine(image)];
  let [at, bytes] = [0, lines[0]?.length ?? 0];
  const flush = (): void => {
    writeAll(file, at, Buffer.concat(lines));
    [lines, at, bytes] = [[], at + bytes, 0];
  };
  for (const change of changes) {
    const line = lineOfChange(change);
    lines.push(line);
    bytes += line.length;
    if (bytes > LINES_BYTES) flush();
  }
  flush();
  return at;
}

/** Names that were made, renamed or removed in it survive a power cut. */
export function syncFolder(folder: string): void {
  const opened = fs.openSync(folder, "r");
  try {
    fs.fsyncSync(opened);
  } finally {
    closeQuietly(opened);
  }
}
