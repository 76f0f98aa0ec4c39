/**
 * Detects files that a hook command has modified in a tree. Unchanged files of a new version are hard links into other
 * images, so writing to one corrupts those images too, even if its size stays the same.
 *
 * Each file gets one stat call, and is read only if its timestamps suggest a write. The server sets modification times
 * in whole milliseconds, which an ordinary write or a copied timestamp almost never produces. Adding or removing a hard
 * link changes only the ctime.
 */
import { KIND_LINK, type PackedIndex } from "../index/packed.ts";
import { kindOf, pathOf, sizeOf } from "../index/view.ts";
import type { ByteString } from "../text.ts";
import { usingTree } from "./base-directory.ts";
import type { FileName, FileStat, Handle, RootName, StorageProgram } from "./call.ts";
import { checkpoint, close, list, listMounts, statName, unlessMounted } from "./calls.ts";
import { folderBefore } from "./file-times.ts";
import { knownIndex } from "./index-file.ts";
import { entryName, type Folder, foldersIn, modeOf, topOf } from "./layout.ts";
import { isMounted, leadsToMount, type MountPoints } from "./mount-points.ts";
import type { DiskRequest, Written } from "./request.ts";
import { differs } from "./verify.ts";

const FILES_AT_ONCE = 64;
/** Maximum number of modified files, and of extra names, to report. A message needs only a few examples. */
const NAMED_MAX = 10;

type Found = { readonly [Kind in keyof Written]: ByteString[] };

export function* findWritten(
  db: RootName,
  { place, image, stage, since }: DiskRequest<"find_written">,
): StorageProgram<Written> {
  const index = yield* knownIndex(db, image);
  const found: Found = { files: [], others: [] };
  yield* unlessMounted(usingTree(place, stage, (tree) => lookInTree(tree, index, since, found)));
  return found;
}

function* lookInTree(tree: Handle, index: PackedIndex, since: number, found: Found): StorageProgram<void> {
  yield* lookIn(tree, index, topOf(index), since, found, yield* listMounts(tree));
}

function* lookIn(
  dir: Handle,
  index: PackedIndex,
  folder: Folder,
  since: number,
  found: Found,
  mounts: MountPoints,
): StorageProgram<void> {
  const names = new Set(yield* list(dir));
  for (let at = folder.first; at < folder.end && found.files.length < NAMED_MAX; at++) {
    if ((at - folder.first) % FILES_AT_ONCE === FILES_AT_ONCE - 1) yield* checkpoint();
    const name = entryName(index, at);
    const isListed = names.delete(name);
    if (isMounted(mounts, folder, name)) continue;
    if (!isListed || (yield* isOther(dir, name, index, at, since))) found.files.push(pathOf(index, at));
  }
  for (const inner of foldersIn(folder)) {
    if (found.files.length >= NAMED_MAX) continue;
    names.delete(inner.name);
    if (isMounted(mounts, folder, inner.name)) continue;
    const handle = yield* folderBefore(dir, inner.name);
    if (handle === null) {
      found.files.push(inner.prefix);
      continue;
    }
    try {
      yield* lookIn(handle, index, inner, since, found, mounts);
    } finally {
      yield* close(handle);
    }
  }
  // We stopped early, so the remaining names may still belong to the image.
  if (found.files.length >= NAMED_MAX) return;
  for (const name of [...names]
    .filter((each) => !leadsToMount(mounts, folder, each))
    .slice(0, NAMED_MAX - found.others.length))
    found.others.push(`${folder.prefix}${name}` as ByteString);
}

function* isOther(
  dir: Handle,
  name: FileName,
  index: PackedIndex,
  at: number,
  since: number,
): StorageProgram<boolean> {
  if (kindOf(index, at) !== KIND_LINK) {
    const file = yield* statName(dir, name);
    if (file.kind !== "file" || file.size !== sizeOf(index, at) || file.mode !== modeOf(index, at))
      return true;
    if (!wasWritten(file, since)) return false;
  }
  return yield* differs(dir, name, index, at);
}

function wasWritten({ modifiedMs, changedMs }: FileStat, since: number): boolean {
  return changedMs >= since && (modifiedMs >= since || !Number.isInteger(modifiedMs));
}
