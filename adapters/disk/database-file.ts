/**
 * Reads and writes the files at the top level of the database directory that the kernel does not manage.
 *
 * No function here follows a symbolic link. Otherwise the owner of the database directory could make a server that runs
 * as root write to any path.
 */
import {
  closeSync,
  constants,
  fsyncSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { appendFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";

const FILE_MODE = 0o600;
const OWN = constants.O_NOFOLLOW | constants.O_NONBLOCK; // O_NONBLOCK prevents a FIFO from blocking the call.
const READ = OWN | constants.O_RDONLY;
const APPEND = OWN | constants.O_WRONLY | constants.O_CREAT | constants.O_APPEND;
const CREATE = OWN | constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL;

/**
 * Reads a text file in the database directory. Like every function in this module, it throws the operating system's
 * error on failure.
 */
export function readOwn(db: string, name: string): string {
  return opened(join(db, name), READ, (fd) => readFileSync(fd, "utf8"));
}

export function listOwn(db: string, name: string): readonly string[] {
  return opened(join(db, name), READ | constants.O_DIRECTORY, (fd) => readdirSync(`/proc/self/fd/${fd}`));
}

export async function appendOwn(db: string, name: string, text: string): Promise<void> {
  await appendFile(join(db, name), text, { flag: APPEND, mode: FILE_MODE });
}

/** Replaces a file atomically but without syncing, so the change may be lost in a power failure. */
export async function replaceOwn(db: string, name: string, text: string): Promise<void> {
  const fresh = join(db, `${name}.new`);
  await rm(fresh, { force: true });
  await writeFile(fresh, text, { flag: CREATE, mode: FILE_MODE });
  await rename(fresh, join(db, name));
}

/** Durably replaces a file, or removes it if `text` is null. */
export function storeOwn(db: string, name: string, text: string | null): void {
  const [file, fresh] = [join(db, name), join(db, `${name}.new`)];
  rmSync(text === null ? file : fresh, { force: true });
  if (text !== null) {
    opened(fresh, CREATE, (fd) => {
      writeFileSync(fd, text); // Unlike `writeSync`, this call continues after a short write.
      fsyncSync(fd);
    });
    renameSync(fresh, file);
  }
  opened(db, constants.O_RDONLY, fsyncSync);
}

function opened<Value>(path: string, flags: number, use: (fd: number) => Value): Value {
  const fd = openSync(path, flags, FILE_MODE);
  try {
    return use(fd);
  } finally {
    closeSync(fd);
  }
}
