/** The folder of a tree's changes: its journal, and the data files that this needs. */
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
  /** A change is in the journal when it returns. */
  note(change: Change): void;
  /** Where no room is left, what was removed makes some. */
  withRoom<T>(run: () => T): T;
  /**
   * What is not needed any more goes, if it is much, or if the disk is full. Call it when the tree and its journal agree. Returns
   * whether there is more room now.
   */
  tidy(isFull: boolean): boolean;
  /** What survives a power cut: all names, and the bytes of one data file, or of all. */
  sync(content: number | "all" | null): void;
  /** No name leads to the node, and the system has forgotten it. */
  forgot(node: Node): void;
  /** The tree is that of this version, without changes. Returns after the disk has it. */
  begin(image: ImageId): void;
  /** Data files that no node has are removed. */
  clean(): void;
  close(): void;
};

/** Makes the changes that it has in the tree. Throws `EAGAIN` while another process has it open. */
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
  const { image } = nodes.shown.index;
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
    if (!isFull && !journal.isLong && !data.isFull) return false;
    try {
      data.sync(null);
      if (journal.isLong) journal.rewrite(nodes.shown.index.image, changesOf(nodes));
      else journal.sync();
    } catch (error) {
      if (osErrorName(error) !== null) return false; // the change itself is made; the next sync fails, too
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
    note: (change) => withRoom(() => journal.append(change, change.kind === "remove")),
    withRoom,
    tidy,
    sync,
    forgot(node) {
      if (node.kind !== "file" || node.local === null) return;
      data.drop(node.local.data, bytesIn(node.local.pieces));
    },
    begin: (next) => journal.rewrite(next, []),
    clean,
    close() {
      data.close();
      journal.close();
      closeQuietly(lock);
    },
  };
}
