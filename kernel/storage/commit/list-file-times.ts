/**
 * Reads the modification times, in milliseconds, of the entries of a visible image.
 *
 * Each directory is opened once, and its files are examined in batches. The root directory carries the latest time of
 * all files (`file-times.ts`); the times of other directories are meaningless.
 */
import { KIND_LINK, type PackedIndex, MTIME_BYTES } from "../../core/index/packed.ts";
import { kindOf, sizeOf } from "../../core/index/accessors.ts";
import { MTIMES_PER_RESPONSE } from "../../core/wire/limits.ts";
import { usingTree } from "../io/base-directory.ts";
import {
  BATCH_FILES_MAX,
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import { checkpoint, listMounts, stat, statName, unless, unlessMounted, usingPath } from "../io/syscalls.ts";
import { loadIndex } from "../database/index-file.ts";
import {
  entryName,
  type IndexDirectory,
  subdirectoriesIn,
  modeOf,
  rootDirectoryOf,
} from "../io/index-directories.ts";
import { tryStatNames, type EntryStat, entryStatAt } from "../io/batch-syscalls.ts";
import type { DiskRequest } from "../disk-requests.ts";

/** Output buffer for the modification times of the entries [`from`, `to`). */
type TimesBuffer = { readonly from: number; readonly to: number; readonly view: DataView };

export function* listTimes(
  db: RootName,
  { place, image, from }: DiskRequest<"list_times">,
): StorageRoutine<Uint8Array> {
  const index = yield* loadIndex(db, image);
  const to = Math.min(index.entryCount, from + MTIMES_PER_RESPONSE);
  const bytes = new Uint8Array(Math.max(0, to - from) * MTIME_BYTES);
  const times = { from, to, view: new DataView(bytes.buffer) };
  yield* usingTree(place, null, function* (tree) {
    if (from === 0) writeTime(times, 0, (yield* stat(tree)).modifiedMs);
    yield* collectDirectoryTimes(tree, index, rootDirectoryOf(index), times);
  });
  return bytes;
}

function* collectDirectoryTimes(
  dir: Handle,
  index: PackedIndex,
  directory: IndexDirectory,
  times: TimesBuffer,
): StorageRoutine<void> {
  const last = Math.min(directory.end, times.to);
  for (let at = Math.max(directory.first, times.from); at < last; at += BATCH_FILES_MAX)
    yield* collectBatchTimes(dir, index, at, Math.min(at + BATCH_FILES_MAX, last), times);
  for (const inner of subdirectoriesIn(directory)) {
    if (inner.endBelow <= times.from || inner.first >= times.to) continue;
    const collect = (handle: Handle): StorageRoutine<void> =>
      collectDirectoryTimes(handle, index, inner, times);
    yield* unlessMounted(unless("missing", usingPath(dir, [inner.name], collect)));
  }
}

/** Records the times of a batch of at most `BATCH_FILES_MAX` files and symbolic links in one directory. */
function* collectBatchTimes(
  dir: Handle,
  index: PackedIndex,
  from: number,
  to: number,
  times: TimesBuffer,
): StorageRoutine<void> {
  const names = Array.from({ length: to - from }, (_, nth) => entryName(index, from + nth));
  const batch = yield* tryStatNames(dir, names);
  for (const [nth, name] of names.entries()) {
    const found = batch === null ? yield* unless("missing", statName(dir, name)) : entryStatAt(batch, nth);
    if (found === null) continue;
    if (!differsFromIndex(found, index, from + nth)) writeTime(times, from + nth, found.modifiedMs);
    else if (!(yield* listMounts(dir)).some((path) => path === `/${name}`))
      throw new FsFailure("io", "stat_names", `${name} differs`);
  }
  yield* checkpoint();
}

function differsFromIndex({ kind, size, mode }: EntryStat, index: PackedIndex, at: number): boolean {
  if (kindOf(index, at) === KIND_LINK) return kind !== "link";
  return kind !== "file" || size !== sizeOf(index, at) || mode !== modeOf(index, at);
}

function writeTime({ from, view }: TimesBuffer, entry: number, ms: number): void {
  const at = (entry - from) * MTIME_BYTES;
  const whole = Math.max(0, Math.floor(ms));
  view.setUint32(at, whole % TWO_TO_32, true);
  view.setUint32(at + 4, Math.floor(whole / TWO_TO_32), true);
}
const TWO_TO_32 = 2 ** 32;
