/** The shared locks that other programs hold on trees. They outlast the server's process, but not a power cut. */
import type { FsCall } from "../../../../kernel/storage/io/syscall-types.ts";
import { descendants, type DirectoryNode, type Inode } from "./inodes.ts";

export type ReaderLocks = {
  /** Locks a tree, and returns the function that releases it. */
  hold(tree: DirectoryNode): () => void;
  isHeld(node: Inode): boolean;
  /** Records a call that is about to take an entry from a locked tree, or to change its time. */
  observe(call: FsCall, target: Inode): void;
  /** Describes the first such call since the last time, or returns null. */
  takeBreach(): string | null;
};

export function createReaderLocks(): ReaderLocks {
  const locks = new Set<{ readonly tree: DirectoryNode; readonly nodes: ReadonlySet<Inode> }>();
  let breach: string | null = null;
  return {
    hold(tree) {
      const lock = { tree, nodes: new Set([tree, ...descendants(tree).map(({ node }) => node)]) };
      locks.add(lock);
      return () => void locks.delete(lock);
    },
    isHeld: (node) => [...locks].some(({ tree }) => tree === node),
    observe(call, target) {
      for (const { nodes } of locks)
        if (nodes.has(target)) breach ??= `${call.call}${"name" in call ? ` of ${call.name}` : ""}`;
    },
    takeBreach() {
      const found = breach;
      breach = null;
      return found;
    },
  };
}
