/**
 * Most of a new version is what the version before has at the same paths. Both trees are gone through side by side, each
 * folder opened once, and such files are linked; what is left is looked at one by one (`reuse.ts`).
 */
import type { PackedIndex } from "../index/packed.ts";
import { compareOwnNames, kindOf, sameContent } from "../index/view.ts";
import { openMade } from "./block.ts";
import type { FileName, Handle, StorageProgram } from "./call.ts";
import { apart, checkpoint, openFile, orElse, using, usingPath } from "./calls.ts";
import { entryName, type Folder, foldersIn, isSettled, topOf } from "./layout.ts";
import { isLinkable, linkAt } from "./link-file.ts";
import { LINKED_NOW } from "./pending-copies.ts";
import { isWhole, type Prepared, setAbsent, setLinked } from "./prepared.ts";

/** Files between two places where others may run. */
const FILES_AT_ONCE = 64;

type Trees = {
  readonly index: PackedIndex;
  readonly source: PackedIndex;
  readonly prepared: Prepared;
  /** Files of the source are not read: it is a large kept version, which is read again soon after it has come back. */
  readonly isTrusted?: boolean;
  /** Receives the linked entries, if the commit may have to copy them (`pending-copies.ts`). */
  readonly copyCandidates: Uint8Array | null;
};

/** `from`: the tree of the source. What cannot be linked stays as it was. */
export function linkAlike(from: Handle, to: Handle, trees: Trees): StorageProgram<void> {
  return linkFolder(from, to, trees, topOf(trees.source), topOf(trees.index));
}

function* linkFolder(
  from: Handle,
  to: Handle,
  trees: Trees,
  theirs: Folder,
  own: Folder,
): StorageProgram<void> {
  for (const [count, entry] of alikeIn(trees, theirs, own).entries()) {
    if (count % FILES_AT_ONCE === FILES_AT_ONCE - 1) yield* checkpoint();
    yield* orElse(undefined, linkOne(from, to, trees, entry));
  }
  yield* checkpoint();
  const settled = trees.prepared.inherited?.settled ?? null;
  const folders = new Map(foldersIn(theirs).map((each) => [each.name, each]));
  for (const inner of foldersIn(own)) {
    const { name } = inner;
    const other = folders.get(name);
    if (other === undefined || isSettled(settled, inner.first - 1)) continue;
    const both = usingPath(from, [name], (source) =>
      using(openMade(to, name), (made) => apart(linkFolder(source, made, trees, other, inner))),
    );
    yield* orElse(undefined, both);
  }
}

/** Entries of the folder that are still wanted, and have the same name, kind and content there; both are in one order. */
function alikeIn({ index, source, prepared }: Trees, theirs: Folder, own: Folder): readonly number[] {
  const alike: number[] = [];
  let other = theirs.first;
  for (let at = own.first; at < own.end; at++) {
    if (isWhole(index, prepared.stored, at)) continue; // so is one without blocks
    let order = -1;
    while (other < theirs.end && (order = compareOwnNames(source, other, index, at)) < 0) other++;
    if (other === theirs.end) break;
    if (order !== 0 || kindOf(source, other) !== kindOf(index, at)) continue;
    if (sameContent(index, at, source, other)) alike.push(at);
  }
  return alike;
}

function* linkOne(from: Handle, to: Handle, trees: Trees, entry: number): StorageProgram<void> {
  const name = entryName(trees.index, entry);
  yield* using(openFile(from, name), (file) => linkSame(file, to, name, trees, entry));
}

function* linkSame(
  file: Handle,
  to: Handle,
  name: FileName,
  { index, prepared, isTrusted, copyCandidates }: Trees,
  entry: number,
): StorageProgram<void> {
  if (!(yield* isLinkable(file, index, entry, isTrusted))) return;
  yield* linkAt(file, to, name, () => setAbsent(index, entry, prepared.stored));
  setLinked(index, entry, prepared);
  if (copyCandidates !== null) copyCandidates[entry] = LINKED_NOW;
}
