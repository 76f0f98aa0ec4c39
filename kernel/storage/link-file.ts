/** A file of a committed image becomes one of a stage as well, if it is what its index says. */
import type { PackedIndex } from "../index/packed.ts";
import { hashesOf, sizeOf } from "../index/view.ts";
import { equalBytes } from "../text.ts";
import type { FileName, FileStat, Handle, StorageProgram } from "./call.ts";
import { link, stat, unless, unlink } from "./calls.ts";
import { digestFile } from "./digest-range.ts";
import { modeOf } from "./layout.ts";

/** Below every file system's limit (ext4 65,000), and no thrashing at it. */
const LINKS_MAX = 60_000;

/**
 * Verifies an open file against its index entry. A new or removed hard link changes only the ctime, but so does a write that
 * restores the mtime. A file whose ctime alone changes during the read is therefore read a second time.
 * @param isTrusted  its size and mode are enough
 */
export function* isLinkable(
  file: Handle,
  index: PackedIndex,
  entry: number,
  isTrusted = false,
): StorageProgram<boolean> {
  const before = yield* stat(file);
  if (before.kind !== "file" || !before.own || before.links >= LINKS_MAX) return false;
  if (before.size !== sizeOf(index, entry) || before.mode !== modeOf(index, entry)) return false;
  if (isTrusted) return true;
  const digests = yield* digestFile(file, before.size, index.blockBytes, index.hashName);
  if (!equalBytes(digests, hashesOf(index, entry))) return false;
  const after = yield* stat(file);
  if (after.changed === before.changed) return after.size === before.size;
  if (!isSameExceptCtime(before, after)) return false;
  const again = yield* digestFile(file, before.size, index.blockBytes, index.hashName);
  return equalBytes(again, digests) && isSameExceptCtime(before, yield* stat(file));
}

function isSameExceptCtime(a: FileStat, b: FileStat): boolean {
  return a.size === b.size && a.modifiedMs === b.modifiedMs && a.mode === b.mode && a.own === b.own;
}

/**
 * Links through the handle that was read: what gets the name is what was digested. Some blocks of it from an earlier try go,
 * and count as gone before anything else can fail.
 */
export function* linkAt(
  file: Handle,
  dir: Handle,
  name: FileName,
  removed: () => void,
): StorageProgram<void> {
  if ((yield* unless("exists", linked(file, dir, name))) !== null) return;
  yield* unlink(dir, name);
  removed();
  yield* link(file, dir, name);
}

function* linked(file: Handle, dir: Handle, name: FileName): StorageProgram<true> {
  yield* link(file, dir, name);
  return true;
}
