/**
 * Caches the index that was last read or uploaded for each path, in the user's cache directory.
 *
 * The next command then downloads and parses only the difference. The reconstructed index is verified against its own
 * digest.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../../kernel/core/index/packed.ts";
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
import { createCacheDirectory, touchCacheFile, indexCacheFileOf } from "./scan-cache.ts";
import { createSourceStorage, type SourceStorage } from "./source-storage.ts";

/** An index smaller than this is not cached, because downloading it in full is as fast as downloading a delta. */
const CACHED_BYTES_MIN = 64 * 1024;
const FOOTER_BYTES = 65;

/**
 * The cached index text to pass to a reader, and a storage wrapper that caches the index which the reader downloads.
 */
export type PathIndexCache = {
  readonly last: { readonly last?: Uint8Array };
  readonly storage: SourceStorage;
};

let fileSystem: Promise<RealFileSystem> | null = null;

/** One instance serves all caches, because each use is synchronous. */
function cacheFileSystem(): Promise<RealFileSystem> {
  return (fileSystem ??= selectFileSystem());
}

/** Opens the index cache for a path. If `isEnabled` is false, the cache directory is neither read nor written. */
export async function openIndexCache(path: VPath, isEnabled: boolean): Promise<PathIndexCache> {
  const disk = await createSourceStorage(1);
  const cacheFile = isEnabled ? indexCacheFileOf(path) : null;
  if (cacheFile === null) return { last: {}, storage: disk };
  const fs = await cacheFileSystem();
  const cached = existsSync(join(cacheFile.directory, cacheFile.file))
    ? runRoutine(fs, readScanCache(cacheFile))
    : null;
  fs.closeRoots();
  let previous: ParsedIndexText | null =
    cached === null || cached.text.length === 0 ? null : { text: cached.text, index: cached.tree };
  const storage: SourceStorage = {
    ...disk,
    run(request, done) {
      if (request.kind !== "check_index") return disk.run(request, done);
      const { text } = request;
      if (previous !== null && Buffer.compare(previous.text, text) === 0) {
        touchCacheFile(cacheFile);
        return void setImmediate(done, {
          ok: true,
          value: { kind: "index", index: restoreParsedIndex(previous) },
        });
      }
      disk.run(previous === null ? request : { ...request, like: previous }, (result) => {
        const index = result.ok && result.value.kind === "index" ? result.value.index : null;
        if (index !== null && writeToCache(fs, cacheFile, { text, index })) previous = { text, index };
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
export async function cacheUploadedIndex(path: VPath, uploaded: ParsedIndexText): Promise<void> {
  const cacheFile = uploaded.text.length < CACHED_BYTES_MIN ? null : indexCacheFileOf(path);
  if (cacheFile !== null) writeToCache(await cacheFileSystem(), cacheFile, uploaded);
}

/** Writes an index to the cache. Returns false if the index is too small or has an unsupported format. */
function writeToCache(
  fs: RealFileSystem,
  cacheFile: ScanCacheLocation,
  { text, index: tree }: ParsedIndexText,
): boolean {
  if (tree.hashName !== "blake2b/256" || tree.blockBytes !== BLOCK_BYTES || text.length < CACHED_BYTES_MIN)
    return false;
  createCacheDirectory(cacheFile);
  runRoutine(fs, writeScanCache(cacheFile, { tree, stamps: new Uint32Array(), text }));
  fs.closeRoots();
  return true;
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
