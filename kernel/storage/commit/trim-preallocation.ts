/**
 * Frees the space that a file system has allocated beyond the end of a new large file.
 *
 * XFS preallocates up to the size of a growing file, and keeps that for minutes if the file is reopened for each write, as
 * ours are. The surplus would also hide the holes by which a commit recognises a file that was deleted during its download.
 */
import { isLargeFile } from "../../core/index/blocks/block-runs.ts";
import { pathOf, sizeOf } from "../../core/index/accessors.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { isRecycled } from "../io/index-directories.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import type { FileName, Handle, StorageRoutine } from "../io/syscall-types.ts";
import {
  checkpoint,
  openForWrite,
  setTimes,
  statName,
  truncate,
  unless,
  using,
  usingPath,
} from "../io/syscalls.ts";
import { SENTINEL_MTIME_SECONDS } from "../staging/block-io.ts";

/** @param isLocalCopy  true on a client, whose files have no sentinel time */
export function* trimPreallocation(
  stage: Handle,
  index: PackedIndex,
  settled: Uint8Array,
  isLocalCopy: boolean,
): StorageRoutine<void> {
  if (!isLargeFile(index.totalBytes)) return;
  for (let entry = 0; entry < index.entryCount; entry++) {
    if (!isLargeFile(sizeOf(index, entry)) || isRecycled(settled, entry)) continue;
    const parts = partsOfPath(pathOf(index, entry));
    const name = parts.at(-1) as FileName;
    yield* unless(
      "missing",
      usingPath(stage, parts.slice(0, -1), (dir) => trimFile(dir, name, isLocalCopy)),
    );
    yield* checkpoint();
  }
}

function* trimFile(dir: Handle, name: FileName, isLocalCopy: boolean): StorageRoutine<void> {
  const { kind, links, size, modified } = yield* statName(dir, name);
  if (kind !== "file" || links !== 1 || (!isLocalCopy && modified !== SENTINEL_MTIME_SECONDS)) return;
  yield* using(openForWrite(dir, name), function* (file) {
    yield* truncate(file, size);
    if (!isLocalCopy) yield* setTimes(file, SENTINEL_MTIME_SECONDS * 1_000);
  });
}
