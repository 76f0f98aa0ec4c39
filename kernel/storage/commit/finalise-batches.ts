/**
 * The fast path of `finalise-stage.ts`: finalises the two common kinds of files in batches, without opening them.
 *
 *   hard link with a matching record in the verified-file cache   keeps its time, and needs no further verification
 *   new file whose last write was a verified block                gets its modification time
 *
 * Any other file, and any file for which a batch fails, is left to the caller, which also reports the errors.
 */
import { SENTINEL_MTIME_SECONDS } from "../staging/block-io.ts";
import type { IndexDirectory } from "../io/index-directories.ts";
import type { FileName, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, orElse } from "../io/syscalls.ts";
import {
  type EntryBatch,
  hasMetadataOf,
  inspectEntries,
  inspectNames,
  unsettledBatchesOf,
} from "../reuse/verified-files.ts";
import { acceptSharedFile, assignNewFileTime, type FileTimes } from "./file-times.ts";

/** The parts of the commit's state that the batches update. `sync-tree.ts` describes most of the fields. */
export type BatchFinaliseState = {
  /** False if linked files must be read even if the cache has a record of them. */
  readonly trustsCache: boolean;
  readonly settled: Uint8Array;
  readonly files: Set<number>;
  readonly written: Uint32Array;
  /** Entries whose files are not hard links to those of the previous version. */
  readonly renewed: Set<number>;
  bytes: number;
};

/**
 * Finalises as many files of one directory as possible. Afterwards, each of those is set in `settled` or in `written`.
 * @param before  the same directory in the tree being replaced
 */
export function* finaliseInBatches(
  dir: Handle,
  before: Handle | null,
  directory: IndexDirectory,
  times: FileTimes,
  state: BatchFinaliseState,
): StorageRoutine<void> {
  for (const batch of unsettledBatchesOf(directory, state.settled)) {
    yield* finaliseBatch(dir, before, directory, batch, times, state);
    yield* checkpoint();
  }
}

function* finaliseBatch(
  dir: Handle,
  before: Handle | null,
  { index }: IndexDirectory,
  batch: EntryBatch,
  times: FileTimes,
  state: BatchFinaliseState,
): StorageRoutine<void> {
  const staged = yield* inspectEntries(dir, index, batch);
  const previous = before === null ? { files: [] } : yield* inspectNames(before, batch.names);
  if (staged === null || previous === null) return;
  const fresh: { entry: number; name: FileName; ms: number; size: number }[] = [];
  for (let nth = 0; nth < batch.entries.length; nth++) {
    const entry = batch.entries[nth] as number;
    const file = staged.files[nth] ?? null;
    const old = previous.files[nth] ?? null;
    if (file === null || !hasMetadataOf(file, index, entry)) continue;
    if (file.links === 1 && file.modified === SENTINEL_MTIME_SECONDS) {
      fresh.push({
        entry,
        name: batch.names[nth] as FileName,
        ms: assignNewFileTime(times, entry, old),
        size: file.size,
      });
    } else if (state.trustsCache && file.links > 1 && file.isVerified && acceptSharedFile(times, file, old)) {
      state.settled[entry] = 1;
      if (file.identity !== old?.identity) state.renewed.add(entry);
    }
  }
  if (fresh.length === 0 || !(yield* orElse(false, setTimesOf(dir, fresh)))) return;
  for (const { entry, ms, size } of fresh) {
    state.written[entry] = Math.floor(ms / 1_000);
    state.files.add(entry);
    state.renewed.add(entry);
    state.bytes += size;
  }
}

function* setTimesOf(dir: Handle, files: readonly { name: FileName; ms: number }[]): StorageRoutine<true> {
  yield { call: "set_times_names", dir, names: files.map(({ name }) => name), ms: files.map(({ ms }) => ms) };
  return true;
}
