/**
 * Reports how each entry of a simulated disk would be affected by a power cut. The report covers every name that is
 * visible, or that a power cut could restore.
 */
import type { FileName } from "../../../../kernel/storage/io/syscall-types.ts";
import { applyDirectoryEdit, type DirectoryNode, type Inode } from "../state/inodes.ts";
import { equalFileBytes } from "../state/file-bytes.ts";
import { type DirectoryOperation, entriesIn } from "./power-loss.ts";
import { getOrCreate } from "../../../invariants/tables.ts";

/**
 * How a power cut could affect an entry:
 *
 * - `durable`: not at all.
 * - `bytes_volatile`: the name survives, but some data may be stale, torn or zeroed.
 * - `name_volatile`: the name may disappear, or refer to a different file.
 * - `removed_volatile`: the entry was deleted, but may reappear.
 */
export type Durability = "durable" | "bytes_volatile" | "name_volatile" | "removed_volatile";

export type EntryDurability = {
  /** Path relative to the root directory, such as `a/b`. */
  readonly path: string;
  readonly kind: Inode["kind"];
  /** The visible size of a file, or 0 for other kinds of entry. */
  readonly bytes: number;
  readonly durability: Durability;
};

type Entries = ReadonlyMap<FileName, Inode>;

/**
 * Returns the durability of every entry, sorted by path. `operations` is the log of directory changes not yet applied
 * to `base`.
 */
export function listEntryDurability(
  root: DirectoryNode,
  operations: readonly DirectoryOperation[],
): readonly EntryDurability[] {
  const durable = new Map<DirectoryNode, Map<FileName, Inode>>();
  /** For each directory, the names that have unsynced changes, and the last inode that each name referred to. */
  const pending = new Map<DirectoryNode, Map<FileName, Inode>>();
  for (const { edits, synced } of operations) {
    for (const edit of edits) {
      const node = edit.to ?? edit.from;
      if (synced) applyDirectoryEdit(entriesIn(durable, edit.dir), edit);
      else if (node !== null) getOrCreate(pending, edit.dir, () => new Map()).set(edit.name, node);
    }
  }
  const durableOf = (dir: DirectoryNode): Entries => durable.get(dir) ?? dir.base;
  const out: EntryDurability[] = [];
  walk(root, root, "");
  return out.toSorted((a, b) => (a.path < b.path ? -1 : 1));

  /**
   * Recursively compares a directory as processes see it with its durable state. Either is null if the directory does
   * not exist in that view.
   */
  function walk(visible: DirectoryNode | null, durableDir: DirectoryNode | null, prefix: string): void {
    const visibleEntries: Entries = visible?.entries ?? new Map();
    const durableEntries: Entries = durableDir === null ? new Map() : durableOf(durableDir);
    const unsynced = new Map(
      [visible, durableDir].flatMap((dir) => (dir === null ? [] : [...(pending.get(dir) ?? [])])),
    );
    for (const name of new Set([...visibleEntries.keys(), ...durableEntries.keys(), ...unsynced.keys()])) {
      const [node, old] = [visibleEntries.get(name), durableEntries.get(name)];
      const entry = node ?? old ?? unsynced.get(name);
      if (entry === undefined) continue;
      const path = prefix + name;
      const bytes = entry.kind === "file" ? entry.bytes.size : 0;
      out.push({ path, kind: entry.kind, bytes, durability: durabilityOf(node, old, unsynced.has(name)) });
      const [inner = null, oldInner = null] = [node, old].map((each) =>
        each?.kind === "directory" ? each : null,
      );
      if ((inner ?? oldInner) !== null) walk(inner, oldInner, `${path}/`);
    }
  }
}

/** Classifies one entry. `hasUnsyncedChanges` is true if the name has unsynced changes, any subset of which may survive a crash. */
function durabilityOf(
  node: Inode | undefined,
  old: Inode | undefined,
  hasUnsyncedChanges: boolean,
): Durability {
  if (node === undefined) return "removed_volatile";
  if (node !== old || hasUnsyncedChanges) return "name_volatile";
  if (node.kind !== "file") return "durable";
  return node.log.length === 0 && equalFileBytes(node.bytes, node.durable) ? "durable" : "bytes_volatile";
}
