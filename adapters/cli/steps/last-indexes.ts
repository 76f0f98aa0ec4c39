/**
 * Caches the index that was last read or uploaded for each path, in the user's cache directory.
 *
 * The next command then downloads and parses only the difference. The reconstructed index is verified against its own
 * digest.
 */
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../../kernel/index/packed.ts";
import type { Older } from "../../../kernel/index/parse-alike.ts";
import type { FileSystem } from "../../../kernel/storage/call.ts";
import { runProgram } from "../../../kernel/storage/run.ts";
import { readShelf, type Shelf, writeShelf } from "../../../kernel/storage/shelf-file.ts";
import { byteString } from "../../../kernel/text.ts";
import { createFileSystem } from "../../disk/file-system.ts";
import type { Storage } from "../../port.ts";
import { makeFolder, renewShelf, shelfOfPath } from "./shelves.ts";
import { createSourceStorage } from "./source-storage.ts";

/** Smaller indexes are not cached, because downloading them in full is as fast as downloading a delta. */
const KEPT_BYTES_MIN = 64 * 1024;
const FOOTER_BYTES = 65;

/**
 * The cached index text to pass to a reader, and a storage wrapper that caches the index which the reader downloads.
 */
export type Remembering = { readonly last: { readonly last?: Uint8Array }; readonly storage: Storage };

/** Opens the index cache for a path. If `keeps` is false, the cache directory is neither read nor written. */
export async function remembering(path: VPath, keeps: boolean): Promise<Remembering> {
  const disk = await createSourceStorage(1);
  const shelf = keeps ? shelfOfPath(path) : null;
  if (shelf === null) return { last: {}, storage: disk };
  const fs = await createFileSystem();
  const kept = runProgram(fs, readShelf(shelf));
  let like: Older | null =
    kept === null || kept.text.length === 0 ? null : { text: kept.text, index: kept.tree };
  const storage: Storage = {
    run(request, done) {
      if (request.kind !== "check_index") return disk.run(request, done);
      const { text } = request;
      if (like !== null && Buffer.compare(like.text, text) === 0) {
        renewShelf(shelf);
        return void setImmediate(done, { ok: true, value: { kind: "index", index: parsedOf(like) } });
      }
      disk.run(like === null ? request : { ...request, like }, (result) => {
        const index = result.ok && result.value.kind === "index" ? result.value.index : null;
        if (index !== null && keep(fs, shelf, { text, index })) like = { text, index };
        done(result);
      });
    },
  };
  return { last: like === null ? {} : { last: like.text }, storage };
}

/**
 * Caches an index that was just uploaded. The next command will usually find it on the servers, and need not download
 * or parse it.
 */
export async function rememberUploaded(path: VPath, uploaded: Older): Promise<void> {
  const shelf = shelfOfPath(path);
  if (shelf !== null) keep(await createFileSystem(), shelf, uploaded);
}

/** Writes an index to the cache. Returns false if the index is too small or has an unsupported format. */
function keep(fs: FileSystem, shelf: Shelf, { text, index: tree }: Older): boolean {
  if (tree.hashName !== "blake2b/256" || tree.blockBytes !== BLOCK_BYTES || text.length < KEPT_BYTES_MIN)
    return false;
  makeFolder(shelf);
  runProgram(fs, writeShelf(shelf, { tree, stamps: new Uint32Array(), text }));
  return true;
}

/**
 * Rebuilds a parsed index without rehashing it. The text was verified before it was cached, and the cache file has its
 * own checksums.
 */
function parsedOf({ text, index }: Older): PackedIndex {
  const image = byteString(text.subarray(-FOOTER_BYTES, -1)) as string as ImageId;
  const totalBytes = index.sizes.reduce((sum, size) => sum + size, 0);
  return { ...index, image, totalBytes, textBytes: text.length };
}
