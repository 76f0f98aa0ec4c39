/**
 * Caches the index that was last read or uploaded for each cluster and path, in the user's cache directory.
 *
 * The next command then downloads and parses only the difference. The reconstructed index is verified against its own
 * digest, so a wrong entry costs only time. An entry is dropped when the current index is too small to replace it, or
 * every later read would checksum it in vain.
 */
import { existsSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { type PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { ParsedIndexText } from "../../../kernel/core/index/format/incremental-parse.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import {
  readScanCache,
  type ScanCacheLocation,
  writeScanCache,
} from "../../../kernel/storage/source/scan-cache-file.ts";
import { byteString } from "../../../kernel/core/base/text.ts";
import { selectFileSystem } from "../../disk/select-file-system.ts";
import type { RealFileSystem } from "../../disk/port/file-system.ts";
import type { ClusterAccess } from "../connection/cluster-access.ts";
import type { CachedIndex, RecentIndexes } from "./recent-indexes.ts";
import { createCacheDirectory, deleteCacheFile, touchCacheFile, indexCacheFileOf } from "./scan-cache.ts";
import { createSourceStorage, type SourceStorage } from "./source-storage.ts";

/** An index smaller than this is not cached, because downloading it in full is as fast as downloading a delta. */
const CACHED_BYTES_MIN = 64 * 1024;
const FOOTER_BYTES = 65;
/** One connection cannot keep more threads busy with hashing and writing. */
const DOWNLOAD_THREADS_MAX = 3;

/**
 * The cached index text to pass to a reader, and a storage wrapper that caches the index which the reader downloads.
 */
export type PathIndexCache = {
  readonly last: { readonly last?: Uint8Array };
  readonly storage: SourceStorage;
};

/** `hosts` identifies the cluster. They are those that the user named, even if the read was redirected to another server. */
export type IndexCacheKey = {
  readonly access: ClusterAccess;
  readonly hosts: readonly string[];
  readonly path: VPath;
};

type EntryLocation = {
  readonly file: ScanCacheLocation;
  readonly name: string;
  readonly recent: RecentIndexes;
};

let fileSystem: Promise<RealFileSystem> | null = null;

/** One instance serves all caches, because each use is synchronous. */
function cacheFileSystem(): Promise<RealFileSystem> {
  return (fileSystem ??= selectFileSystem());
}

function locateEntry({ access, hosts, path }: IndexCacheKey): EntryLocation | null {
  const { pool, port } = access;
  const file = indexCacheFileOf(pool.hosts ?? hosts, port, path);
  return file === null ? null : { file, name: join(file.directory, file.file), recent: pool.indexes };
}

/**
 * Opens the index cache for a path. Without a key, the cache directory is neither read nor written.
 *
 * @param isCurrent false if the reader requests a particular version, whose size says nothing about the current one
 */
export async function openIndexCache(key: IndexCacheKey | null, isCurrent: boolean): Promise<PathIndexCache> {
  const disk = await createSourceStorage(Math.min(DOWNLOAD_THREADS_MAX, availableParallelism()));
  const location = key && locateEntry(key);
  if (location === null) return { last: {}, storage: disk };
  const fs = await cacheFileSystem();
  let previous = location.recent.get(location.name) ?? readEntry(fs, location);
  const storage: SourceStorage = {
    ...disk,
    run(request, done) {
      const entry = previous;
      if (request.kind === "sum_index" && request.text === entry?.text) {
        if (entry.sums !== undefined) return void setImmediate(done, entry.sums);
        return disk.run(request, (result) => done((entry.sums = result)));
      }
      if (request.kind !== "check_index") return disk.run(request, done);
      const { text } = request;
      if (entry !== null && Buffer.compare(entry.text, text) === 0) {
        touchCacheFile(location.file);
        return void setImmediate(done, {
          ok: true,
          value: { kind: "index", index: restoreParsedIndex(entry) },
        });
      }
      const like = entry === null ? {} : { like: { text: entry.text, index: entry.index } };
      disk.run({ ...request, ...like }, (result) => {
        const index = result.ok && result.value.kind === "index" ? result.value.index : null;
        if (index !== null && isCacheable({ text, index }))
          previous = writeEntry(fs, location, { text, index });
        else if (index !== null && entry !== null && isCurrent) dropEntry(location);
        done(result);
      });
    },
  };
  return { last: previous === null ? {} : { last: previous.text }, storage };
}

/**
 * Caches an index that was just uploaded. The next command will usually find it on the servers, and need not download
 * or parse it.
 */
export async function cacheUploadedIndex(key: IndexCacheKey, uploaded: ParsedIndexText): Promise<void> {
  const location = isCacheable(uploaded) ? locateEntry(key) : null;
  if (location !== null) writeEntry(await cacheFileSystem(), location, uploaded);
}

/**
 * Drops the entry of a path whose new version has an index that is too small to cache.
 *
 * @param baseText the index that a change has read. If that was small too, the read has dropped the entry.
 */
export function dropReplacedIndex(
  key: IndexCacheKey,
  { textBytes }: PackedIndex,
  baseText?: Uint8Array,
): void {
  const wasSmall = baseText !== undefined && baseText.length < CACHED_BYTES_MIN;
  const location = textBytes < CACHED_BYTES_MIN && !wasSmall ? locateEntry(key) : null;
  if (location !== null) dropEntry(location);
}

function isCacheable({ text, index }: ParsedIndexText): boolean {
  return index.hashName === "blake2b/256" && text.length >= CACHED_BYTES_MIN;
}

function readEntry(fs: RealFileSystem, { file, name, recent }: EntryLocation): CachedIndex | null {
  if (!existsSync(name)) return null;
  const cached = runRoutine(fs, readScanCache(file));
  fs.closeRoots();
  if (cached === null || cached.text.length === 0) return null;
  const entry = { text: cached.text, index: cached.tree };
  recent.set(name, entry);
  return entry;
}

function writeEntry(
  fs: RealFileSystem,
  { file, name, recent }: EntryLocation,
  { text, index }: ParsedIndexText,
): CachedIndex {
  createCacheDirectory(file);
  runRoutine(fs, writeScanCache(file, { tree: index, stamps: new Uint32Array(), text }));
  fs.closeRoots();
  const entry = { text, index };
  recent.set(name, entry);
  return entry;
}

function dropEntry({ file, name, recent }: EntryLocation): void {
  recent.delete(name);
  if (existsSync(name)) deleteCacheFile(file);
}

/**
 * Rebuilds a parsed index without rehashing it. The text was verified before it was cached, and the cache file has its
 * own checksums.
 */
function restoreParsedIndex({ text, index }: ParsedIndexText): PackedIndex {
  const image = byteString(text.subarray(-FOOTER_BYTES, -1)) as string as ImageId;
  const totalBytes = index.sizes.reduce((sum, size) => sum + size, 0);
  return { ...index, image, totalBytes, textBytes: text.length };
}
