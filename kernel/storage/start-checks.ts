/**
 * Checks whether the cause of a start-up problem is gone. Recovery attaches a check to each problem that it reports, and the server
 * repeats it with backoff (`directories/start-problems.ts`).
 *
 * A check runs while the directory is being served. So it deletes only a name that recovery has identified as a leftover: to list
 * the directory again would mistake the stages of running downloads for leftovers.
 */
import { unreachable } from "../assert.ts";
import { keyOf, levelOf, type VPath } from "../ids.ts";
import type { FileName, Handle, RootName, StorageProgram } from "./call.ts";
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
} from "./calls.ts";
import { takeClean } from "./clean.ts";
import {
  directoriesBelowRoot,
  INDEX_FOLDERS,
  isIndexFolder,
  probeName,
  recordFolders,
  SIGNATURES,
  stateDirectory,
} from "./names.ts";
import { below, promisedBy } from "./other-levels.ts";
import { readOwn } from "./own-file.ts";
import { STATE_BYTES_MAX } from "./promise.ts";
import { refuse, StorageRefusal } from "./refusal.ts";
import { removeTree } from "./remove-tree.ts";
import type { DiskRequest } from "./request.ts";
import { TIME_FILE } from "./time.ts";
import { TRANSFER_FILE } from "./transfer.ts";
import { wordsOfDisk } from "./words.ts";

/** A directory in a directory of images, or in the database if `root` is null. */
export type DirectoryPath = { readonly root: RootName | null; readonly names: readonly FileName[] };

/** A configured directory. `base` is `/KEY`. */
type Configured = { readonly base: VPath; readonly root: RootName; readonly numLevels: number };

export type StartCheck =
  /** Deletes a leftover. */
  | { readonly kind: "leftover"; readonly directory: DirectoryPath; readonly name: FileName }
  /** The operator has removed a file that the server cannot use. */
  | { readonly kind: "removed"; readonly directory: DirectoryPath; readonly name: FileName }
  /** Directories can be created and exchanged. */
  | { readonly kind: "writable"; readonly root: RootName }
  /** All records and base directories of a key can be read. */
  | ({ readonly kind: "readable" } & Configured)
  /** No state of a key belongs to another `num-levels`. */
  | ({ readonly kind: "levels" } & Configured)
  /** The server's own files in the database can be read. */
  | { readonly kind: "database" };

/** The check for the problem with the text `what`. */
export type CheckedProblem = { readonly what: string; readonly check: StartCheck };

export function describeLeftover(failure: { readonly code: string; readonly detail: string }): string {
  return `a leftover cannot be deleted: ${wordsOfDisk(failure)}; the server retries until it is deleted`;
}

/** Succeeds if the cause is gone. */
export function* runStartCheck(
  db: RootName,
  { check, tag }: DiskRequest<"check_start">,
): StorageProgram<void> {
  switch (check.kind) {
    case "leftover": {
      // The directory is synced first for the reason given in `sweep`.
      yield* unless(
        "missing",
        usingDirectory(db, check.directory, (dir) => syncAndRemove(dir, check.name)),
      );
      return;
    }
    case "removed": {
      const found = yield* unless(
        "missing",
        usingDirectory(db, check.directory, (dir) => statName(dir, check.name)),
      );
      if (found !== null) throw new StorageRefusal("exists", "the file is still there");
      return;
    }
    case "writable":
      if (!(yield* canExchange(yield* imagesRoot(check.root), tag)))
        refuse("exchange_unsupported", check.root);
      return;
    case "readable":
      yield* unless("missing", usingPath(yield* root(db), recordFolders(keyOf(check.base)), readRecords));
      yield* unless(
        "missing",
        usingPath(yield* root(db), stateDirectory(check.base), (dir) => readLevel(dir, check.base, check)),
      );
      return;
    case "levels":
      yield* unless(
        "missing",
        usingPath(yield* root(db), stateDirectory(check.base), (dir) =>
          refuseOtherLevels(dir, check.base, check.numLevels),
        ),
      );
      return;
    case "database":
      return yield* readDatabase(yield* root(db));
    default:
      return unreachable(check);
  }
}

/** Tests with two temporary directories whether the file system can exchange names. Every replace needs that. */
export function* canExchange(dir: Handle, tag: string): StorageProgram<boolean> {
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

function* usingDirectory<T>(
  db: RootName,
  path: DirectoryPath,
  use: (dir: Handle) => StorageProgram<T>,
): StorageProgram<T> {
  const top = path.root === null ? yield* root(db) : yield* imagesRoot(path.root);
  return yield* usingPath(top, path.names, use, "cross");
}

function* syncAndRemove(dir: Handle, name: FileName): StorageProgram<void> {
  yield* sync(dir);
  yield* removeTree(dir, name);
}

function* readRecords(dir: Handle): StorageProgram<void> {
  for (const name of yield* list(dir)) {
    yield* readOwn(dir, name, STATE_BYTES_MAX);
    yield* checkpoint();
  }
}

/** Reads the states in and below the directory of `path`, and lists their base directories. */
function* readLevel(states: Handle, path: VPath, configured: Configured): StorageProgram<void> {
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

function* refuseOtherLevels(states: Handle, path: VPath, numLevels: number): StorageProgram<void> {
  const subdirectories = yield* subdirectoriesOf(states, path);
  const names = levelOf(path) === numLevels - 1 ? [] : yield* list(states);
  const other = names.find((name) => !subdirectories.has(name) && promisedBy(path, name) !== null);
  if (other !== undefined) refuse("images_of_other_levels", path);
  for (const [name, inner] of subdirectories)
    yield* using(openDirectory(states, name), (dir) => refuseOtherLevels(dir, inner, numLevels));
}

function* subdirectoriesOf(states: Handle, path: VPath): StorageProgram<ReadonlyMap<FileName, VPath>> {
  const found = new Map<FileName, VPath>();
  for (const name of yield* list(states)) {
    const inner = below(path, name);
    if (inner !== null && (yield* unless("missing", statName(states, name)))?.kind === "directory")
      found.set(name, inner);
    yield* checkpoint();
  }
  return found;
}

function* readDatabase(db: Handle): StorageProgram<void> {
  yield* takeClean(db);
  yield* list(db);
  for (const file of [TIME_FILE, TRANSFER_FILE]) yield* readOwn(db, file, STATE_BYTES_MAX);
  yield* unless("missing", usingPath(db, [SIGNATURES], list));
  const folders = yield* unless("missing", usingPath(db, INDEX_FOLDERS, list));
  for (const folder of (folders ?? []).filter(isIndexFolder))
    yield* unless("not_a_directory", usingPath(db, [...INDEX_FOLDERS, folder], list));
}
