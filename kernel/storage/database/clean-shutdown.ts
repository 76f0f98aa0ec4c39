/**
 * The clean-shutdown marker: the file `clean` in the database shows that the previous process shut down in an orderly
 * way. Startup must remove it before changing anything else.
 */
import { replaceFile } from "../io/atomic-file.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { root, sync, unlink, unless } from "../io/syscalls.ts";
import { saveVerifiedFiles } from "./saved-verified-files.ts";

const FILE = "clean" as FileName;
const TAG = "end";

/**
 * Durably removes the clean-shutdown marker, and returns true if it existed. Until it is written again, this process
 * counts as having crashed.
 */
export function* takeCleanShutdownMarker(db: Handle): StorageRoutine<boolean> {
  if ((yield* unless("missing", unlink(db, FILE))) === null) return false;
  yield* sync(db);
  return true;
}

export function* writeCleanShutdownMarker(db: RootName): StorageRoutine<void> {
  const top = yield* root(db);
  yield* saveVerifiedFiles(top);
  yield* replaceFile(top, FILE, new Uint8Array(0), TAG);
}
