/** Tracks FUSE lookup counts. A node is freed when its count reaches zero, unless it holds local changes. */
import { KIND_EXECUTABLE, KIND_LINK } from "../../../kernel/index/packed.ts";
import { kindOf, sizeOf } from "../../../kernel/index/view.ts";
import type { Ino } from "../file-system.ts";
import { isExecutable, modeOfKind } from "./modes.ts";
import { type Node, type Nodes, type Shown, targetOfEntry } from "./nodes.ts";

export function learn(nodes: Nodes, ino: Ino): void {
  const node = nodes.all.get(ino);
  if (node !== undefined) node.lookupCount += 1;
  else count(nodes, ino, 1);
}

/** Decrements a lookup count. Returns the node if this frees a node that was already unlinked. */
export function forget(nodes: Nodes, ino: Ino, times: number): Node | null {
  const node = nodes.all.get(ino);
  if (node === undefined) {
    count(nodes, ino, -times);
    return null;
  }
  node.lookupCount -= times;
  return dropUnknown(nodes, node);
}

/**
 * Frees a node that has no lookups and no local changes. Returns the node if it was unlinked, so that the caller can
 * release its data.
 */
export function dropUnknown(nodes: Nodes, node: Node): Node | null {
  if (node.lookupCount > 0 || node === nodes.root) return null;
  const { parent } = node;
  if (parent !== null && !isUntouched(nodes.mounted, node)) return null;
  nodes.all.delete(node.ino);
  if (node.kind === "directory" && nodes.byBase.get(node.base) === node) nodes.byBase.delete(node.base);
  if (parent === null) return node;
  parent.overrides.delete(node.name);
  dropUnknown(nodes, parent);
  return null;
}

/** The parent and name of one link to a node. Each hard link is checked separately. */
type AnyPlace = Pick<Node, "parent" | "name">;

/**
 * Returns true if the version has the same entry under the same name. For a directory, its contents are not compared.
 */
export function isOfVersion(shown: Shown, node: Node, { parent, name }: AnyPlace = node): boolean {
  if (parent === null) return node.kind === "directory" && node.base === 0;
  const entry = parent.base < 0 ? -1 : shown.names.find(parent.base, name);
  if (entry < 0) return false;
  if (node.kind === "directory") return node.base >= 0 && shown.names.entryOf(node.base) === entry;
  const kind = kindOf(shown.index, entry);
  if (node.kind === "link") return kind === KIND_LINK && targetOfEntry(shown, entry) === node.target;
  const { base, local, mode } = node;
  const isWhole = base?.mounted === shown && base.entry === entry && base.size === sizeOf(shown.index, entry);
  return isWhole && local === null && isExecutable(mode) === (kind === KIND_EXECUTABLE);
}

/** Returns true if the node differs in no way from the version's entry, so it can be dropped. */
function isUntouched(shown: Shown, node: Node): boolean {
  if (node.kind === "directory" && node.overrides.size > 0) return false;
  if (node.otherLinks.length > 0) return false;
  if (!isOfVersion(shown, node)) return false;
  return hasTimeAndMode(shown, node);
}

/** Returns true if the node's mtime and mode equal those of the version's entry with the same name. */
export function hasTimeAndMode(
  { index, names, modified }: Shown,
  node: Node,
  { parent, name }: AnyPlace = node,
): boolean {
  const entry = parent === null ? 0 : names.find(parent.base, name);
  return node.modifiedNs === modified[entry] && node.mode === modeOfKind(kindOf(index, entry));
}

function count({ mounted: shown, lookupCounts: known }: Nodes, ino: Ino, times: number): void {
  const entry = ino - shown.firstIno;
  if (entry > 0 && entry < known.length) known[entry] = Math.max(0, (known[entry] ?? 0) + times);
}
