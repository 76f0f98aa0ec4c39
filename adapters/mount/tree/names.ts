/** Looks up and lists the entries of one directory in a packed index, without scanning any other directory. */
import type { IndexBody } from "../../../kernel/index/builder.ts";
import { type ByteString, bytesOf } from "../../../kernel/text.ts";

const SLASH = 0x2f;

/** Per-directory access to an index. Directories are numbered in index order, starting with 0 for the root. */
export type Names = {
  /** Returns the entry with this name in a directory, or -1. */
  find(directory: number, name: ByteString): number;
  /** Lists a directory's entries in byte order of their names. */
  list(directory: number): readonly Named[];
  /** Returns the range of entries that are a directory's files and links, which are sorted by name. */
  leavesOf(directory: number): { readonly from: number; readonly to: number };
  nameOf(entry: number): ByteString;
  /** Returns the parent of a directory other than the root. */
  parentOf(directory: number): number;
  entryOf(directory: number): number;
  /** Returns the number of the first directory after this directory's subtree. */
  endOf(directory: number): number;
};

/** An index entry together with its base name. */
export type Named = { readonly name: ByteString; readonly found: number };

export function createNames(index: IndexBody): Names {
  const { directories, directoryStarts, directoryOf, names, nameStarts } = index;
  const count = directoryStarts.length - 1;
  const entries = entriesOfDirectories(index, count);
  const { parents, ends } = familyOf(index, count);
  const ownNames = Buffer.from(names.buffer, names.byteOffset, names.length);
  const paths = Buffer.from(directories.buffer, directories.byteOffset, directories.length);

  const at = (array: Uint32Array, place: number): number => array[place] as number;
  const leavesOf = (directory: number): { from: number; to: number } => ({
    from: at(entries, directory) + 1,
    to: at(entries, directory + 1),
  });

  function isDirectory(entry: number): boolean {
    return at(entries, at(directoryOf, entry)) === entry;
  }

  function nameOf(entry: number): ByteString {
    if (!isDirectory(entry))
      return ownNames.toString("latin1", nameStarts[entry], nameStarts[entry + 1]) as ByteString;
    const own = at(directoryOf, entry);
    if (own === 0) return "" as ByteString;
    const parent = at(parents, own);
    const parentBytes = at(directoryStarts, parent + 1) - at(directoryStarts, parent);
    const start = at(directoryStarts, own) + parentBytes + 1;
    return paths.toString("latin1", start, directoryStarts[own + 1]) as ByteString;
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
    const order = (below: number): number =>
      compareName(directories, at(directoryStarts, below) + skipped, at(directoryStarts, below + 1), name);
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
      const listed: Named[] = [];
      for (let entry = from; entry < to; entry++) listed.push({ name: nameOf(entry), found: entry });
      const end = at(ends, directory);
      if (directory + 1 === end) return listed;
      for (let below = directory + 1; below < end; below = at(ends, below)) {
        const entry = at(entries, below);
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

/** Returns the entry number of each directory, followed by the total entry count as a sentinel. */
function entriesOfDirectories({ directoryOf, entryCount }: IndexBody, count: number): Uint32Array {
  const entries = new Uint32Array(count + 1).fill(entryCount);
  let next = 0;
  for (let entry = 0; entry < entryCount; entry++) if (directoryOf[entry] === next) entries[next++] = entry;
  return entries;
}

/** Computes each directory's parent, and the number of the first directory after its subtree. */
function familyOf(
  { directories, directoryStarts }: IndexBody,
  count: number,
): { readonly parents: Uint32Array; readonly ends: Uint32Array } {
  const parents = new Uint32Array(count);
  const ends = new Uint32Array(count).fill(count);
  const above: number[] = [0]; // Stack of directories from the root to the current one.
  for (let own = 1; own < count; own++) {
    let depth = 0;
    const end = directoryStarts[own + 1] ?? 0;
    for (let at = directoryStarts[own] ?? 0; at < end; at++) if (directories[at] === SLASH) depth += 1;
    while (above.length > depth) ends[above.pop() ?? 0] = own;
    parents[own] = above[depth - 1] ?? 0;
    above.push(own);
  }
  return { parents, ends };
}

/** Compares `name` with the path component that starts at `at` and ends at the next slash or at `end`. */
function compareName(bytes: Uint8Array, at: number, end: number, name: Uint8Array): number {
  for (let own = 0; own < name.length; own++) {
    const byte = at + own < end ? (bytes[at + own] as number) : SLASH;
    if (byte === SLASH) return -1;
    const difference = byte - (name[own] as number);
    if (difference !== 0) return difference;
  }
  return at + name.length < end && bytes[at + name.length] !== SLASH ? 1 : 0;
}
