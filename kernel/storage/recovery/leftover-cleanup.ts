/**
 * Startup cleanup: deletes the temporary files and trees that an earlier process left behind. Foreign trees are
 * preserved for their owners.
 *
 * A leftover that cannot be deleted does not stop the cleanup. It is returned, so that the server can report it and
 * retry.
 */
import { nameOf, type VPath } from "../../core/model/ids.ts";
import { type ByteString, textOfByteString } from "../../core/base/text.ts";
import { type FileName, FsFailure, type Handle, type StorageRoutine } from "../io/syscall-types.ts";
import {
  checkpoint,
  makeLink,
  unless,
  unlink,
  list,
  openDirectory,
  orElse,
  sync,
  using,
} from "../io/syscalls.ts";
import {
  FOREIGN_PREFIX,
  foreignName,
  parseTag,
  parseVersionName,
  PIN_PREFIX,
  stageName,
  TEMPORARY_PREFIX,
  TRASH_PREFIX,
  trashName,
} from "../io/on-disk-names.ts";
import { childPathOf } from "../database/num-levels-conflicts.ts";
import { removeTree } from "../io/remove-tree.ts";
import type { LeftoverTree } from "../disk-results.ts";
import { claimTree } from "../io/claim-tree.ts";
import { unlessRefused } from "../io/storage-error.ts";
import { type Base, hiddenTree, linkTargetOf, locateTree, syncBase } from "../io/trees.ts";

/** A base directory to sweep. Trees that are large or in use are added to `left`, for the running server to delete. */
type Sweep = {
  readonly base: Base;
  readonly path: VPath;
  /** The temporary names that a record refers to. */
  readonly kept: ReadonlySet<FileName>;
  readonly entriesMin: number | null;
  readonly left: LeftoverTree[];
  readonly tag: string;
};

export type UndeletedEntry = { readonly name: FileName; readonly failure: FsFailure };

function isLeftover(name: FileName): boolean {
  return name.startsWith(TEMPORARY_PREFIX) && !name.startsWith(FOREIGN_PREFIX);
}

/** Deletes the temporary names in a directory of the database, and returns those that it could not delete. */
export function* deleteLeftovers(
  dir: Handle,
  kept?: ReadonlySet<FileName>,
): StorageRoutine<readonly UndeletedEntry[]> {
  const leftovers = (yield* list(dir)).filter((name) => isLeftover(name) && kept?.has(name) !== true);
  if (leftovers.length > 0) yield* sync(dir);
  return yield* removeEach(dir, leftovers);
}

/** Like `deleteLeftovers`, for a base directory. */
export function* sweepBase(sweep: Sweep): StorageRoutine<readonly UndeletedEntry[]> {
  const { base, kept } = sweep;
  if (base.linkPrefix !== null) yield* linkOrphans(sweep);
  const leftovers = (yield* list(base.hidden)).filter((name) => isLeftover(name) && !kept.has(name));
  // Sync the directory before deleting, so that any recent rename is durable. Otherwise a power failure could bring a
  // tree back under its previous name with its files deleted.
  if (leftovers.length > 0) yield* syncBase(base);
  return yield* removeEach(base.hidden, leftovers, (_, name) => removeLeftover(sweep, name));
}

/**
 * Gives a temporary name to each tree in the versions directory that no link leads to, and deletes the links that are of
 * no use. Any link protects its target, even an operator's, so an unreadable one fails the sweep.
 */
