/**
 * Reads the files of an old version for block deltas.
 *
 * The old version is only a cache. It may have been edited, replaced or deleted, and we do not hold its lock, so every
 * read error yields no bytes, and callers verify what they build from it.
 */
import type { ByteString } from "../../core/base/text.ts";
import { nameOf, type VPath } from "../../core/model/ids.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import type { Handle, StorageRoutine } from "../io/syscall-types.ts";
import { close, openFile, orElse, read } from "../io/syscalls.ts";
import { usingTreePath } from "../io/base-directory.ts";
import { type Base, liveTree } from "../io/trees.ts";

/** A tree in the base directory `base`. The file that was read last stays open, because reads come in runs. */
export type OldTree = {
  readonly base: Base;
  readonly path: VPath;
  current: { readonly file: ByteString; readonly handle: Handle | null } | null;
};

export function* usingOldTree<T>(
  base: Base,
  path: VPath,
  use: (tree: OldTree) => StorageRoutine<T>,
): StorageRoutine<T> {
  const tree: OldTree = { base, path, current: null };
  try {
    return yield* use(tree);
  } finally {
    yield* closeCurrent(tree);
  }
}

/** Reads a byte range. The result is shorter than `length` at the end of the file, and empty after any error. */
export function* readOld(
  tree: OldTree,
  file: ByteString,
  offset: number,
  length: number,
): StorageRoutine<Uint8Array> {
  if (tree.current?.file !== file) {
    yield* closeCurrent(tree);
    const [parts, live] = [[...partsOfPath(file)], liveTree(nameOf(tree.path))];
    const name = parts.pop() ?? live.entry;
    const opening = usingTreePath(tree.base, live, parts, (dir) => openFile(dir, name));
    tree.current = { file, handle: yield* orElse(null, opening) };
  }
  const { handle } = tree.current;
  return (handle === null ? null : yield* orElse(null, read(handle, offset, length))) ?? new Uint8Array(0);
}

function* closeCurrent(tree: OldTree): StorageRoutine<void> {
  const handle = tree.current?.handle ?? null;
  tree.current = null;
  if (handle !== null) yield* close(handle);
}
