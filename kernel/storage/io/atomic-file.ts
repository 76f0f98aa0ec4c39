/**
 * Helpers for the server's own files: atomic replacement, defensive reads, and moving corrupt files aside.
 */
import { type FileName, FsFailure, type Handle, type StorageRoutine } from "./syscall-types.ts";
import {
  BARRIER_FILES_MAX,
  close,
  createFile,
  type FileContents,
  openFile,
  read,
  rename,
  stat,
  sync,
  unless,
  unlink,
  replaceTogether,
} from "./syscalls.ts";
import { backupName } from "./on-disk-names.ts";

const BACKUPS_MAX = 1000; // Limit on the backups of one file with one tag. No file is corrupted that often.

/** Replaces a file atomically and durably. The handles `alongside` are flushed before the file gets its name. */
export function* replaceFile(
  dir: Handle,
  name: FileName,
  bytes: Uint8Array,
  tag: string,
  alongside: readonly Handle[] = [],
): StorageRoutine<void> {
  yield* putFile(dir, name, bytes, tag, alongside);
  yield* sync(dir);
}

/** Like `replaceFile`, but the replacement becomes durable only when the caller flushes the directory. */
export function putFile(
  dir: Handle,
  name: FileName,
  bytes: Uint8Array,
  tag: string,
  alongside: readonly Handle[] = [],
): StorageRoutine<void> {
  return replaceTogether(dir, [{ name, bytes }], tag, alongside, createOverStaleTemporary);
}

/** Like `putFile` for each file, but flushes them concurrently. */
export function* putFiles(dir: Handle, files: readonly FileContents[], tag: string): StorageRoutine<void> {
  for (let at = 0; at < files.length; at += BARRIER_FILES_MAX)
    yield* replaceTogether(dir, files.slice(at, at + BARRIER_FILES_MAX), tag, [], createOverStaleTemporary);
}

/** Writers of a file exclude each other, so only a killed process can have left its temporary file. */
function* createOverStaleTemporary(dir: Handle, temporary: FileName): StorageRoutine<Handle> {
  const file = yield* unless("exists", createFile(dir, temporary));
  if (file !== null) return file;
  yield* unlink(dir, temporary);
  return yield* createFile(dir, temporary);
}

/** Renames a corrupt file to a backup name without overwriting an earlier backup. Returns the new name. */
export function* moveToBackup(dir: Handle, name: FileName, tag: string): StorageRoutine<FileName> {
  for (let count = 0; count < BACKUPS_MAX; count++) {
    const backup = backupName(name, count === 0 ? tag : `${tag}.${count}`);
    const moved = yield* unless("exists", rename(dir, name, dir, backup, "keep"));
    if (moved === null) continue;
    yield* sync(dir);
    return backup;
  }
  throw new FsFailure("exists", "rename", `${BACKUPS_MAX} backups of one file`);
}

/** Receives the message about a corrupt file, and the name that `moveToBackup` gave it. */
export type BackupReporter = (what: string, backup: FileName) => void;

export type BoundedFileRead =
  | { readonly kind: "bytes"; readonly bytes: Uint8Array }
  | { readonly kind: "missing" }
  /** The file is not one that we could have written: it is a symbolic link, a directory, a device, or too large. */
  | { readonly kind: "strange" };

/** Reads one of the server's own files, tolerating a missing name, a wrong file type or an excessive size. */
export function* readBoundedFile(
  dir: Handle,
  name: FileName,
  bytesMax: number,
): StorageRoutine<BoundedFileRead> {
  let file: Handle;
  try {
    file = yield* openFile(dir, name);
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    if (failure.code === "missing") return { kind: "missing" };
    if (["is_a_link", "is_a_directory", "is_special"].includes(failure.code)) return { kind: "strange" };
    throw failure;
  }
  try {
    const { kind, size } = yield* stat(file);
    if (kind !== "file" || size > bytesMax) return { kind: "strange" };
    return { kind: "bytes", bytes: yield* read(file, 0, size) };
  } finally {
    yield* close(file);
  }
}
