/**
 * The file `protected` in the database: a CBOR array of the paths that keep lists protect. It lets the next process
 * notice that a list was truncated or is being rewritten. Older releases ignore the file.
 */
import type { VPath } from "../../core/model/ids.ts";
import { encodeCbor } from "../../core/wire/cbor/codec.ts";
import { decodeFile, validItemsOf } from "../../core/wire/cbor/schema.ts";
import { path } from "../../core/wire/cbor/value-codecs.ts";
import { type BackupReporter, moveToBackup, readBoundedFile, replaceFile } from "../io/atomic-file.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { root } from "../io/syscalls.ts";
import type { DiskRequest } from "../disk-requests.ts";

const PROTECTED_FILE = "protected" as FileName;
const BYTES_MAX = 64 * 1024 * 1024; // A million paths of typical length.
const TAG = "lists";
const PATHS = validItemsOf(path);

export function* saveProtectedPaths(
  db: RootName,
  { paths }: DiskRequest<"save_protected">,
): StorageRoutine<void> {
  yield* replaceFile(yield* root(db), PROTECTED_FILE, encodeCbor([...paths]), TAG);
}

/** Reads the saved paths. A corrupt file is moved to a backup name, and counts as empty. */
export function* loadProtectedPaths(
  db: Handle,
  tag: string,
  report: BackupReporter,
): StorageRoutine<readonly VPath[]> {
  const contents = yield* readBoundedFile(db, PROTECTED_FILE, BYTES_MAX);
  if (contents.kind === "missing") return [];
  const paths = contents.kind === "bytes" ? decodeFile(PATHS, contents.bytes, contents.bytes.length) : null;
  if (paths !== null) return paths;
  const backup = yield* moveToBackup(db, PROTECTED_FILE, tag);
  report(`the record of the keep lists is unreadable: kept as ${backup}`, backup);
  return [];
}
