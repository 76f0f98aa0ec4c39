/**
 * Hard-links the files that an existing tree has at the same paths into a stage, which covers most of a typical update.
 *
 * Both trees are walked in parallel, so that each directory is opened once. `reuse-local-files.ts` handles the remaining files
 * individually.
 */
import type { PackedIndex } from "../../core/index/packed.ts";
import { compareBaseNames, kindOf, sameContent } from "../../core/index/accessors.ts";
import { openOrCreateDirectory } from "../staging/block-io.ts";
import type { FileName, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { apart, checkpoint, openFile, orElse, using, usingPath } from "../io/syscalls.ts";
import {
  entryName,
  type IndexDirectory,
  subdirectoriesIn,
  isRecycled,
  rootDirectoryOf,
} from "../io/index-directories.ts";
import { isLinkable, linkOpenFile, LINKS_MAX } from "./link-file.ts";
import {
  batchesOf,
  hasMetadataOf,
  inspectEntries,
  linkInspectedFiles,
  type VerifiedCacheMode,
} from "./verified-files.ts";
import { LINKED_NOW } from "../staging/copy-prediction.ts";
import {
  isFileComplete,
  type PreparedStage,
  markFileMissing,
  markFileLinked,
} from "../staging/block-bitmap.ts";

/** Number of files linked between checkpoints, at which other routines may run. */
const FILES_PER_CHECKPOINT = 64;

type LinkContext = {
  readonly index: PackedIndex;
  readonly source: PackedIndex;
  readonly prepared: PreparedStage;
  readonly cache: VerifiedCacheMode | null;
  /**
   * Output, with one byte per entry: marks the hard-linked files that the commit may have to replace with copies (see
   * `staging/copy-prediction.ts`).
   */
  readonly copyCandidates: Uint8Array | null;
};

/** Returns false if the image has neither subdirectories nor unchanged files, so that the source need not be opened. */
export function mayHaveUnchangedFiles(context: LinkContext): boolean {
  const top = rootDirectoryOf(context.index);
  return (
    top.end < context.index.entryCount ||
    unchangedEntriesIn(context, rootDirectoryOf(context.source), top).length > 0
  );
}

/** Links the unchanged files of the source tree `from` into the stage `to`. Files that cannot be linked are skipped. */
export function linkUnchangedFiles(from: Handle, to: Handle, context: LinkContext): StorageRoutine<void> {
  return linkDirectory(from, to, context, rootDirectoryOf(context.source), rootDirectoryOf(context.index));
}

function* linkDirectory(
  from: Handle,
  to: Handle,
  context: LinkContext,
  sourceDirectory: IndexDirectory,
  stageDirectory: IndexDirectory,
): StorageRoutine<void> {
  const unchanged = unchangedEntriesIn(context, sourceDirectory, stageDirectory);
  const unverified =
    context.cache === "trust" ? yield* linkVerified(from, to, context, unchanged) : unchanged;
  for (const [count, entry] of unverified.entries()) {
    if (count % FILES_PER_CHECKPOINT === FILES_PER_CHECKPOINT - 1) yield* checkpoint();
    const name = entryName(context.index, entry);
    const linking = using(openFile(from, name), (file) => linkIfValid(file, to, name, context, entry));
    yield* orElse(undefined, linking);
  }
  yield* checkpoint();
  const settled = context.prepared.inherited?.settled ?? null;
  const directories = new Map(subdirectoriesIn(sourceDirectory).map((each) => [each.name, each]));
  for (const inner of subdirectoriesIn(stageDirectory)) {
    const { name } = inner;
    const other = directories.get(name);
    if (other === undefined || isRecycled(settled, inner.first - 1)) continue;
    const both = usingPath(from, [name], (source) =>
      using(openOrCreateDirectory(to, name), (created) =>
        apart(linkDirectory(source, created, context, other, inner)),
      ),
    );
    yield* orElse(undefined, both);
  }
}

/**
 * Returns the incomplete files of a directory that have the same name, kind and content in the source. Both directories
 * are sorted, so one merge pass suffices.
 */
function unchangedEntriesIn(
  { index, source, prepared }: LinkContext,
  sourceDirectory: IndexDirectory,
  stageDirectory: IndexDirectory,
): readonly number[] {
  const unchanged: number[] = [];
  let other = sourceDirectory.first;
  for (let at = stageDirectory.first; at < stageDirectory.end; at++) {
    if (isFileComplete(index, prepared.stored, at)) continue; // A file without blocks also counts as complete.
    let order = -1;
    while (other < sourceDirectory.end && (order = compareBaseNames(source, other, index, at)) < 0) other++;
    if (other === sourceDirectory.end) break;
    if (order !== 0 || kindOf(source, other) !== kindOf(index, at)) continue;
    if (sameContent(index, at, source, other)) unchanged.push(at);
  }
  return unchanged;
}

/** Links the files that have a matching record in the verified-file cache, in batches. Returns the other entries. */
function* linkVerified(
  from: Handle,
  to: Handle,
  context: LinkContext,
  entries: readonly number[],
): StorageRoutine<readonly number[]> {
  const { index } = context;
  const remaining: number[] = [];
  for (const batch of batchesOf(index, entries)) {
    const inspected = yield* inspectEntries(from, index, batch);
    const isWanted = batch.entries.map((entry, nth) => {
      const file = inspected?.files[nth];
      return file?.isVerified === true && file.links < LINKS_MAX && hasMetadataOf(file, index, entry);
    });
    const linked =
      inspected === null || !isWanted.includes(true)
        ? []
        : yield* linkInspectedFiles(from, to, batch.names, inspected, isWanted);
    batch.entries.forEach((entry, nth) => {
      if (linked[nth] === 1) recordLink(context, entry);
      else remaining.push(entry);
    });
    yield* checkpoint();
  }
  return remaining;
}

function* linkIfValid(
  file: Handle,
  to: Handle,
  name: FileName,
  context: LinkContext,
  entry: number,
): StorageRoutine<void> {
  const { index, prepared, cache } = context;
  if (!(yield* isLinkable(file, index, entry, cache))) return;
  yield* linkOpenFile(file, to, name, () => markFileMissing(index, entry, prepared.stored));
  recordLink(context, entry);
}

function recordLink({ index, prepared, copyCandidates }: LinkContext, entry: number): void {
  markFileLinked(index, entry, prepared);
  if (copyCandidates !== null) copyCandidates[entry] = LINKED_NOW;
}
