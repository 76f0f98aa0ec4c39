/**
 * Keeps the verified-file cache (`reuse/verified-files.ts`) across a clean shutdown, in the file `verified` of the
 * database. After a crash the file is ignored, because all images are then under suspicion.
 *
 * Errors are ignored too: without the file, the next update of each path reads its unchanged files once.
 */
import { assert } from "../../core/base/assert.ts";
import { putFile, readBoundedFile } from "../io/atomic-file.ts";
import type { FileName, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { orElse } from "../io/syscalls.ts";

const FILE = "verified" as FileName;
const TAG = "end";
const FILE_BYTES_MAX = 32 * 1024 * 1024; // A full table takes 16 MiB.

/** Saves the cache, unless it is empty. The caller syncs the directory. */
export function saveVerifiedFiles(db: Handle): StorageRoutine<void> {
  return orElse(undefined, save(db));
}

export function loadVerifiedFiles(db: Handle): StorageRoutine<void> {
  return orElse(undefined, load(db));
}

function* save(db: Handle): StorageRoutine<void> {
  const bytes = yield { call: "export_verified" };
  assert(bytes instanceof Uint8Array, "export_verified returns bytes");
  if (bytes.length > 0) yield* putFile(db, FILE, bytes, TAG);
}

function* load(db: Handle): StorageRoutine<void> {
  const file = yield* readBoundedFile(db, FILE, FILE_BYTES_MAX);
  if (file.kind === "bytes") yield { call: "import_verified", bytes: file.bytes };
}
