/**
 * Finds the files of a spare tree that another process has modified, so that recycling leaves them behind.
 *
 * Each file that recycling would move costs one stat call, which is compared with the verified-file cache
 * (`verified-files.ts`). A file that does not match loses its age, and so do the directories above it. The ordinary route
 * then reads the file, and links or downloads it.
 */
import { assert } from "../../core/base/assert.ts";
import { KIND_LINK } from "../../core/index/packed.ts";
import { hasSubdirectories, type IndexDirectory, modeOf, subdirectoriesIn } from "../io/index-directories.ts";
import type { FileName, FsCall, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { apart, checkpoint, close, orElse, perform } from "../io/syscalls.ts";
import { openPreviousDirectory } from "../commit/file-times.ts";
import { resetAge } from "./file-generations.ts";
import { contentKeysOf } from "./verified-files.ts";

/** Number of files, or of directories, examined between checkpoints. */
const NAMES_PER_CHECKPOINT = 256;

/** The entries whose age is at least `ageMin` are those that the spare tree shares with the new version. */
type SharedEntries = { readonly ages: Uint8Array; readonly ageMin: number };

/** Resets the age of every modified file in or below the spare tree's directory `dir`. */
export function* excludeModifiedFiles(
  dir: Handle,
  directory: IndexDirectory,
  shared: SharedEntries,
): StorageRoutine<void> {
  yield* checkFiles(dir, null, directory, shared);
  let count = 0;
  for (const inner of subdirectoriesIn(directory)) {
    if (++count % NAMES_PER_CHECKPOINT === 0) yield* checkpoint();
    // An image may have one directory per file, so the port opens a leaf directory itself.
    if (!hasSubdirectories(inner)) {
      yield* checkFiles(dir, inner.name, inner, shared);
      continue;
    }
    const opened = yield* openPreviousDirectory(dir, inner.name);
    if (opened === null) continue;
    try {
      yield* apart(excludeModifiedFiles(opened, inner, shared));
    } finally {
      yield* close(opened);
    }
  }
  yield* checkpoint();
}

function* checkFiles(
  dir: Handle,
  subdirectory: FileName | null,
  { index, first, end }: IndexDirectory,
  { ages, ageMin }: SharedEntries,
): StorageRoutine<void> {
  for (let from = first; from < end; from += NAMES_PER_CHECKPOINT) {
    if (from > first) yield* checkpoint();
    const entries: number[] = [];
    // A symbolic link cannot be modified in place, and replacing one changes the fingerprint of its directory.
    for (let at = from; at < Math.min(end, from + NAMES_PER_CHECKPOINT); at++)
      if ((ages[at] as number) >= ageMin && index.kinds[at] !== KIND_LINK) entries.push(at);
    if (entries.length === 0) continue;
    const call: FsCall = {
      call: "find_modified",
      dir,
      subdirectory,
      index,
      entries,
      modes: entries.map((at) => modeOf(index, at)),
      keys: contentKeysOf(index, entries),
    };
    const found = yield* orElse(null, perform(call));
    assert(found === null || found instanceof Uint32Array, "find_modified returns entry numbers");
    for (const entry of found ?? entries) resetAge(index, ages, entry);
  }
}
