/**
 * Builds the draft for an upload by replaying a mount's journal. The directory must be unmounted, or its writes must be
 * on hold.
 */
import {
  KIND_DIRECTORY,
  KIND_EXECUTABLE,
  KIND_LINK,
  type PackedIndex,
} from "../../../kernel/index/packed.ts";
import { kindOf, sizeOf } from "../../../kernel/index/view.ts";
import type { ByteString } from "../../../kernel/text.ts";
import type { Draft, DraftEntry } from "../draft.ts";
import { closedPaths } from "./closed.ts";
import { dataPath } from "./data-files.ts";
import { changesOver, readJournal } from "./journal.ts";
import { list } from "./list.ts";
import { isExecutable } from "./modes.ts";
import { createNodes, type Node, type Nodes, showing, targetOfEntry } from "./nodes.ts";
import { isChanged, replay } from "./replay.ts";

/**
 * @param index  the index of the version on which the changes are based
 * @param changes  the mount's changes directory, which is only read
 */
export function readDraft(index: PackedIndex, changes: string): Draft {
  const nodes = createNodes(showing(index, null, 2, new BigInt64Array(index.entryCount)));
  replay(nodes, changesOver(index.image, readJournal(changes)));
  const entries: DraftEntry[] = [];

  function add(directory: Node | number, path: string): void {
    entries.push({ kind: "directory", path: (path === "" ? "/" : path) as ByteString });
    const inner: { readonly found: Node | number; readonly path: string }[] = [];
    for (const { name, found } of list(nodes, directory)) {
      const own = `${path}/${name}` as ByteString;
      const leaf = leafOf(nodes, found, own, changes);
      if (leaf === null) inner.push({ found, path: own });
      else entries.push(leaf);
    }
    for (const each of inner) add(each.found, each.path);
  }

  add(nodes.root, "");
  return { entries, isChanged: isChanged(nodes), privatePaths: closedPaths(nodes) };
}

/** Returns the draft entry for a file or link, or null for a directory. */
function leafOf(
  { mounted: shown }: Nodes,
  found: Node | number,
  path: ByteString,
  changes: string,
): DraftEntry | null {
  if (typeof found === "number") {
    const kind = kindOf(shown.index, found);
    if (kind === KIND_DIRECTORY) return null;
    if (kind === KIND_LINK) return { kind: "link", path, target: targetOfEntry(shown, found) };
    const size = sizeOf(shown.index, found);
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
