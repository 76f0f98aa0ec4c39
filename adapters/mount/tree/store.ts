/** Manages a mount's changes directory: the journal, and the data files that it refers to. */
import * as fs from "node:fs";
import type { ImageId } from "../../../kernel/ids.ts";
import { flockExclusive } from "../../disk/libc.ts";
import { closeQuietly, isDiskFull, osErrorName } from "../../os-error.ts";
import { type DataFiles, openDataFiles } from "./data-files.ts";
import { changesOver, openJournal, readJournal } from "./journal.ts";
import type { Change } from "./journal-lines.ts";
import type { Node, Nodes } from "./nodes.ts";
import { bytesIn } from "./pieces.ts";
import { changesOf, replay } from "./replay.ts";
import { syscall } from "./syscall.ts";

export type Store = {
  readonly data: DataFiles;
  /** Appends a change to the journal. */
  append(change: Change): void;
  /** Runs a write. If the disk is full, deletes unneeded data files and retries once. */
  retryIfDiskFull<T>(run: () => T): T;
  /**
   * Compacts the journal and deletes unneeded data files, if much space can be reclaimed or the disk is full. Call this
   * only when the tree matches the journal. Returns true if any data files were deleted.
   */
  reclaimSpace(isFull: boolean): boolean;
  /** Makes all directory changes durable, together with the content of one data file or of all of them. */
  sync(content: number | "all" | null): void;
  /** Releases the data file of a node that has neither names nor FUSE lookups left. */
  release(node: Node): void;
  /** Durably starts an empty journal for this version. */
  reset(image: ImageId): void;
  /** Deletes the data files that no node refers to. */
  deleteOrphans(): void;
  close(): void;
};

/** Opens the changes directory and replays its journal onto `nodes`. Throws `EAGAIN` if another process has it open. */
export function openStore(folder: string, nodes: Nodes): Store {
  syscall(() => fs.mkdirSync(folder, { recursive: true, mode: 0o700 }));
  const lock = syscall(() => fs.openSync(folder, "r"));
  try {
    flockExclusive(lock);
    return openLocked(folder, nodes, lock);
  } catch (error) {
    closeQuietly(lock);
    throw error;
  }
}

function openLocked(folder: string, nodes: Nodes, lock: number): Store {
  const before = readJournal(folder);
  const data = openDataFiles(folder);
  const journal = openJournal(folder, before?.bytes ?? 0);
  const { image } = nodes.mounted.index;
  const changes = changesOver(image, before);
  replay(nodes, changes);
  if (changes.length === 0) journal.rewrite(image, []);
  else sync(null);

  function sync(content: number | "all" | null): void {
    data.sync(content);
    journal.sync();
  }

  function clean(): void {
    if (!journal.isRenameDurable) return;
    const needed = new Set<number>();
    for (const node of nodes.all.values())
      if (node.kind === "file" && node.local !== null) needed.add(node.local.data);
    data.keepOnly(needed);
  }
  clean();

  function tidy(isFull: boolean): boolean {
    if (!isFull && !journal.needsCompaction && !data.needsSweep) return false;
    try {
      data.sync(null);
      if (journal.needsCompaction) journal.rewrite(nodes.mounted.index.image, changesOf(nodes));
      else journal.sync();
    } catch (error) {
      // The change itself has succeeded. The next sync will report the I/O error.
      if (osErrorName(error) !== null) return false;
      throw error;
    }
    return journal.isRenameDurable && data.sweep();
  }

  function withRoom<T>(run: () => T): T {
    try {
      return run();
    } catch (error) {
      if (!isDiskFull(error) || !tidy(true)) throw error;
      return run();
    }
  }

  return {
    data,
    append: (change) => withRoom(() => journal.append(change, change.kind === "remove")),
    retryIfDiskFull: withRoom,
    reclaimSpace: tidy,
    sync,
    release(node) {
      if (node.kind !== "file" || node.local === null) return;
      data.drop(node.local.data, bytesIn(node.local.pieces));
    },
    reset: (next) => journal.rewrite(next, []),
    deleteOrphans: clean,
    close() {
      data.close();
      journal.close();
      closeQuietly(lock);
    },
  };
}
