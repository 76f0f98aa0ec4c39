/** One version of a directory as a mount reads it: all names from its index, and its blocks as they are needed. */
import type { Origin } from "../../kernel/client/reader.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import type { Answer } from "./file-system.ts";

export type Version = {
  readonly index: PackedIndex;
  /** The index as it was sent. */
  readonly text: Uint8Array;
  readonly origin: Origin;
  /**
   * When each entry of the index was changed on the server that sent it, in milliseconds since 1970. 0 for folders and missing files; the root
   * has the latest time. Null: not asked for, or no server has said it.
   */
  readonly times: Float64Array | null;
  /**
   * The verified bytes of blocks that follow each other, one piece for each: from memory, from the cache on the disk, or from any
   * server. Rejects with an `ErrnoError`: `ESTALE` when no server has this version any more, `ETIMEDOUT` when none has answered in time,
   * `EACCES` when the servers refuse the user's keys, or `EIO`.
   * @param end  the block behind the last one of the file: nothing from there on is read ahead
   */
  read(first: number, count: number, end: number): Answer<readonly Uint8Array[]>;
  /** Nothing is read any more: its connections are closed. */
  close(): void;
};
