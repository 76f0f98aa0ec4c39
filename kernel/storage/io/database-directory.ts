/**
 * Opens directories of the database.
 *
 * Creating a path syncs each of its parents, and nearly every request uses one of a few paths. The port therefore keeps
 * the start of each path open: `indexes`, or `KIND/KEY`. A directory must be passed to the port only after its parents
 * have been synced, because later requests rely on its name being durable.
 */
import { INDEXES_PATH } from "./on-disk-names.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "./syscall-types.ts";
import {
  afterBarrier,
  type NestedDirectoryRoutine,
  root,
  unless,
  usingMadePath,
  usingPath,
  usingPathAndParents,
} from "./syscalls.ts";

type DirectoryRoutine<T> = (dir: Handle) => StorageRoutine<T>;

function cachedPrefixOf(names: readonly FileName[]): readonly FileName[] {
  return names.slice(0, names[0] === INDEXES_PATH[0] ? 1 : 2);
}

/** Runs `use` on the directory at `names` below the database's root. */
export function* usingDatabase<T>(
  db: RootName,
  names: readonly FileName[],
  use: DirectoryRoutine<T>,
): StorageRoutine<T> {
  const prefix = cachedPrefixOf(names);
  const cached = yield { call: "find_directory", root: db, path: prefix };
  if (typeof cached === "number") return yield* usingPath(cached, names.slice(prefix.length), use);
  return yield* usingPath(yield* root(db), names, use);
}

/** Like `usingDatabase`, but returns null if the directory, or a name that `use` needs, is missing. */
export function* usingDatabaseIfPresent<T>(
  db: RootName,
  names: readonly FileName[],
  use: DirectoryRoutine<T>,
): StorageRoutine<T | null> {
  yield* root(db); // A missing database is an error.
  return yield* unless("missing", usingDatabase(db, names, use));
}

/**
 * Like `usingDatabase`, but can create missing directories. `use` must flush the parents that it receives before
 * anything relies on the directory's name.
 */
export function* usingDatabaseAndParents<T>(
  db: RootName,
  names: readonly FileName[],
  missing: "create" | "fail",
  use: NestedDirectoryRoutine<T>,
): StorageRoutine<T> {
  const prefix = cachedPrefixOf(names);
  const rest = names.slice(prefix.length);
  const cached = yield { call: "find_directory", root: db, path: prefix };
  if (typeof cached === "number") return yield* usingPathAndParents(cached, rest, missing, use);
  if (missing === "fail") return yield* usingPathAndParents(yield* root(db), names, missing, use);
  return yield* usingMadePath(yield* root(db), prefix, function* (dir) {
    yield { call: "cache_directory", root: db, path: prefix, dir };
    return yield* usingPathAndParents(dir, rest, missing, use);
  });
}

/** Like `usingDatabase`, but first creates any missing directories durably. */
export function usingCreatedDatabase<T>(
  db: RootName,
  names: readonly FileName[],
  use: DirectoryRoutine<T>,
): StorageRoutine<T> {
  return usingDatabaseAndParents(db, names, "create", (dir, parents) => afterBarrier(parents, use, dir));
}
