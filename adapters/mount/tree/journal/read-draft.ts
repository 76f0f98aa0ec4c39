/**
 * Builds the draft for an upload by replaying a mount's journal. The directory must be unmounted, or its writes must be
 * on hold.
 */
import {
  KIND_DIRECTORY,
  KIND_EXECUTABLE,
  KIND_LINK,
  type PackedIndex,
} from "../../../../kernel/core/index/packed.ts";
import { kindOf, sizeOf } from "../../../../kernel/core/index/accessors.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import type { Draft, DraftEntry } from "../../commit/draft.ts";
import { findPrivateModes } from "../changes/permission-exposure.ts";
import { dataPath } from "./data-files.ts";
import { journalChangesFor, readJournal } from "./journal.ts";
import { listChildren } from "../list-directory.ts";
import { isExecutable } from "../file-modes.ts";
import {
  createNodeTable,
  type TreeNode,
  type NodeTable,
  createMountedVersion,
  targetOfEntry,
} from "../nodes.ts";
import { hasLocalChanges, replayJournal } from "./replay.ts";

/**
 * @param index  the index of the version on which the changes are based
 * @param changes  the mount's changes directory, which is only read
 */
export function readDraft(index: PackedIndex, changes: string): Draft {
  const nodes = createNodeTable(createMountedVersion(index, null, 2, new BigInt64Array(index.entryCount)));
  replayJournal(nodes, journalChangesFor(index.image, readJournal(changes)));
  const entries: DraftEntry[] = [];

  function add(directory: TreeNode | number, path: string): void {
    entries.push({ kind: "directory", path: (path === "" ? "/" : path) as ByteString });
    const subdirectories: { readonly found: TreeNode | number; readonly path: string }[] = [];
    for (const { name, found } of listChildren(nodes, directory)) {
      const childPath = `${path}/${name}` as ByteString;
      const leaf = leafOf(nodes, found, childPath, changes);
      if (leaf === null) subdirectories.push({ found, path: childPath });
      else entries.push(leaf);
    }
    for (const each of subdirectories) add(each.found, each.path);
  }

  add(nodes.root, "");
  return { entries, isChanged: hasLocalChanges(nodes), privateModes: findPrivateModes(nodes) };
}

/** Returns the draft entry for a file or link, or null for a directory. */
function leafOf(
  { mounted }: NodeTable,
  found: TreeNode | number,
  path: ByteString,
  changes: string,
): DraftEntry | null {
  if (typeof found === "number") {
    const kind = kindOf(mounted.index, found);
    if (kind === KIND_DIRECTORY) return null;
    if (kind === KIND_LINK) return { kind: "link", path, target: targetOfEntry(mounted, found) };
    const size = sizeOf(mounted.index, found);
    const base = { entry: found, size };
    return { kind: "file", path, executable: kind === KIND_EXECUTABLE, size, base, local: null };
  }
  if (found.kind === "directory") return null;
  if (found.kind === "link") return { kind: "link", path, target: found.target };
  const { mode, size, base, local } = found;
  return {
    kind: "file",
    path,
    executable: isExecutable(mode),
    size,
    base: base === null || base.size === 0 ? null : { entry: base.entry, size: base.size },
    local:
      local === null || local.pieces.length === 0
        ? null
        : { file: dataPath(changes, local.data), pieces: local.pieces },
  };
}
