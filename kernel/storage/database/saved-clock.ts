/**
 * The file `time` in the database, which holds a recent wall-clock reading so that startup can detect a clock change.
 *
 * It is a CBOR map with the time in milliseconds since 1970 and a checksum of it. A corrupt file is ignored. The file
 * also lists the directories whose keep list has ever been non-empty. An empty keep list is not trusted there, because
 * its writer may have been interrupted.
 */
import type { UnixMs } from "../../core/model/ids.ts";
import { equalBytes } from "../../core/base/text.ts";
import { encodeCbor } from "../../core/wire/cbor/codec.ts";
import { decodeFile, omitWhen, orElse, struct, validItemsOf } from "../../core/wire/cbor/schema.ts";
import { checksum, checksumOfCbor, text, unsigned } from "../../core/wire/cbor/value-codecs.ts";
import { type BackupReporter, moveToBackup, readBoundedFile, replaceFile } from "../io/atomic-file.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { root } from "../io/syscalls.ts";
import type { DiskRequest } from "../disk-requests.ts";
import type { PreviousRunState } from "../disk-results.ts";

export const TIME_FILE = "time" as FileName;
const BYTES_MAX = 256 * 1024; // The time and checksum take under 50 bytes, and each directory name at most 255.
const LISTED_MAX = 1_000; // Maximum number of directories with keep lists that the file records.
const TAG = "clock";
const FILE = struct({
  time: unsigned,
  check: checksum,
  listed: omitWhen(({ length }) => length === 0, orElse(validItemsOf(text), [])),
});

export function* saveTime(db: RootName, { time, listed }: DiskRequest<"save_time">): StorageRoutine<void> {
  const fields = FILE.encode({ time, check: checksumOfCbor(time), listed: listed.slice(0, LISTED_MAX) });
  yield* replaceFile(yield* root(db), TIME_FILE, encodeCbor(fields), TAG);
}

/**
 * Reads the saved clock. A corrupt file is moved to a backup name, and null is returned. A missing file means that no
 * server has run here.
 */
export function* loadTime(
  db: Handle,
  tag: string,
  report: BackupReporter,
): StorageRoutine<Pick<PreviousRunState, "ranUntil" | "listed"> | null> {
  const contents = yield* readBoundedFile(db, TIME_FILE, BYTES_MAX);
  if (contents.kind === "missing") return { ranUntil: null, listed: [] };
  const read = contents.kind === "bytes" ? decodeFile(FILE, contents.bytes) : null;
  if (read !== null && equalBytes(read.check, checksumOfCbor(read.time)))
    return { ranUntil: read.time as UnixMs, listed: read.listed };
  const backup = yield* moveToBackup(db, TIME_FILE, tag);
  // The text before the colon becomes the problem's `about` field, which scripts may match, so keep it stable.
  report(`when this server last ran is unreadable: kept as ${backup}`, backup);
  return null;
}
