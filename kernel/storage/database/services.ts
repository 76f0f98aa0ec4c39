/** Reads and writes the file `services` in the database. Only a server with an `after` hook or a listed service has one. */
import {
  decodeServices,
  encodeServices,
  type PersistedServices,
} from "../../core/wire/files/services-file.ts";
import { type BackupReporter, moveToBackup, readBoundedFile, replaceFile } from "../io/atomic-file.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { root } from "../io/syscalls.ts";
import type { DiskRequest } from "../disk-requests.ts";

const SERVICES_FILE = "services" as FileName;
const BYTES_MAX = 1024 * 1024; // Thousands of units.
const TAG = "units";

export function* saveServices(db: RootName, { state }: DiskRequest<"save_services">): StorageRoutine<void> {
  yield* replaceFile(yield* root(db), SERVICES_FILE, encodeServices(state), TAG);
}

/** A corrupt file is moved to a backup name, and counts as absent. */
export function* loadServices(
  db: Handle,
  tag: string,
  report: BackupReporter,
): StorageRoutine<PersistedServices | undefined> {
  const contents = yield* readBoundedFile(db, SERVICES_FILE, BYTES_MAX);
  if (contents.kind === "missing") return undefined;
  const state = contents.kind === "bytes" ? decodeServices(contents.bytes) : null;
  if (state !== null) return state;
  const backup = yield* moveToBackup(db, SERVICES_FILE, tag);
  report(`the record of the services is unreadable: kept as ${backup}`, backup);
  return undefined;
}
