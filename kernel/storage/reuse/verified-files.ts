/**
 * The verified-file cache, which lets an update link unchanged files without reading them.
 *
 * After a file has been verified and synced, we record its stat fingerprint (device, inode, size, mtime and ctime) with
 * a key derived from its block hashes. While that record matches, no process has written to the file or changed its mode
 * or owner, even if it restored the mtime, because every such change sets the ctime. Records belong to inodes, so they
 * serve all versions and paths that share a file.
 *
 * The cache cannot detect bit rot. A download therefore bypasses it when damage is suspected, and otherwise relies on
 * scrubbing. Any record may be missing, in which case the file is read once. The calls in this module never fail.
 */
import type { PackedIndex } from "../../core/index/packed.ts";
import { firstBlockOf, sizeOf } from "../../core/index/accessors.ts";
import { assert } from "../../core/base/assert.ts";
import { entryName, entryNames, type IndexDirectory, isRecycled, modeOf } from "../io/index-directories.ts";
import {
  BATCH_FILES_MAX,
  CONTENT_KEY_WORDS,
  type FileInspection,
  type FileName,
  type Handle,
  type InspectedFile,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import { orElse, perform } from "../io/syscalls.ts";

/**
 * How a request uses the cache. With `trust`, a file with a matching record is not read. With `refresh`, every file is
 * read, and its record is renewed or removed.
 */
export type VerifiedCacheMode = "trust" | "refresh";

/** Up to `BATCH_FILES_MAX` non-empty files of one directory of an index. */
export type EntryBatch = { readonly entries: readonly number[]; readonly names: readonly FileName[] };

/** The state on disk of a batch of files, and the content keys that the index expects of them. */
export type InspectedBatch = FileInspection & { readonly keys: Uint32Array };

/** @param entries  in ascending order */
export function batchesOf(index: PackedIndex, entries: readonly number[]): readonly EntryBatch[] {
  const batches: EntryBatch[] = [];
  for (let from = 0; from < entries.length; from += BATCH_FILES_MAX) {
    const part = entries.slice(from, from + BATCH_FILES_MAX);
    const first = part[0] as number;
    const end = first + part.length;
    const names =
      part.at(-1) === end - 1
        ? entryNames({ index, first, end })
        : part.map((entry) => entryName(index, entry));
    batches.push({ entries: part, names });
  }
  return batches;
}

/** Splits the non-empty files of a directory into batches, except those that are set to 1 in `settled`. */
export function unsettledBatchesOf(
  { index, first, end }: IndexDirectory,
  settled: Uint8Array,
): readonly EntryBatch[] {
  const entries: number[] = [];
  for (let at = first; at < end; at++)
    if (!isRecycled(settled, at) && sizeOf(index, at) > 0) entries.push(at);
  return batchesOf(index, entries);
}

/** Stats a batch of files and looks them up in the cache. Returns null after an error. */
export function* inspectEntries(
  dir: Handle,
  index: PackedIndex,
  { entries, names }: EntryBatch,
): StorageRoutine<InspectedBatch | null> {
  const keys = contentKeysOf(index, entries);
  const found = yield* inspectNames(dir, names, keys);
  return found === null ? null : { files: found.files, stamps: found.stamps, keys };
}

/** Like `inspectEntries`, for one open file. */
export function inspectOpenFile(
  file: Handle,
  index: PackedIndex,
  entry: number,
): StorageRoutine<InspectedBatch | null> {
  return inspectEntries(file, index, { entries: [entry], names: [] });
}

/** Stats a batch of names. Without `keys`, no file is reported as verified. Returns null after an error. */
export function* inspectNames(
  dir: Handle,
  names: readonly FileName[],
  keys: Uint32Array = NO_KEYS,
): StorageRoutine<FileInspection | null> {
  const found = yield* orElse(null, perform({ call: "inspect_names", dir, names, keys }));
  assert(
    found === null || (typeof found === "object" && "files" in found),
    "inspect_names returns an inspection",
  );
  return found;
}
const NO_KEYS = new Uint32Array(0);

/** Returns true if we own the file, and it has the size and mode of the entry. */
export function hasMetadataOf(file: InspectedFile, index: PackedIndex, entry: number): boolean {
  return file.own && file.size === sizeOf(index, entry) && file.mode === modeOf(index, entry);
}

/**
 * Records the files for which `isIntact` is true, and removes the records of the others. The files must have been
 * inspected before their content was verified, so that a write in between invalidates the record.
 */
export function* recordVerdicts(
  { files, stamps, keys }: InspectedBatch,
  isIntact: readonly boolean[],
): StorageRoutine<void> {
  const isVerified = files.map((file, nth) => file?.isCacheable === true && isIntact[nth] === true);
  yield* orElse(undefined, perform({ call: "record_verified", stamps, keys, isVerified }));
}

/**
 * Hard-links the inspected files for which `isWanted` is true. Returns 1 for each file that is now linked, and still has
 * the inode, size and mtime with which it was inspected.
 */
export function* linkInspectedFiles(
  from: Handle,
  to: Handle,
  names: readonly FileName[],
  { stamps }: FileInspection,
  isWanted: readonly boolean[],
): StorageRoutine<Uint8Array> {
  const linked = yield* orElse(
    new Uint8Array(0),
    perform({ call: "link_names", dir: from, toDir: to, names, stamps, isWanted }),
  );
  assert(linked instanceof Uint8Array, "link_names returns one byte per name");
  return linked;
}

/** Folds the first eight bytes of each block hash into one key per file. The fingerprint covers the file's size. */
export function contentKeysOf(index: PackedIndex, entries: readonly number[]): Uint32Array {
  const keys = new Uint32Array(entries.length * CONTENT_KEY_WORDS);
  const { hashes } = index;
  for (let nth = 0; nth < entries.length; nth++) {
    const entry = entries[nth] as number;
    let low = 0;
    let high = 0;
    for (let block = firstBlockOf(index, entry), end = firstBlockOf(index, entry + 1); block < end; block++) {
      low = Math.imul(low ^ (low >>> 15), 0x2c1b_3c6d) ^ wordAt(hashes, block * 32);
      high = Math.imul(high ^ (high >>> 15), 0x297a_2d39) ^ wordAt(hashes, block * 32 + 4);
    }
    keys[nth * CONTENT_KEY_WORDS] = low;
    keys[nth * CONTENT_KEY_WORDS + 1] = high;
  }
  return keys;
}

function wordAt(bytes: Uint8Array, at: number): number {
  return (
    (bytes[at] as number) |
    ((bytes[at + 1] as number) << 8) |
    ((bytes[at + 2] as number) << 16) |
    ((bytes[at + 3] as number) << 24)
  );
}
