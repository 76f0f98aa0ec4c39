/**
 * Reads the modification times, in milliseconds, of the entries of a visible image.
 *
 * Each directory is opened once, and its files are examined in batches. The root directory carries the latest time of
 * all files (`file-times.ts`); the times of other directories are meaningless.
 */
import { KIND_LINK, type PackedIndex, TIME_BYTES } from "../index/packed.ts";
import { kindOf, sizeOf } from "../index/view.ts";
import { TIMES_ENTRIES } from "../wire/limits.ts";
import { usingTree } from "./base-directory.ts";
import { FILES_AT_ONCE, FsFailure, type Handle, type RootName, type StorageProgram } from "./call.ts";
import { checkpoint, listMounts, stat, statName, unless, unlessMounted, usingPath } from "./calls.ts";
import { loadIndex } from "./index-file.ts";
import { entryName, type Folder, foldersIn, modeOf, topOf } from "./layout.ts";
import { findNames, type NameFound, nthOf } from "./many-files.ts";
import type { DiskRequest } from "./request.ts";

/** Output buffer for the modification times of the entries [`from`, `to`). */
type Times = { readonly from: number; readonly to: number; readonly view: DataView };

export function* listTimes(
  db: RootName,
  { place, image, from }: DiskRequest<"list_times">,
): StorageProgram<Uint8Array> {
  const index = yield* loadIndex(db, image);
  const to = Math.min(index.entryCount, from + TIMES_ENTRIES);
  const bytes = new Uint8Array(Math.max(0, to - from) * TIME_BYTES);
  const times = { from, to, view: new DataView(bytes.buffer) };
  yield* usingTree(place, null, (tree) => lookAtAll(tree, index, times));
  return bytes;
}

function* lookAtAll(tree: Handle, index: PackedIndex, times: Times): StorageProgram<void> {
  if (times.from === 0) put(times, 0, (yield* stat(tree)).modifiedMs);
  yield* lookIn(tree, index, topOf(index), times);
}

function* lookIn(dir: Handle, index: PackedIndex, folder: Folder, times: Times): StorageProgram<void> {
  const last = Math.min(folder.end, times.to);
  for (let at = Math.max(folder.first, times.from); at < last; at += FILES_AT_ONCE)
    yield* lookAt(dir, index, at, Math.min(at + FILES_AT_ONCE, last), times);
  for (const inner of foldersIn(folder)) {
    if (inner.endBelow <= times.from || inner.first >= times.to) continue;
    const look = (handle: Handle): StorageProgram<void> => lookIn(handle, index, inner, times);
    yield* unlessMounted(unless("missing", usingPath(dir, [inner.name], look)));
  }
}

/** Records the times of a batch of at most `FILES_AT_ONCE` files and symbolic links in one directory. */
function* lookAt(
  dir: Handle,
  index: PackedIndex,
  from: number,
  to: number,
  times: Times,
): StorageProgram<void> {
  const names = Array.from({ length: to - from }, (_, nth) => entryName(index, from + nth));
  const many = yield* findNames(dir, names);
  for (const [nth, name] of names.entries()) {
    const found = many === null ? yield* unless("missing", statName(dir, name)) : nthOf(many, nth);
    if (found === null) continue;
    if (!isOther(found, index, from + nth)) put(times, from + nth, found.modifiedMs);
    else if (!(yield* listMounts(dir)).some((path) => path === `/${name}`))
      throw new FsFailure("io", "stat_names", `${name} differs`);
  }
  yield* checkpoint();
}

function isOther({ kind, size, mode }: NameFound, index: PackedIndex, at: number): boolean {
  if (kindOf(index, at) === KIND_LINK) return kind !== "link";
  return kind !== "file" || size !== sizeOf(index, at) || mode !== modeOf(index, at);
}

function put({ from, view }: Times, entry: number, ms: number): void {
  const at = (entry - from) * TIME_BYTES;
  const whole = Math.max(0, Math.floor(ms));
  view.setUint32(at, whole % TWO_TO_32, true);
  view.setUint32(at + 4, Math.floor(whole / TWO_TO_32), true);
}
const TWO_TO_32 = 2 ** 32;
