/**
 * Room on the disk of this machine for what an upload of the changes needs there: the index of the new tree, twice, and some blocks. A
 * file of zeros keeps it while programs fill the disk, and an upload empties that file first. So a full disk refuses a program's next
 * bytes, and never the upload of those that it has.
 */
import { constants, fstatSync, ftruncateSync, openSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { closeQuietly } from "../os-error.ts";
import type { Changes, FileSystem } from "./file-system.ts";
import { shrinkQuietly, syscall, writeAll } from "./tree/syscall.ts";

export type Room = {
  /** Throws `ENOSPC` where the disk has not so much. */
  need(bytes: number): void;
  /** After an upload: the room that its result needs. */
  renew(bytes: number): void;
  close(): void;
};

const NAME = "room";
const STEP_BYTES = 262_144;
/** Beside the index: blocks that are local in part, the record of the mount, its journal. */
const LEAST_BYTES = 262_144;
/** Of a new name, beside its path. */
const ENTRY_BYTES = 256;
/** An index has 65 bytes for 32 KiB of a file. */
const SHARE = 250;

export function openRoom(folder: string, indexBytes: number): Room {
  const file = syscall(() => openSync(join(folder, NAME), constants.O_RDWR | constants.O_CREAT, 0o600));
  let needed = 0;
  /** What the file has, if no upload has emptied it since. */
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
    need(bytes) {
      needed += bytes;
      try {
        grow();
      } catch (error) {
        needed -= bytes;
        throw error;
      }
    },
    renew,
    close: () => closeQuietly(file),
  };
}

/** For an upload that begins now. */
export function takeRoom(folder: string): void {
  try {
    truncateSync(join(folder, NAME), 0);
  } catch {
    // An earlier release has kept none.
  }
}

/** The same tree, whose changes keep the room that their upload will need. What removes something needs none. */
export function keepingRoom(tree: FileSystem, room: Room): FileSystem {
  const { changes } = tree;
  if (changes === null) return tree;
  const named = (name: string): void => room.need(2 * name.length + ENTRY_BYTES);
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
      room.need(Math.ceil(bytes.length / SHARE));
      changes.write(file, offset, bytes);
    },
  };
  return { ...tree, changes: keeping };
}
