/** The part of a tree that some changes can touch, and the rest. A change then costs by its own size, and the rest is copied in runs. */
import { build, copyEntries, createBuilder, type IndexBody } from "./builder.ts";
import { partsOf } from "./tree.ts";
import { directoryPathOf, findDirectory, findLeaf } from "./view.ts";

/** `isWhole`: with all that is below it. */
export type Named = { readonly path: string; readonly isWhole: boolean };

/** Both have the directories on the way to each path. All else is in one of them. */
export function splitTree(
  index: IndexBody,
  named: readonly Named[],
): { readonly part: IndexBody; readonly rest: IndexBody } {
  const inPart = new Uint8Array(index.entryCount);
  const inRest = new Uint8Array(index.entryCount).fill(1);
  const move = (first: number, end: number): void => {
    inPart.fill(1, first, end);
    inRest.fill(0, first, end);
  };
  inPart[0] = 1;
  for (const { path, isWhole } of named) {
    const parts = partsOf(path);
    let way = "";
    for (const [at, name] of parts.entries()) {
      way += `/${name}`;
      const directory = findDirectory(index, way);
      if (directory < 0) {
        const leaf = findLeaf(index, way);
        if (leaf >= 0) move(leaf, leaf + 1);
        break;
      }
      const entry = entryOfDirectory(index, directory);
      inPart[entry] = 1;
      if (isWhole && at === parts.length - 1 && inRest[entry] === 1)
        move(entry, entryOfDirectory(index, behind(index, directory, way)));
    }
  }
  return { part: copyOf(index, inPart), rest: copyOf(index, inRest) };
}

/** The number of the first directory behind all that are below this one. */
function behind(index: IndexBody, directory: number, path: string): number {
  let next = directory + 1;
  while (next < index.directoryStarts.length - 1 && directoryPathOf(index, next).startsWith(`${path}/`))
    next += 1;
  return next;
}

/** The end of the index for the number behind the last directory. */
function entryOfDirectory({ directoryOf, entryCount }: IndexBody, directory: number): number {
  let [low, high] = [0, entryCount];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((directoryOf[middle] ?? 0) < directory) low = middle + 1;
    else high = middle;
  }
  return low;
}

function copyOf(index: IndexBody, taken: Uint8Array): IndexBody {
  const builder = createBuilder(index.hashName, index.blockBytes);
  for (let first = 0; first >= 0; ) {
    const gap = taken.indexOf(0, first);
    const end = gap < 0 ? taken.length : gap;
    copyEntries(builder, index, first, end);
    first = taken.indexOf(1, end);
  }
  return build(builder);
}
