/**
 * Persists hook state: which hooks are still pending for a path, and which versions a check hook has rejected. Each
 * path with such state has one file under `hooks` in the database.
 */
import { nameOf, type VPath } from "../ids.ts";
import { decodeMark, encodeMark, type HookMark, type MarkAt, saysNothing } from "../wire/hook-file.ts";
import type { FileName, Handle, RootName, StorageProgram } from "./call.ts";
import {
  checkpoint,
  list,
  openDirectory,
  root,
  statName,
  sync,
  unless,
  unlink,
  using,
  usingMadePath,
  usingPath,
} from "./calls.ts";
import { hookFile, hookFolders, HOOK_SUFFIX } from "./names.ts";
import { below } from "./other-levels.ts";
import { readOwn, replaceFile } from "./own-file.ts";
import type { DiskRequest } from "./request.ts";

const MARK_BYTES_MAX = 4_096; // A hook state file describes only a few versions.
const TAG = "hook";

/** Durably writes the hook state of a path, or deletes its file if the state is empty. */
export function* putMark(db: RootName, path: VPath, mark: HookMark): StorageProgram<void> {
  const file = hookFile(nameOf(path));
  const folders = hookFolders(path);
  if (!saysNothing(mark)) {
    yield* usingMadePath(yield* root(db), folders, (dir) => replaceFile(dir, file, encodeMark(mark), TAG));
    return;
  }
  yield* unless(
    "missing",
    usingPath(yield* root(db), folders, (dir) => remove(dir, file)),
  );
}

function* remove(dir: Handle, file: FileName): StorageProgram<void> {
  yield* unlink(dir, file);
  yield* sync(dir);
}

/** Reads the hook state of every path under one configured directory (`key`). */
export function* readMarks(
  db: RootName,
  { key }: DiskRequest<"read_marks">,
): StorageProgram<readonly MarkAt[]> {
  const found: MarkAt[] = [];
  const top = `/${key}` as VPath;
  const folders = hookFolders(`${top}/-` as VPath);
  yield* unless(
    "missing",
    usingPath(yield* root(db), folders, (dir) => readFolder(dir, top, found)),
  );
  return found;
}

function* readFolder(dir: Handle, path: VPath, found: MarkAt[]): StorageProgram<void> {
  for (const file of yield* list(dir)) {
    yield* checkpoint();
    const { kind } = yield* statName(dir, file);
    const isMark = kind === "file" && file.endsWith(HOOK_SUFFIX) && !file.startsWith(".");
    const inner = below(path, (isMark ? file.slice(0, -HOOK_SUFFIX.length) : file) as FileName);
    if (inner === null) continue;
    if (kind === "directory")
      yield* using(openDirectory(dir, file), (handle) => readFolder(handle, inner, found));
    if (!isMark) continue;
    const own = yield* readOwn(dir, file, MARK_BYTES_MAX);
    if (own.kind === "bytes") found.push({ path: inner, mark: decodeMark(own.bytes) });
  }
}
