/**
 * Hard-links the files that an existing tree has at the same paths into a stage, which covers most of a typical update.
 *
 * Both trees are walked in parallel, so that each directory is opened once. `reuse.ts` handles the remaining files
 * individually.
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

/** Number of files linked between checkpoints, at which other routines may run. */
const FILES_AT_ONCE = 64;

type Trees = {
  readonly index: PackedIndex;
  readonly source: PackedIndex;
  readonly prepared: Prepared;
  /**
   * If true, files are linked without being verified. This is used for a large retained version, which is scrubbed soon
   * after it is restored.
   */
  readonly isTrusted?: boolean;
  /** Output: marks each linked entry, if the commit may have to replace it with a copy (`pending-copies.ts`). */
  readonly copyCandidates: Uint8Array | null;
};

/** Links the unchanged files of the source tree `from` into the stage `to`. Files that cannot be linked are skipped. */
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

/**
 * Returns the incomplete files of a directory that have the same name, kind and content in the source. Both directories
 * are sorted, so one merge pass suffices.
 */
function alikeIn({ index, source, prepared }: Trees, theirs: Folder, own: Folder): readonly number[] {
  const alike: number[] = [];
  let other = theirs.first;
  for (let at = own.first; at < own.end; at++) {
    if (isWhole(index, prepared.stored, at)) continue; // A file without blocks also counts as complete.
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
