/** Hard-links a file of a committed image into a stage, after verifying that it matches its index entry. */
import type { PackedIndex } from "../../core/index/packed.ts";
import { hashesOf, sizeOf } from "../../core/index/accessors.ts";
import { equalBytes } from "../../core/base/text.ts";
import type { FileName, FileStat, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { link, stat, unless, unlink } from "../io/syscalls.ts";
import { digestFile } from "../io/hash-blocks.ts";
import { modeOf } from "../io/index-directories.ts";
import { inspectOpenFile, recordVerdicts, type VerifiedCacheMode } from "./verified-files.ts";

/**
 * Files with this many hard links are not linked again. The value stays safely below every file system's limit (65,000
 * on ext4).
 */
export const LINKS_MAX = 60_000;

/** Verifies an open file against its index entry, and updates its record if the verified-file cache is in use. */
export function* isLinkable(
  file: Handle,
  index: PackedIndex,
  entry: number,
  cache: VerifiedCacheMode | null,
): StorageRoutine<boolean> {
  const before = yield* stat(file);
  if (before.kind !== "file" || !before.own || before.links >= LINKS_MAX) return false;
  if (before.size !== sizeOf(index, entry) || before.mode !== modeOf(index, entry)) return false;
  const inspected = cache === null ? null : yield* inspectOpenFile(file, index, entry);
  if (cache === "trust" && inspected?.files[0]?.isVerified === true) return true;
  const isIntact = yield* hasContentOf(file, before, index, entry);
  if (inspected !== null) yield* recordVerdicts(inspected, [isIntact]);
  return isIntact;
}

/**
 * Reads a file and compares it with its index entry. Adding or removing a hard link changes only the ctime, but so does
 * a write that restores the mtime. A file whose ctime alone changes during the read is therefore read a second time.
 */
function* hasContentOf(
  file: Handle,
  before: FileStat,
  index: PackedIndex,
  entry: number,
): StorageRoutine<boolean> {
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
 * Links through the handle that was verified, so that the file cannot be swapped in between. A partial file from an
 * earlier attempt is deleted first, and `onRemoved` is called before anything else can fail.
 */
export function* linkOpenFile(
  file: Handle,
  dir: Handle,
  name: FileName,
  onRemoved: () => void,
): StorageRoutine<void> {
  if ((yield* unless("exists", link(file, dir, name))) !== null) return;
  yield* unlink(dir, name);
  onRemoved();
  yield* link(file, dir, name);
}
