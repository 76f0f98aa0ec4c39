/**
 * The file format of a client's scan cache, which holds a scanned source directory for its next upload, or an index
 * that the client has read.
 *
 * The file contains the arrays of the tree, the stat fingerprint of each entry, and the index text. A header gives the
 * length and hash of each part. If any part is corrupt or the format version differs, the whole file is treated as
 * absent.
 */
import type { IndexBody } from "../../core/index/builder.ts";
import { equalBytes } from "../../core/base/text.ts";
import {
  type FileName,
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import {
  createFile,
  digest,
  list,
  openFile,
  orElse,
  read,
  rename,
  root,
  setMode,
  stat,
  statName,
  unless,
  unlink,
  using,
  write,
} from "../io/syscalls.ts";
import { BLOCK_SIZES } from "../../core/index/block-size.ts";

/** The location of one source's scan cache: a file in a directory that is private to the user. */
export type ScanCacheLocation = { readonly directory: RootName; readonly file: FileName };

/**
 * The contents of a scan cache. `stamps` has `FINGERPRINT_WORDS` words per entry, zeroed if the fingerprint cannot be
 * trusted. `text` is empty for a very large index.
 */
export type CachedScan = {
  readonly tree: IndexBody;
  readonly stamps: Uint32Array;
  readonly text: Uint8Array;
};

/**
 * Size limit of one scan cache file, enough for 3 million blocks or 800,000 small files. A larger source is hashed
 * again for every upload.
 */
export const SCAN_CACHE_BYTES_MAX = 96 * 1024 * 1024;
/** Limits on the number and total size of all scan cache files. The oldest are evicted first. */
export const SCAN_CACHES_MAX = 32;
export const SCAN_CACHES_BYTES_MAX = 256 * 1024 * 1024;

const MODE = 0o600;
export const SCAN_CACHE_SUFFIX = ".digests";
const TEMPORARY_SUFFIX = ".new";
/** The file header: the magic number "cird", the format version, a byte-order marker and the block size. */
const headerOf = (blockBytes: number): readonly number[] => [0x64726963, 3, 0x01020304, blockBytes];
const HEADER_WORDS = 4;
/**
 * The typed arrays in a scan cache file, in the order in which they are stored. The widest element types come first, so
 * that every array is aligned.
 */
const ARRAYS = {
  sizes: Float64Array,
  stamps: Uint32Array,
  directoryStarts: Uint32Array,
  directoryOf: Uint32Array,
  nameStarts: Uint32Array,
  targetStarts: Uint32Array,
  firstBlocks: Uint32Array,
  hashes: Uint8Array,
  kinds: Uint8Array,
  directories: Uint8Array,
  names: Uint8Array,
  targets: Uint8Array,
  text: Uint8Array,
} as const;
type Arrays = Pick<IndexBody & CachedScan, keyof typeof ARRAYS>;
const NAMES = Object.keys(ARRAYS) as readonly (keyof Arrays)[];
const HASH_BYTES = 32;
const WORD_BYTES = 4;
const DIGESTS_OFFSET = Math.ceil((HEADER_WORDS + NAMES.length) / 2) * 2 * WORD_BYTES;
const DATA_OFFSET = DIGESTS_OFFSET + NAMES.length * HASH_BYTES;

/** Reads a scan cache file. Returns null if it is missing or unusable for any reason. */
export function* readScanCache({ directory, file }: ScanCacheLocation): StorageRoutine<CachedScan | null> {
  const dir = yield* orElse(null, root(directory));
  const bytes = dir === null ? null : yield* orElse(null, using(openFile(dir, file), readPrivateFile));
  return bytes === null ? null : yield* parse(bytes);
}

/** Reads the file only if it is private to this user, because another user could have forged its contents. */
function* readPrivateFile(file: Handle): StorageRoutine<Uint8Array | null> {
  const { kind, size, mode, own, isModeEmulated = false } = yield* stat(file);
  const isOurs = kind === "file" && own && (mode === MODE || isModeEmulated) && size <= SCAN_CACHE_BYTES_MAX;
  return isOurs ? yield* read(file, 0, size) : null;
}

function* parse(bytes: Uint8Array): StorageRoutine<CachedScan | null> {
  if (bytes.length < DATA_OFFSET) return null;
  const whole = bytes.byteOffset % 8 === 0 ? bytes : Uint8Array.from(bytes);
  const buffer = whole.buffer as ArrayBuffer;
  const words = new Uint32Array(buffer, whole.byteOffset, DIGESTS_OFFSET / WORD_BYTES);
  const blockBytes = BLOCK_SIZES.find((size) => headerOf(size).every((word, at) => words[at] === word));
  if (blockBytes === undefined) return null;
  const found: Partial<Record<keyof Arrays, unknown>> = {};
  let end = DATA_OFFSET;
  for (const [at, name] of NAMES.entries()) {
    const [start, count = 0] = [end, words[HEADER_WORDS + at]];
    end += count * ARRAYS[name].BYTES_PER_ELEMENT;
    if (end > whole.length) return null;
    const hash = yield* digest("blake2b/256", whole.subarray(start, end));
    if (!equalBytes(hash, whole.subarray(DIGESTS_OFFSET + at * HASH_BYTES).subarray(0, HASH_BYTES)))
      return null;
    found[name] = new ARRAYS[name](buffer, whole.byteOffset + start, count);
  }
  const { stamps, text, ...arrays } = found as Arrays;
  const counts = { entryCount: arrays.kinds.length, blockCount: arrays.hashes.length / HASH_BYTES };
  // The cached tree's `totalBytes` is left at 0, because the source walk computes the total from the entries that it
  // copies out of the cache.
  return {
    stamps,
    text,
    tree: { ...arrays, ...counts, hashName: "blake2b/256", blockBytes, totalBytes: 0 },
  };
}

/** Writes a scan cache file. Disk errors are ignored, because an upload works without the cache. */
export function* writeScanCache(
  location: ScanCacheLocation,
  { tree, stamps, text }: CachedScan,
): StorageRoutine<void> {
  const arrays: Arrays = { ...tree, stamps, text };
  const parts = NAMES.map((name) => bytesIn(arrays[name]));
  if (parts.reduce((sum, part) => sum + part.length, DATA_OFFSET) > SCAN_CACHE_BYTES_MAX) {
    if (text.length > 0) yield* writeScanCache(location, { tree, stamps, text: new Uint8Array() });
    return;
  }
  const header = new Uint8Array(DATA_OFFSET);
  header.set(
    bytesIn(Uint32Array.of(...headerOf(tree.blockBytes), ...NAMES.map((name) => arrays[name].length))),
  );
  for (const [at, part] of parts.entries())
    header.set(yield* digest("blake2b/256", part), DIGESTS_OFFSET + at * HASH_BYTES);
  yield* orElse(null, replace(location, [header, ...parts]));
}

function bytesIn({ buffer, byteOffset, byteLength }: ArrayBufferView): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}

