/** Extracts a subset of a tree's entries as a new tree. */
import { findDirectory, directoryPathOf } from "../accessors.ts";
import { build, copyEntries, createBuilder, type IndexBody } from "../builder.ts";
import { KIND_DIRECTORY } from "../packed.ts";

/** Returns the tree of the entries for which `isSelected` is true. It also contains their parents, and the root. */
export function selectEntries(index: IndexBody, isSelected: (entry: number) => boolean): IndexBody {
  const selected = Uint8Array.from({ length: index.entryCount }, (_, entry) => Number(isSelected(entry)));
  const isParent = new Uint8Array(index.directoryStarts.length);
  isParent[0] = 1;
  for (let entry = 0; entry < index.entryCount; entry++)
    for (let at = index.directoryOf[entry] ?? 0; selected[entry] === 1 && isParent[at] === 0;) {
      isParent[at] = 1;
      const path = directoryPathOf(index, at);
      at = findDirectory(index, path.slice(0, path.lastIndexOf("/")));
    }
  const isKept = (entry: number): boolean =>
    (index.kinds[entry] === KIND_DIRECTORY ? isParent[index.directoryOf[entry] ?? 0] : selected[entry]) === 1;
  const builder = createBuilder(index.hashName, index.blockBytes);
  for (let first = 0, end = 0; end <= index.entryCount; end++) {
    if (end < index.entryCount && isKept(end)) continue;
    copyEntries(builder, index, first, end);
    first = end + 1;
  }
  return build(builder);
}
