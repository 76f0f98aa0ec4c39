/**
 * The interface through which a mount reads one version of a directory: the whole index up front, and blocks on demand.
 */
import type { IndexProvenance } from "../../../kernel/client/read/reader.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";

export type VersionReader = {
  readonly index: PackedIndex;
  /** The encoded index, as the server sent it. */
  readonly text: Uint8Array;
  readonly provenance: IndexProvenance;
  /**
   * The mtime of each entry on the server that sent the index, in milliseconds since the Unix epoch. It is 0 for
   * directories and missing files, and the root has the latest time. Null if the times were not requested, or no server
   * reported them.
   */
  readonly times: Float64Array | null;
  /**
   * Returns consecutive verified blocks, one buffer each, from memory, the disk cache or any server. Rejects with an
   * `ErrnoError`: `ESTALE` if no server has this version any more, `ETIMEDOUT` if none responds in time, `EACCES` if
   * the servers reject the user's keys, or `EIO`.
   * @param end  the number of the block after the file's last block, which limits read-ahead
   */
  read(first: number, count: number, end: number): MaybePromise<readonly Uint8Array[]>;
  /** Stops all reads and closes the version's connections. */
  close(): void;
};

/**
 * A result that is returned synchronously when possible, because allocating a promise would cost more than most
 * operations.
 */
export type MaybePromise<T> = T | Promise<T>;
