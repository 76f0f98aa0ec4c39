/**
 * The index that a command has read or uploaded last of each path, on a shelf in the user's cache folder. The next command asks servers only for
 * what differs from it, and parses only that. The text that is made of it counts by its own digest.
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

/** A shorter index is read as fast as its difference. */
const KEPT_BYTES_MIN = 64 * 1024;
const FOOTER_BYTES = 65;

/** `last`: for the configuration of a reader. `storage`: keeps the index that this reader gets. */
export type Remembering = { readonly last: { readonly last?: Uint8Array }; readonly storage: Storage };

/** @param keeps  false: nothing is read from the cache folder, or written to it */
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

/** A command has uploaded this index. The next one most often finds it on the servers, and has nothing to read or parse. */
export async function rememberUploaded(path: VPath, uploaded: Older): Promise<void> {
  const shelf = shelfOfPath(path);
  if (shelf !== null) keep(await createFileSystem(), shelf, uploaded);
}

/** False for an index that is not kept. */
function keep(fs: FileSystem, shelf: Shelf, { text, index: tree }: Older): boolean {
  if (tree.hashName !== "blake2b/256" || tree.blockBytes !== BLOCK_BYTES || text.length < KEPT_BYTES_MIN)
    return false;
  makeFolder(shelf);
  runProgram(fs, writeShelf(shelf, { tree, stamps: new Uint32Array(), text }));
  return true;
}

/** A kept text has had the digest of its footer, and the shelf has its own digests. */
function parsedOf({ text, index }: Older): PackedIndex {
  const image = byteString(text.subarray(-FOOTER_BYTES, -1)) as string as ImageId;
  const totalBytes = index.sizes.reduce((sum, size) => sum + size, 0);
  return { ...index, image, totalBytes, textBytes: text.length };
}
