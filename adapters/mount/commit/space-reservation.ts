/**
 * Reserves the local disk space that uploading the changes will need: two copies of the new index, and a few blocks.
 *
 * A zero-filled file named `room` holds the space while applications fill the disk, and an upload truncates that file
 * first. A full disk therefore fails an application's next write, but never the upload of the data that is already
 * written.
 */
import { constants, fstatSync, ftruncateSync, openSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { closeQuietly, tryOr } from "../../process/io/os-error.ts";
import type { WriteOperations, MountFileSystem } from "../file-system-interface.ts";
import { shrinkQuietly, syscall, writeAll } from "../tree/journal/fs-errors.ts";

export type SpaceReservation = {
  /** Grows the reservation by `bytes`. Throws `ENOSPC` if the disk is too full. */
  reserve(bytes: number): void;
  /** Resets the reservation after an upload, given the size of the new index. */
  reset(bytes: number): void;
  close(): void;
};

const RESERVATION_FILE = "room";
const STEP_BYTES = 262_144;
/**
 * Disk space that an upload needs in addition to the index: for partly modified blocks, the mount record and the
 * journal.
 */
const BASE_RESERVATION_BYTES = 262_144;
/** Space to reserve for each new entry, in addition to its name. */
const ENTRY_BYTES = 256;
/**
 * For every this many bytes written to the mount, reserve one byte for the index. An upload stores two copies of the
 * index, each with 65 bytes per 32 KiB block.
 */
const DATA_BYTES_PER_RESERVED_BYTE = 250;

export function openSpaceReservation(stateDirectory: string, indexBytes: number): SpaceReservation {
  const file = syscall(() =>
    openSync(join(stateDirectory, RESERVATION_FILE), constants.O_RDWR | constants.O_CREAT, 0o600),
  );
  let needed = 0;
  /** Last known size of the reservation file. An upload may have truncated it since. */
  let reserved = 0;

  function grow(): void {
    if (needed <= reserved) return;
    reserved = fstatSync(file).size;
    const wanted = Math.ceil(needed / STEP_BYTES) * STEP_BYTES;
    if (wanted <= reserved) return;
    try {
      for (let at = reserved; at < wanted; at += STEP_BYTES) writeAll(file, at, new Uint8Array(STEP_BYTES));
      reserved = wanted;
    } catch (error) {
      shrinkQuietly(file, reserved);
      throw error;
    }
  }

  function reset(bytes: number): void {
    needed = 2 * bytes + BASE_RESERVATION_BYTES;
    reserved = 0;
    if (fstatSync(file).size > needed + STEP_BYTES) ftruncateSync(file, needed);
    grow();
  }
  reset(indexBytes);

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
    reset,
    close: () => closeQuietly(file),
  };
}

/** Frees the reserved disk space so that the upload that is about to start can use it. */
export function releaseReservedSpace(stateDirectory: string): void {
  // The reservation file is missing if an older release created the mount.
  tryOr(null, () => truncateSync(join(stateDirectory, RESERVATION_FILE), 0));
}

/** Wraps a tree so that each write first reserves the space that its upload will need. Removals reserve nothing. */
export function withSpaceReservation(tree: MountFileSystem, reservation: SpaceReservation): MountFileSystem {
  const { changes } = tree;
  if (changes === null) return tree;
  const reserveForName = (name: string): void => reservation.reserve(2 * name.length + ENTRY_BYTES);
  const wrapped: WriteOperations = {
    ...changes,
    createFile(directory, name, ...args) {
      reserveForName(name);
      return changes.createFile(directory, name, ...args);
    },
    createDirectory(directory, name, ...args) {
      reserveForName(name);
      return changes.createDirectory(directory, name, ...args);
    },
    createLink(directory, name, target) {
      reserveForName(name + target);
      return changes.createLink(directory, name, target);
    },
    addName(ino, directory, name) {
      reserveForName(name);
      return changes.addName(ino, directory, name);
    },
    write(file, offset, bytes) {
      reservation.reserve(Math.ceil(bytes.length / DATA_BYTES_PER_RESERVED_BYTE));
      changes.write(file, offset, bytes);
    },
  };
  return { ...tree, changes: wrapped };
}
