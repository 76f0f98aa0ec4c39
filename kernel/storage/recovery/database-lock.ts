/** Locks the database directory at startup, so that two servers never use the same database. */
import {
  type FileName,
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import { close, createFile, lock, openForWrite, root, unless } from "../io/syscalls.ts";
import { StorageRefusal, refuse } from "../io/storage-error.ts";
import { describeDiskError } from "../io/error-messages.ts";
import { PERMANENT_CODES } from "./recovery-context.ts";

const LOCK = "lock" as FileName;
const LOCKED_MESSAGE = "another server is using this database: stop it, or give each server its own --db-dir";

/**
 * Opens and locks the database. The server cannot start without it, so a failure includes the database path for the
 * log.
 */
export function* lockDatabase(
  db: RootName,
): StorageRoutine<{ readonly top: Handle; readonly lockFile: Handle }> {
  try {
    const top = yield* root(db);
    return { top, lockFile: yield* takeLock(top) };
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    const { code, message } = failure;
    throw new StorageRefusal(code, `${db}: ${describeDiskError({ code, detail: message })}`);
  }
}

/**
 * Takes the database lock. The handle must stay open for the life of the process, because closing it releases the lock.
 */
function* takeLock(db: Handle): StorageRoutine<Handle> {
  const lockFile = yield* openLock(db);
  try {
    yield* lock(lockFile);
  } catch (failure) {
    yield* close(lockFile);
    if (failure instanceof FsFailure && failure.code === "busy") refuse("locked", LOCKED_MESSAGE);
    throw failure;
  }
  return lockFile;
}

function* openLock(db: Handle): StorageRoutine<Handle> {
  try {
    return (
      (yield* unless("missing", openForWrite(db, LOCK))) ??
      (yield* unless("exists", createFile(db, LOCK))) ??
      (yield* openForWrite(db, LOCK))
    );
  } catch (failure) {
    if (!(failure instanceof FsFailure) || !PERMANENT_CODES.includes(failure.code)) throw failure;
    throw new FsFailure(failure.code, failure.call, `${failure.detail}: ${FOREIGN_LOCK_MESSAGE}`);
  }
}
const FOREIGN_LOCK_MESSAGE = "`lock` in the database directory was not created by the server: move it away";
