/**
 * Checks whether the cause of a startup problem is gone.
 *
 * A check runs while the directory is being served, so it deletes only a name that recovery has identified as a
 * leftover. Listing the directory again would mistake the stages of running downloads for leftovers.
 */
import { unreachable } from "../../core/base/assert.ts";
import { keyOf, levelOf, type VPath } from "../../core/model/ids.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import {
  checkpoint,
  imagesRoot,
  list,
  makeDirectory,
  openDirectory,
  rename,
  root,
  statName,
  sync,
  unless,
  using,
  usingPath,
} from "../io/syscalls.ts";
import { takeCleanShutdownMarker } from "../database/clean-shutdown.ts";
import {
  directoriesBelowRoot,
  INDEXES_PATH,
  isIndexDirectoryName,
  probeName,
  retainedRecordsPathOf,
  SIGNATURES,
  stateDirectory,
} from "../io/on-disk-names.ts";
import { childPathOf, recordedImageOf } from "../database/num-levels-conflicts.ts";
import { readBoundedFile } from "../io/atomic-file.ts";
import { STATE_BYTES_MAX } from "../database/state-files.ts";
import { refuse, StorageRefusal } from "../io/storage-error.ts";
import { refusePinned } from "../io/claim-tree.ts";
import { removeTree } from "../io/remove-tree.ts";
import type { DiskRequest } from "../disk-requests.ts";
import type { ConfiguredDirectoryRef, DirectoryPath } from "./startup-checks.ts";
import { TIME_FILE } from "../database/saved-clock.ts";
import { TRANSFER_FILE } from "../database/transfer-counters.ts";

/** Runs one check, which succeeds if the cause of its startup problem is gone. */
export function runStartCheck(
  db: RootName,
  { check, tag }: DiskRequest<"check_start">,
): StorageRoutine<unknown> {
  switch (check.kind) {
    case "leftover":
      return usingIfPresent(db, check.directory, (dir) => syncAndRemove(dir, check.name));
    case "removed":
      return usingIfPresent(db, check.directory, (dir) => refuseExisting(dir, check.name));
    case "unpinned":
      return usingIfPresent(db, check.directory, (dir) => refusePinned(dir, check.name));
    case "writable":
      return refuseWithoutExchange(check.root, tag);
    case "readable":
      return readKey(db, check);
    case "levels":
      return usingIfPresent(db, { root: null, names: stateDirectory(check.base) }, (dir) =>
        refuseOtherLevels(dir, check.base, check.numLevels),
      );
    case "database":
      return readDatabase(db);
    default:
      return unreachable(check);
  }
}

/**
 * Uses two temporary directories to test whether the file system can exchange names atomically, which every replace
 * requires.
 */
export function* canExchange(dir: Handle, tag: string): StorageRoutine<boolean> {
  const [a, b] = [probeName(tag, "a"), probeName(tag, "b")];
  try {
    yield* makeDirectory(dir, a);
    yield* makeDirectory(dir, b);
    return (yield* unless("unsupported", rename(dir, a, dir, b, "exchange"))) !== null;
  } finally {
    yield* removeTree(dir, a);
    yield* removeTree(dir, b);
  }
}

function* refuseWithoutExchange(images: RootName, tag: string): StorageRoutine<void> {
  if (!(yield* canExchange(yield* imagesRoot(images), tag))) refuse("exchange_unsupported", images);
}

function* usingIfPresent(
  db: RootName,
  path: DirectoryPath,
  use: (dir: Handle) => StorageRoutine<void>,
): StorageRoutine<void> {
  const top = yield* unless("missing", path.root === null ? root(db) : imagesRoot(path.root));
  if (top !== null) yield* unless("missing", usingPath(top, path.names, use, "cross"));
}

function* refuseExisting(dir: Handle, name: FileName): StorageRoutine<void> {
  if ((yield* unless("missing", statName(dir, name))) !== null) throw new StorageRefusal("exists", name);
}

function* readKey(db: RootName, configured: ConfiguredDirectoryRef): StorageRoutine<void> {
  const { base } = configured;
  yield* usingIfPresent(db, { root: null, names: retainedRecordsPathOf(keyOf(base)) }, readRecords);
  yield* usingIfPresent(db, { root: null, names: stateDirectory(base) }, (dir) =>
    readLevel(dir, base, configured),
  );
}

/**
 * Deletes a leftover tree. The parent is synced first, so that a power failure cannot bring the tree back under an
 * earlier name without its files.
 */
function* syncAndRemove(dir: Handle, name: FileName): StorageRoutine<void> {
  yield* sync(dir);
  yield* removeTree(dir, name);
}

function* readRecords(dir: Handle): StorageRoutine<void> {
  for (const name of yield* list(dir)) {
    yield* readBoundedFile(dir, name, STATE_BYTES_MAX);
    yield* checkpoint();
  }
}

/**
 * Tests readability by reading the state files in and below the directory of `path`, and listing their base
 * directories.
 */
function* readLevel(states: Handle, path: VPath, configured: ConfiguredDirectoryRef): StorageRoutine<void> {
  if (levelOf(path) < configured.numLevels - 1) {
    for (const [name, inner] of yield* subdirectoriesOf(states, path))
      yield* using(openDirectory(states, name), (dir) => readLevel(dir, inner, configured));
    return;
  }
  yield* readRecords(states);
  yield* sync(states);
  yield* unless(
    "missing",
    usingPath(yield* imagesRoot(configured.root), directoriesBelowRoot(path), list, "cross"),
  );
}

function* refuseOtherLevels(states: Handle, path: VPath, numLevels: number): StorageRoutine<void> {
  const subdirectories = yield* subdirectoriesOf(states, path);
  const names = levelOf(path) === numLevels - 1 ? [] : yield* list(states);
  const other = names.find((name) => !subdirectories.has(name) && recordedImageOf(path, name) !== null);
  if (other !== undefined) refuse("images_of_other_levels", path);
  for (const [name, inner] of subdirectories)
    yield* using(openDirectory(states, name), (dir) => refuseOtherLevels(dir, inner, numLevels));
}

function* subdirectoriesOf(states: Handle, path: VPath): StorageRoutine<ReadonlyMap<FileName, VPath>> {
  const found = new Map<FileName, VPath>();
  for (const name of yield* list(states)) {
    const inner = childPathOf(path, name);
    if (inner !== null && (yield* unless("missing", statName(states, name)))?.kind === "directory")
      found.set(name, inner);
    yield* checkpoint();
  }
  return found;
}

function* readDatabase(name: RootName): StorageRoutine<void> {
  const db = yield* root(name);
  yield* takeCleanShutdownMarker(db);
  yield* list(db);
  for (const file of [TIME_FILE, TRANSFER_FILE]) yield* readBoundedFile(db, file, STATE_BYTES_MAX);
  yield* unless("missing", usingPath(db, [SIGNATURES], list));
  const directories = yield* unless("missing", usingPath(db, INDEXES_PATH, list));
  for (const directory of (directories ?? []).filter(isIndexDirectoryName))
    yield* unless("not_a_directory", usingPath(db, [...INDEXES_PATH, directory], list));
}
