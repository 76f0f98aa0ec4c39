/** Looks up and lists the entries of one directory in a packed index, without scanning any other directory. */
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { type ByteString, bytesOf } from "../../../kernel/core/base/text.ts";

const SLASH = 0x2f;

/** Per-directory access to an index. Directories are numbered in index order, starting with 0 for the root. */
export type NameTable = {
  /** Returns the number of the index entry with this name in a directory, or -1 if there is none. */
  find(directory: number, name: ByteString): number;
  /** Lists a directory's entries in byte order of their names. */
  list(directory: number): readonly NamedEntry[];
  /** Returns the range of index entries that holds a directory's files and symbolic links, sorted by name. */
  leavesOf(directory: number): { readonly from: number; readonly to: number };
  nameOf(entry: number): ByteString;
  /** Returns the parent of a directory other than the root. */
  parentOf(directory: number): number;
  entryOf(directory: number): number;
  /** Returns the number of the first directory after this directory's subtree. */
  endOf(directory: number): number;
};

/** An index entry together with its base name. */
export type NamedEntry = { readonly name: ByteString; readonly found: number };

export function createNameTable(index: IndexBody): NameTable {
  const { directories, directoryStarts, directoryOf, names, nameStarts } = index;
  const count = directoryStarts.length - 1;
  const entries = entriesOfDirectories(index, count);
  const { parents, ends } = computeHierarchy(index, count);
  const leafNames = Buffer.from(names.buffer, names.byteOffset, names.length);
  const paths = Buffer.from(directories.buffer, directories.byteOffset, directories.length);

  const at = (array: Uint32Array, position: number): number => array[position] as number;
  const leavesOf = (directory: number): { from: number; to: number } => ({
    from: at(entries, directory) + 1,
    to: at(entries, directory + 1),
  });

  function isDirectory(entry: number): boolean {
    return at(entries, at(directoryOf, entry)) === entry;
  }

  function nameOf(entry: number): ByteString {
    if (!isDirectory(entry))
      return leafNames.toString("latin1", nameStarts[entry], nameStarts[entry + 1]) as ByteString;
    const directory = at(directoryOf, entry);
    if (directory === 0) return "" as ByteString;
    const parent = at(parents, directory);
    const parentBytes = at(directoryStarts, parent + 1) - at(directoryStarts, parent);
    const start = at(directoryStarts, directory) + parentBytes + 1;
    return paths.toString("latin1", start, directoryStarts[directory + 1]) as ByteString;
  }

  function findLeaf(directory: number, name: Uint8Array): number {
    let { from: low, to: high } = leavesOf(directory);
    while (low < high) {
      const middle = (low + high) >>> 1;
      const order = compareName(names, at(nameStarts, middle), at(nameStarts, middle + 1), name);
      if (order === 0) return middle;
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return -1;
  }

  /**
   * Finds a subdirectory by binary search. Descendants are sorted by their next path component, and each child precedes
   * its own descendants.
   */
  function findDirectory(directory: number, name: Uint8Array): number {
    const skipped = at(directoryStarts, directory + 1) - at(directoryStarts, directory) + 1;
    const order = (descendant: number): number =>
      compareName(
        directories,
        at(directoryStarts, descendant) + skipped,
        at(directoryStarts, descendant + 1),
        name,
      );
    let low = directory + 1;
    let high = at(ends, directory);
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (order(middle) < 0) low = middle + 1;
      else high = middle;
    }
    return low < at(ends, directory) && order(low) === 0 ? at(entries, low) : -1;
  }

  return {
    find(directory, name) {
      const bytes = bytesOf(name);
      const leaf = findLeaf(directory, bytes);
      return leaf >= 0 ? leaf : findDirectory(directory, bytes);
    },
    list(directory) {
      const { from, to } = leavesOf(directory);
      const listed: NamedEntry[] = [];
      for (let entry = from; entry < to; entry++) listed.push({ name: nameOf(entry), found: entry });
      const end = at(ends, directory);
      if (directory + 1 === end) return listed;
      for (let descendant = directory + 1; descendant < end; descendant = at(ends, descendant)) {
        const entry = at(entries, descendant);
        listed.push({ name: nameOf(entry), found: entry });
      }
      return listed.toSorted((a, b) => (a.name < b.name ? -1 : 1));
    },
    leavesOf,
    nameOf,
    parentOf: (directory) => at(parents, directory),
    entryOf: (directory) => at(entries, directory),
    endOf: (directory) => at(ends, directory),
  };
}

/**
 * Returns an array that maps each directory number to its index entry number. An extra last element holds the total
 * number of entries.
 */
function entriesOfDirectories({ directoryOf, entryCount }: IndexBody, count: number): Uint32Array {
  const entries = new Uint32Array(count + 1).fill(entryCount);
  let next = 0;
  for (let entry = 0; entry < entryCount; entry++) if (directoryOf[entry] === next) entries[next++] = entry;
  return entries;
}

/** Computes each directory's parent, and the number of the first directory after its subtree. */
function computeHierarchy(
  { directories, directoryStarts }: IndexBody,
  count: number,
): { readonly parents: Uint32Array; readonly ends: Uint32Array } {
  const parents = new Uint32Array(count);
  const ends = new Uint32Array(count).fill(count);
  const ancestors: number[] = [0]; // Stack of directories from the root to the current one.
  for (let directory = 1; directory < count; directory++) {
    let depth = 0;
    const end = directoryStarts[directory + 1] ?? 0;
    for (let at = directoryStarts[directory] ?? 0; at < end; at++) if (directories[at] === SLASH) depth += 1;
    while (ancestors.length > depth) ends[ancestors.pop() ?? 0] = directory;
    parents[directory] = ancestors[depth - 1] ?? 0;
    ancestors.push(directory);
  }
  return { parents, ends };
}

/** Compares `name` with the path component that starts at `at` and ends at the next slash or at `end`. */
function compareName(bytes: Uint8Array, at: number, end: number, name: Uint8Array): number {
  for (let offset = 0; offset < name.length; offset++) {
    const byte = at + offset < end ? (bytes[at + offset] as number) : SLASH;
    if (byte === SLASH) return -1;
    const difference = byte - (name[offset] as number);
    if (difference !== 0) return difference;
  }
  return at + name.length < end && bytes[at + name.length] !== SLASH ? 1 : 0;
}