function* linkOrphans({ base, tag }: Sweep): StorageRoutine<void> {
  const targets = new Set<string | undefined>();
  const names = new Set(yield* list(base.hidden));
  for (const name of yield* list(base.live)) {
    for (const part of (yield* linkTargetOf(base.live, name))?.split("/") ?? []) targets.add(part);
    yield* checkpoint();
  }
  const trees: FileName[] = [];
  for (const name of names) {
    const target = yield* linkTargetOf(base.hidden, name);
    const entry = target?.split("/").at(-1) as FileName | undefined;
    const isDangling = target === `${base.linkPrefix}${entry}` && !names.has(entry as FileName);
    const isUnused = name.startsWith(PIN_PREFIX)
      ? !base.isPinning || isDangling
      : name.startsWith(FOREIGN_PREFIX) && isDangling;
    if (target === null) trees.push(name);
    // A link with a real name is left by an interrupted exchange with its tree.
    else if (isUnused || (entry === name && parseVersionName(name) !== null))
      yield* unlink(base.hidden, name);
    else targets.add(entry);
  }
  for (const [nth, entry] of trees.entries()) {
    const parts = targets.has(entry) ? null : parseVersionName(entry);
    const name = parts && textOfByteString(parts.name);
    const link = name === null ? null : stageName(name, `${tag.slice(0, 8)}o${nth.toString(36)}`);
    const target = `${base.linkPrefix}${entry}` as ByteString;
    if (link !== null) yield* unless("exists", makeLink(base.hidden, link, target));
  }
}

/** Returns the names that the operator must delete to get rid of the foreign trees of a base directory. */
export function* listForeignTrees(base: Base, path: VPath): StorageRoutine<readonly FileName[]> {
  const found: FileName[] = [];
  for (const entry of (yield* list(base.hidden)).filter((name) => name.startsWith(FOREIGN_PREFIX))) {
    const owner = parseTree(path, entry, FOREIGN_PREFIX, foreignName)?.path;
    found.push(
      owner === undefined ? entry : (yield* locateTree(base, hiddenTree(nameOf(owner), entry))).entry,
    );
  }
  return found;
}

export function* removeEach(
  dir: Handle,
  names: readonly FileName[],
  remove = removeTree,
): StorageRoutine<readonly UndeletedEntry[]> {
  const undeleted: UndeletedEntry[] = [];
  for (const name of names) {
    try {
      yield* remove(dir, name);
    } catch (failure) {
      if (!(failure instanceof FsFailure)) throw failure;
      undeleted.push({ name, failure });
    }
  }
  return undeleted;
}

function* removeLeftover(
  { base, path, kept, entriesMin, left }: Sweep,
  name: FileName,
): StorageRoutine<void> {
  // A name such as `.tmp.old.a.1` is ambiguous: it could be a replaced tree of image `a`, or a stage of image `old.a`.
  // We assume the former, because cleaning up `a` deletes it either way, without renaming it again. Trash is never a link.
  const isLink = base.linkPrefix !== null && (yield* linkTargetOf(base.hidden, name)) !== null;
  const leftover =
    (isLink ? null : parseTree(path, name, TRASH_PREFIX, trashName)) ??
    parseTree(path, name, TEMPORARY_PREFIX, stageName);
  if (leftover === null || kept.has(stageName(nameOf(leftover.path), leftover.stage))) {
    yield* removeTree(base.hidden, name);
    return;
  }
  const tree = hiddenTree(nameOf(leftover.path), name);
  const { dir, entry } = yield* locateTree(base, tree);
  const isLarge = entriesMin !== null && (yield* countEntries(dir, entry, entriesMin)) >= entriesMin;
  const remove = (): StorageRoutine<void> => removeTree(base.hidden, name);
  if (isLarge || (yield* unlessRefused(claimTree(base, tree, false, remove))) === null) left.push(leftover);
}

function parseTree(
  base: VPath,
  name: FileName,
  prefix: string,
  format: (image: string, stage: string) => FileName,
): LeftoverTree | null {
  const dot = name.lastIndexOf(".");
  const path = childPathOf(base, name.slice(prefix.length, dot) as ByteString);
  const stage = parseTag(name.slice(dot + 1));
  return path !== null && stage !== null && format(nameOf(path), stage) === name ? { path, stage } : null;
}

/**
 * Counts the entries below a name recursively, stopping at `limit`. Returns 0 if the name is not a directory or cannot
 * be listed.
 */
function countEntries(dir: Handle, name: FileName, limit: number): StorageRoutine<number> {
  return orElse(
    0,
    using(openDirectory(dir, name), function* (inner) {
      const names = yield* list(inner);
      let count = names.length;
      for (const each of names) if (count < limit) count += yield* countEntries(inner, each, limit - count);
      return count;
    }),
  );
}
