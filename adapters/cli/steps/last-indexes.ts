/**
 * The index that a command has read last of each path, on a shelf in the user's cache folder. The next command asks servers only for
 * what differs from it, and parses only that. The text that is made of it counts by its own digest.
 */
import type { VPath } from "../../../kernel/ids.ts";
import { runProgram } from "../../../kernel/storage/run.ts";
import { readShelf, writeShelf } from "../../../kernel/storage/shelf-file.ts";
import { createFileSystem } from "../../disk/file-system.ts";
import type { Storage } from "../../port.ts";
import { makeFolder, renewShelf, shelfOfPath } from "./shelves.ts";
import { createSourceStorage } from "./source-storage.ts";

/** A shorter index is read as fast as its difference. */
const KEPT_BYTES_MIN = 64 * 1024;

/** `last`: for the configuration of a reader. `storage`: keeps the index that this reader gets. */
export type Remembering = { readonly last: { readonly last?: Uint8Array }; readonly storage: Storage };

/** @param keeps  false: nothing is read from the cache folder, or written to it */
export async function remembering(path: VPath, keeps: boolean): Promise<Remembering> {
  const disk = await createSourceStorage(1);
  const shelf = keeps ? shelfOfPath(path) : null;
  if (shelf === null) return { last: {}, storage: disk };
  const fs = await createFileSystem();
  const kept = runProgram(fs, readShelf(shelf));
  let like = kept === null || kept.text.length === 0 ? null : { text: kept.text, index: kept.tree };
  const storage: Storage = {
    run(request, done) {
      if (request.kind !== "check_index") return disk.run(request, done);
      const { text } = request;
      disk.run(like === null ? request : { ...request, like }, (result) => {
        const tree = result.ok && result.value.kind === "index" ? result.value.index : null;
        if (like !== null && Buffer.compare(like.text, text) === 0) renewShelf(shelf);
        else if (tree?.hashName === "blake2b/256" && text.length >= KEPT_BYTES_MIN) {
          makeFolder(shelf);
          runProgram(fs, writeShelf(shelf, { tree, stamps: new Uint32Array(), text }));
          like = { text, index: tree };
        }
        done(result);
      });
    },
  };
  return { last: like === null ? {} : { last: like.text }, storage };
}
