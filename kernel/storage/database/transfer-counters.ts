/**
 * Persists the transfer counters across restarts, as a CBOR map of [bytes, blocks] pairs. They are only statistics, so
 * lost counters restart at zero.
 */
import { encodeCbor } from "../../core/wire/cbor/codec.ts";
import { unsigned } from "../../core/wire/cbor/value-codecs.ts";
import { type BackupReporter, moveToBackup, readBoundedFile, replaceFile } from "../io/atomic-file.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { root } from "../io/syscalls.ts";
import type { DataAmount, DiskRequest, TransferCounters } from "../disk-requests.ts";
import { decodeFile, struct, tuple } from "../../core/wire/cbor/schema.ts";

export const TRANSFER_FILE = "transfer" as FileName;
const BYTES_MAX = 4096;
const TAG = "counters";
const ZERO_AMOUNT: DataAmount = { bytes: 0, blocks: 0 };
export const NO_TRANSFER: TransferCounters = {
  fetched: ZERO_AMOUNT,
  reused: ZERO_AMOUNT,
  linked: ZERO_AMOUNT,
  served: ZERO_AMOUNT,
};

const amount = tuple({ bytes: unsigned, blocks: unsigned });
const COUNTERS = struct({ fetched: amount, reused: amount, linked: amount, served: amount });

export function* saveTransfer(
  db: RootName,
  { transfer }: DiskRequest<"save_transfer">,
): StorageRoutine<void> {
  yield* replaceFile(yield* root(db), TRANSFER_FILE, encodeCbor(COUNTERS.encode(transfer)), TAG);
}

export function* loadTransfer(
  db: Handle,
  tag: string,
  report: BackupReporter,
): StorageRoutine<TransferCounters> {
  const contents = yield* readBoundedFile(db, TRANSFER_FILE, BYTES_MAX);
  if (contents.kind === "missing") return NO_TRANSFER;
  const transfer = contents.kind === "bytes" ? decodeFile(COUNTERS, contents.bytes) : null;
  if (transfer !== null) return transfer;
  const backup = yield* moveToBackup(db, TRANSFER_FILE, tag);
  // This text becomes the problem's `about` field, which scripts may match, so keep it stable.
  report(`transfer counters unreadable, start at 0; kept as ${backup}`, backup);
  return NO_TRANSFER;
}
