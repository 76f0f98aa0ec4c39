/** Lists the files that differ between two images, as text lines for a hook command. */
import { escapeBytes } from "../../core/index/format/escape.ts";
import { differencesBetween } from "../../core/index/trees/difference.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import { kindOf, pathOf } from "../../core/index/accessors.ts";
import { KIND_DIRECTORY } from "../../core/index/packed.ts";
import { utf8Encode } from "../../core/base/text.ts";
import { unlessRefused } from "../io/storage-error.ts";
import type { RootName, StorageRoutine } from "../io/syscall-types.ts";
import { loadIndex } from "../database/index-file.ts";
import type { DiskRequest } from "../disk-requests.ts";

/**
 * Returns one line per added, changed or removed file, omitting directories. If the previous index is gone, every file
 * is reported as added.
 */
export function* listChanges(db: RootName, request: DiskRequest<"list_changes">): StorageRoutine<Uint8Array> {
  const { image, before } = request;
  const index = yield* loadIndex(db, image);
  const old = before === null ? null : yield* unlessRefused(loadIndex(db, before));
  const lines =
    old === null ? filePathsOf(index).map((path) => `added ${path}\n`) : changesBetween(old, index);
  return utf8Encode(lines.join(""));
}

function filePathsOf(index: IndexBody): readonly string[] {
  const out: string[] = [];
  for (let at = 0; at < index.entryCount; at++)
    if (kindOf(index, at) !== KIND_DIRECTORY) out.push(escapeBytes(pathOf(index, at)));
  return out;
}

function changesBetween(old: IndexBody, index: IndexBody): readonly string[] {
  const [before, after] = [new Set(directoryPathsOf(old)), new Set(directoryPathsOf(index))];
  const changeByPath = new Map<string, string>();
  for (const { kind, path } of differencesBetween(old, index)) {
    // A file may replace a directory, or be replaced by one.
    const wasFile = kind !== "extra" && !before.has(path);
    const isFile = kind !== "missing" && !after.has(path);
    if (wasFile || isFile)
      changeByPath.set(escapeBytes(path), !isFile ? "removed" : wasFile ? "changed" : "added");
  }
  return Array.from(changeByPath, ([path, change]) => `${change} ${path}\n`);
}

function* directoryPathsOf(index: IndexBody): Iterable<string> {
  for (let at = 0; at < index.entryCount; at++)
    if (kindOf(index, at) === KIND_DIRECTORY) yield pathOf(index, at);
}