/** Replaces the cache file without syncing it. The hashes in its header detect any damage from a power failure. */
function* replace(
  { directory, file }: ScanCacheLocation,
  parts: readonly Uint8Array[],
): StorageRoutine<void> {
  const dir = yield* root(directory);
  const temporary = `${file}${TEMPORARY_SUFFIX}` as FileName;
  yield* unless("missing", unlink(dir, temporary)); // A killed client may have left its temporary file behind.
  try {
    yield* using(createFile(dir, temporary), (handle) => fill(handle, parts));
    // Delete the old file first, because ext4 flushes a file immediately when it is renamed over another.
    yield* unless("missing", unlink(dir, file));
    yield* rename(dir, temporary, dir, file, "replace");
  } catch (failure) {
    if (failure instanceof FsFailure) yield* unless("missing", unlink(dir, temporary));
    throw failure;
  }
  yield* evictOldest(dir, file);
}

function* fill(handle: Handle, parts: readonly Uint8Array[]): StorageRoutine<void> {
  yield* setMode(handle, MODE);
  let end = 0;
  for (const part of parts) {
    yield* write(handle, end, part);
    end += part.length;
  }
}

/** Evicts the oldest cache files until the limits are met. The file that was just written is never evicted. */
function* evictOldest(dir: Handle, newest: FileName): StorageRoutine<void> {
  const others: { readonly name: FileName; readonly size: number; readonly modified: number }[] = [];
  for (const name of yield* list(dir)) {
    const isCacheFile =
      name !== newest &&
      (name.endsWith(SCAN_CACHE_SUFFIX) || name.endsWith(`${SCAN_CACHE_SUFFIX}${TEMPORARY_SUFFIX}`));
    const found = isCacheFile ? yield* unless("missing", statName(dir, name)) : null;
    if (found !== null) others.push({ name, size: found.size, modified: found.modified });
  }
  others.sort((a, b) => b.modified - a.modified);
  let bytes = (yield* statName(dir, newest)).size;
  for (const [at, { name, size }] of others.entries()) {
    bytes += size;
    if (at + 1 >= SCAN_CACHES_MAX || bytes > SCAN_CACHES_BYTES_MAX)
      yield* unless("missing", unlink(dir, name));
  }
}
