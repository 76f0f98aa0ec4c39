/**
 * Keeps a version whole while it is in use. Whatever deletes, trims or recycles a hidden tree must claim it first.
 *
 *   locked   a program holds a shared lock on the tree's directory, as `flock -s` does
 *   pinned   the `after` hook has received the tree's real path, and has not succeeded for a later one
 *
 * A claim never waits: it fails, and the server tries again later (`maintenance/gc/delete-queue.ts`).
 */
import type { ByteString } from "../../core/base/text.ts";
import { parseVersionName, PIN_KINDS, PIN_PREFIX, pinName } from "./on-disk-names.ts";
import { refuse } from "./storage-error.ts";
import { type FileName, type FsCode, FsFailure, type Handle, type StorageRoutine } from "./syscall-types.ts";
import {
  list,
  lock,
  makeLink,
  openDirectory,
  rename,
  statIfPresent,
  sync,
  unless,
  unlink,
  using,
} from "./syscalls.ts";
import {
  type Base,
  detachTree,
  hiddenTree,
  linkTargetOf,
  liveTree,
  locateTree,
  type Tree,
  type TreeLocation,
} from "./trees.ts";

/** Errors which show that a name is not a directory that the server could empty. */
const UNLOCKABLE_CODES: readonly FsCode[] = [
  "missing",
  "not_a_directory",
  "is_a_link",
  "is_special",
  "other_device",
  "not_permitted",
];

/**
 * Runs `use` while the tree is locked and has lost its real path, so that no reader sees it half deleted. Fails with
 * `tree_in_use` or `tree_pinned`. With `isForced` it does not, and returns true if it has overridden a lock.
 */
export function* claimTree(
  base: Base,
  tree: Tree,
  isForced: boolean,
  use: () => StorageRoutine<unknown>,
): StorageRoutine<boolean> {
  const found = yield* locateTree(base, tree);
  const holder = yield* otherLinkTo(base, tree, found);
  if (holder !== null) {
    if (holder === "pin" && !isForced) refuse("tree_pinned", found.entry);
    yield* unlink(base.hidden, tree.entry);
    yield* use();
    return false;
  }
  return yield* using(openForLock(found), function* (dir) {
    const isInUse = dir !== null && !(yield* tryLock(dir));
    if (isInUse && !isForced) refuse("tree_in_use", found.entry);
    if (found.isLinked) {
      yield* detachTree(base, tree, found.entry);
      yield* sync(base.hidden); // A power failure must not return the real path to a tree without its files.
    }
    yield* use();
    return isInUse;
  });
}

/** Returns what else leads to a hidden tree. The deployed path does if an operator has pointed it there. */
export function* otherLinkTo(
  base: Base,
  { name }: Tree,
  { entry, isLinked }: TreeLocation,
): StorageRoutine<"path" | "pin" | null> {
  if (!isLinked) return null;
  if ((yield* locateTree(base, liveTree(name))).entry === entry) return "path";
  for (const kind of base.isPinning ? PIN_KINDS : [])
    if ((yield* locateTree(base, hiddenTree(name, pinName(name, kind)))).entry === entry) return "pin";
  return null;
}

/** A real name and a pin shorten a long name differently, but both keep this much of it. */
const STEM_BYTES = 64;

/** Fails with `tree_pinned` while a pin in the versions directory `dir` leads to the tree with the real name `entry`. */
export function* refusePinned(dir: Handle, entry: FileName): StorageRoutine<void> {
  const stem = parseVersionName(entry)?.name.replace(/^_/, "").slice(0, STEM_BYTES);
  if (stem === undefined || (yield* statIfPresent(dir, entry)) === null) return;
  for (const pin of (yield* list(dir)).filter((each) => each.startsWith(PIN_PREFIX) && each.includes(stem))) {
    // A pin that has disappeared since the listing may only have been renamed.
    const target = yield* linkTargetOf(dir, pin);
    if (target === null || target.endsWith(`/${entry}`)) refuse("tree_pinned", entry);
  }
}

export function* openForLock({ dir, entry }: TreeLocation): StorageRoutine<Handle | null> {
  try {
    return yield* openDirectory(dir, entry);
  } catch (failure) {
    if (failure instanceof FsFailure && UNLOCKABLE_CODES.includes(failure.code)) return null;
    throw failure;
  }
}

/** Returns false if a program holds a lock on the directory. Our own lock ends when the handle is closed. */
export function* tryLock(dir: Handle): StorageRoutine<boolean> {
  return (yield* unless("busy", unless("unsupported", lock(dir)))) !== null;
}

/** Pins the tree with the real name `entry`. Pins are not flushed, because no program outlives a power failure. */
export function* pinReceivedTree(base: Base, name: string, entry: FileName): StorageRoutine<void> {
  const pin = pinName(name, "received");
  yield* unless("missing", unlink(base.hidden, pin));
  yield* makeLink(base.hidden, pin, `${base.linkPrefix}${entry}` as ByteString);
}

/** Releases the tree for which the `after` hook had succeeded before. */
export function* confirmPin({ hidden }: Base, name: string): StorageRoutine<void> {
  const [from, to] = [pinName(name, "received"), pinName(name, "confirmed")];
  yield* unless("missing", rename(hidden, from, hidden, to, "replace"));
}

export function* deletePins({ hidden, linkPrefix }: Base, name: string): StorageRoutine<void> {
  for (const kind of linkPrefix === null ? [] : PIN_KINDS)
    yield* unless("missing", unlink(hidden, pinName(name, kind)));
}
