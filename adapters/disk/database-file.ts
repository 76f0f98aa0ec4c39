/**
 * Reads and writes the files at the top level of the database directory that the kernel does not manage.
 *
 * No function here follows a symbolic link. Otherwise the owner of the database directory could make a server that runs
 * as root write to any path.
 */
import { constants, fsyncSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { appendFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { syncDirectory, withOpenFile } from "../process/io/open-file.ts";

const FILE_MODE = 0o600;
const SAFE_OPEN_FLAGS = constants.O_NOFOLLOW | constants.O_NONBLOCK; // O_NONBLOCK prevents a FIFO from blocking the call.
const READ = SAFE_OPEN_FLAGS | constants.O_RDONLY;
const APPEND = SAFE_OPEN_FLAGS | constants.O_WRONLY | constants.O_CREAT | constants.O_APPEND;
const CREATE = SAFE_OPEN_FLAGS | constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL;

/**
 * Reads a text file in the database directory. Like every function in this module, it throws the operating system's
 * error on failure.
 */
export function readDatabaseFile(db: string, name: string): string {
  return withOpenFile(join(db, name), READ, (fd) => readFileSync(fd, "utf8"));
}

export function listDatabaseDirectory(db: string, name: string): readonly string[] {
  return withOpenFile(join(db, name), READ | constants.O_DIRECTORY, (fd) =>
    readdirSync(`/proc/self/fd/${fd}`),
  );
}

export async function appendDatabaseFile(db: string, name: string, text: string): Promise<void> {
  await appendFile(join(db, name), text, { flag: APPEND, mode: FILE_MODE });
}

/** Replaces a file atomically but without syncing, so the change may be lost in a power failure. */
export async function replaceDatabaseFile(db: string, name: string, text: string): Promise<void> {
  const temporary = join(db, `${name}.new`);
  await rm(temporary, { force: true });
  await writeFile(temporary, text, { flag: CREATE, mode: FILE_MODE });
  await rename(temporary, join(db, name));
}

/** Durably replaces a file, or removes it if `text` is null. */
export function storeDatabaseFile(db: string, name: string, text: string | null): void {
  const [file, temporary] = [join(db, name), join(db, `${name}.new`)];
  rmSync(text === null ? file : temporary, { force: true });
  if (text !== null) {
    withOpenFile(temporary, CREATE, (fd) => {
      writeFileSync(fd, text); // Unlike `writeSync`, this call continues after a short write.
      fsyncSync(fd);
    });
    renameSync(temporary, file);
  }
  syncDirectory(db);
}
