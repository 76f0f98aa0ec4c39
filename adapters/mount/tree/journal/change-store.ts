/** Manages a mount's changes directory: the journal, and the data files that it refers to. */
import * as fs from "node:fs";
import { dirname } from "node:path";
import type { ImageId } from "../../../../kernel/core/model/ids.ts";
import { flockExclusive } from "../../../process/libc.ts";
import { closeQuietly, isDiskFull, osErrorName } from "../../../process/io/os-error.ts";
import { type DataFiles, openDataFiles } from "./data-files.ts";
import { fsyncDirectory, journalChangesFor, openJournal, readJournal } from "./journal.ts";
import type { JournalRecord } from "./journal-format.ts";
import type { TreeNode, NodeTable } from "../nodes.ts";
import { totalRangeBytes } from "../byte-ranges.ts";
import { compactedRecordsOf, replayJournal } from "./replay.ts";
import { syscall } from "./fs-errors.ts";

export type ChangeStore = {
  readonly data: DataFiles;
  /** Appends a change to the journal. */
  append(change: JournalRecord): void;
  /** Runs a write. If the disk is full, deletes unneeded data files and retries once. */
  retryIfDiskFull<T>(run: () => T): T;
  /**
   * Compacts the journal and deletes unneeded data files, if much space can be reclaimed or the disk is full. Call this
   * only when the tree matches the journal. Returns true if any data files were deleted.
   */
  reclaimSpace(isOutOfSpace: boolean): boolean;
  /**
   * Syncs the journal, which makes all directory changes durable. `content` selects the data files to sync too: one by
   * number, all, or none (null).
   */
  sync(content: number | "all" | null): void;
  /**
   * Releases the data file of a node that has been unlinked from every directory and that Linux no longer references.
   */
  release(node: TreeNode): void;
  /** Durably starts an empty journal for this version. */
  reset(image: ImageId): void;
  /** Deletes the data files that no node refers to. */
  deleteOrphans(): void;
  close(): void;
};

/** Opens the changes directory and replays its journal onto `nodes`. Throws `EAGAIN` if another process has it open. */
export function openChangeStore(directory: string, nodes: NodeTable): ChangeStore {
  syscall(() => fs.mkdirSync(directory, { recursive: true, mode: 0o700 }));
  const lock = syscall(() => fs.openSync(directory, "r"));
  try {
    flockExclusive(lock);
    // Syncing the journal does not make the entry of its directory durable.
    syscall(() => fsyncDirectory(dirname(directory)));
    return openLocked(directory, nodes, lock);
  } catch (error) {
    closeQuietly(lock);
    throw error;
  }
}

function openLocked(directory: string, nodes: NodeTable, lock: number): ChangeStore {
  const existing = readJournal(directory);
  const data = openDataFiles(directory);
  const journal = openJournal(directory, existing?.bytes ?? 0);
  const { image } = nodes.mounted.index;
  const changes = journalChangesFor(image, existing);
  replayJournal(nodes, changes);
  if (changes.length === 0) journal.rewrite(image, []);
  else sync(null);

  function sync(content: number | "all" | null): void {
    data.sync(content);
    journal.sync();
  }

  function deleteOrphans(): void {
    if (!journal.isRenameDurable) return;
    const needed = new Set<number>();
    for (const node of nodes.all.values())
      if (node.kind === "file" && node.local !== null) needed.add(node.local.data);
    data.keepOnly(needed);
  }
  deleteOrphans();

  function reclaimSpace(isOutOfSpace: boolean): boolean {
    if (!isOutOfSpace && !journal.needsCompaction && !data.needsSweep) return false;
    try {
      data.sync(null);
      if (journal.needsCompaction) journal.rewrite(nodes.mounted.index.image, compactedRecordsOf(nodes));
      else journal.sync();
    } catch (error) {
      // The change itself has succeeded. The next sync will report the I/O error.
      if (osErrorName(error) !== null) return false;
      throw error;
    }
    return journal.isRenameDurable && data.sweep();
  }

  function retryIfDiskFull<T>(run: () => T): T {
    try {
      return run();
    } catch (error) {
      if (!isDiskFull(error) || !reclaimSpace(true)) throw error;
      return run();
    }
  }

  return {
    data,
    append: (change) => retryIfDiskFull(() => journal.append(change, change.kind === "remove")),
    retryIfDiskFull,
    reclaimSpace,
    sync,
    release(node) {
      if (node.kind !== "file" || node.local === null) return;
      data.drop(node.local.data, totalRangeBytes(node.local.pieces));
    },
    reset: (next) => journal.rewrite(next, []),
    deleteOrphans,
    close() {
      data.close();
      journal.close();
      closeQuietly(lock);
    },
  };
}
