/**
 * Reserves the local disk space that uploading the changes will need: two copies of the new index, and a few blocks.
 *
 * A zero-filled file named `room` holds the space while applications fill the disk, and an upload truncates that file
 * first. A full disk therefore fails an application's next write, but never the upload of the data that is already
 * written.
 */
import { constants, fstatSync, ftruncateSync, openSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { closeQuietly } from "../os-error.ts";
import type { Changes, FileSystem } from "./file-system.ts";
import { shrinkQuietly, syscall, writeAll } from "./tree/syscall.ts";

export type Room = {
  /** Grows the reservation by `bytes`. Throws `ENOSPC` if the disk is too full. */
  reserve(bytes: number): void;
  /** Resets the reservation after an upload, given the size of the new index. */
  reset(bytes: number): void;
  close(): void;
};

const NAME = "room";
const STEP_BYTES = 262_144;
/** Space needed besides the index, for partly modified blocks, the mount record and the journal. */
const LEAST_BYTES = 262_144;
/** Space to reserve for each new entry, in addition to its name. */
const ENTRY_BYTES = 256;
/** Reserve one byte per this many bytes written. Each of the two index copies takes 65 bytes per 32 KiB of data. */
const SHARE = 250;

export function openRoom(folder: string, indexBytes: number): Room {
  const file = syscall(() => openSync(join(folder, NAME), constants.O_RDWR | constants.O_CREAT, 0o600));
  let needed = 0;
  /** Last known size of the reservation file. An upload may have truncated it since. */
  let kept = 0;

  function grow(): void {
    if (needed <= kept) return;
    kept = fstatSync(file).size;
    const wanted = Math.ceil(needed / STEP_BYTES) * STEP_BYTES;
    if (wanted <= kept) return;
    try {
      for (let at = kept; at < wanted; at += STEP_BYTES) writeAll(file, at, new Uint8Array(STEP_BYTES));
      kept = wanted;
    } catch (error) {
      shrinkQuietly(file, kept);
      throw error;
    }
  }

  function renew(bytes: number): void {
    needed = 2 * bytes + LEAST_BYTES;
    kept = 0;
    if (fstatSync(file).size > needed + STEP_BYTES) ftruncateSync(file, needed);
    grow();
  }
  renew(indexBytes);

  return {
    reserve(bytes) {
      needed += bytes;
      try {
        grow();
      } catch (error) {
        needed -= bytes;
        throw error;
      }
    },
    reset: renew,
    close: () => closeQuietly(file),
  };
}

/** Releases the reserved space to an upload that is about to start. */
export function takeRoom(folder: string): void {
  try {
    truncateSync(join(folder, NAME), 0);
  } catch {
    // Older releases create no reservation file.
  }
}

/** Wraps a tree so that each write first reserves the space that its upload will need. Removals reserve nothing. */
export function keepingRoom(tree: FileSystem, room: Room): FileSystem {
  const { changes } = tree;
  if (changes === null) return tree;
  const named = (name: string): void => room.reserve(2 * name.length + ENTRY_BYTES);
  const keeping: Changes = {
    ...changes,
    createFile(directory, name, ...more) {
      named(name);
      return changes.createFile(directory, name, ...more);
    },
    createDirectory(directory, name, ...more) {
      named(name);
      return changes.createDirectory(directory, name, ...more);
    },
    createLink(directory, name, target) {
      named(name + target);
      return changes.createLink(directory, name, target);
    },
    addName(ino, directory, name) {
      named(name);
      return changes.addName(ino, directory, name);
    },
    write(file, offset, bytes) {
      room.reserve(Math.ceil(bytes.length / SHARE));
      changes.write(file, offset, bytes);
    },
  };
  return { ...tree, changes: keeping };
}
