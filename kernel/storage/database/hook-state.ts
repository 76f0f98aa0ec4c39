/**
 * Persists hook state: which hooks are still pending for a path, and which versions a check hook has rejected. Each
 * path with such state has one file under `hooks` in the database.
 */
import { nameOf, type VPath } from "../../core/model/ids.ts";
import {
  decodeHookState,
  encodeHookState,
  type PersistedHookState,
  type PathHookState,
  isEmptyHookState,
} from "../../core/wire/files/hook-file.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { barrier, checkpoint, list, openDirectory, statName, sync, unlink, using } from "../io/syscalls.ts";
import { hookFile, hookPathOf, HOOK_SUFFIX } from "../io/on-disk-names.ts";
import { childPathOf } from "./num-levels-conflicts.ts";
import { putFile, readBoundedFile } from "../io/atomic-file.ts";
import type { DiskRequest } from "../disk-requests.ts";
import { usingDatabaseAndParents, usingDatabaseIfPresent } from "../io/database-directory.ts";

const HOOK_STATE_BYTES_MAX = 4_096; // A hook state file describes only a few versions.
const TAG = "hook";

/** Durably writes the hook state of a path, or deletes its file if the state is empty. */
export function writeHookState(
  db: RootName,
  path: VPath,
  hookState: PersistedHookState,
): StorageRoutine<void> {
  return putHookState(db, path, hookState, barrier);
}

/** Like `writeHookState`, but leaves it to `use` to flush the directories that it receives. */
export function* putHookState<T>(
  db: RootName,
  path: VPath,
  hookState: PersistedHookState,
  use: (directories: readonly Handle[]) => StorageRoutine<T>,
): StorageRoutine<T> {
  const file = hookFile(nameOf(path));
  const directories = hookPathOf(path);
  if (!isEmptyHookState(hookState))
    return yield* usingDatabaseAndParents(db, directories, "create", function* (dir, parents) {
      yield* putFile(dir, file, encodeHookState(hookState), TAG, parents);
      return yield* use([dir]);
    });
  yield* usingDatabaseIfPresent(db, directories, function* (dir) {
    yield* unlink(dir, file);
    yield* sync(dir);
  });
  return yield* use([]);
}

/** Reads the hook state of every path under one configured directory (`key`). */
export function* readHookStates(
  db: RootName,
  { key }: DiskRequest<"read_marks">,
): StorageRoutine<readonly PathHookState[]> {
  const found: PathHookState[] = [];
  const top = `/${key}` as VPath;
  yield* usingDatabaseIfPresent(db, hookPathOf(`${top}/-` as VPath), (dir) => readDirectory(dir, top, found));
  return found;
}

function* readDirectory(dir: Handle, path: VPath, found: PathHookState[]): StorageRoutine<void> {
  for (const file of yield* list(dir)) {
    yield* checkpoint();
    const { kind } = yield* statName(dir, file);
    const isHookStateFile = kind === "file" && file.endsWith(HOOK_SUFFIX) && !file.startsWith(".");
    const inner = childPathOf(
      path,
      (isHookStateFile ? file.slice(0, -HOOK_SUFFIX.length) : file) as FileName,
    );
    if (inner === null) continue;
    if (kind === "directory")
      yield* using(openDirectory(dir, file), (handle) => readDirectory(handle, inner, found));
    if (!isHookStateFile) continue;
    const contents = yield* readBoundedFile(dir, file, HOOK_STATE_BYTES_MAX);
    if (contents.kind === "bytes") found.push({ path: inner, mark: decodeHookState(contents.bytes) });
  }
}
