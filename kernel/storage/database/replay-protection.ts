/**
 * Replay protection: reads and writes `NAME.floor`, which outlives the image and its state file.
 *
 * An old signature stays valid, so anyone who has seen it could resubmit it. To prevent that, the floor records two
 * independent limits, which `reconciliation/conflict-resolution.ts` enforces:
 *
 * - The tombstone (`removed`) rejects the removed version and all older ones. The removed version itself may return if
 *   the keep list names its path.
 * - The high-water mark (`published`) rejects older versions of other images. `raiseFloor` never lowers it.
 *
 * Callers must hold the path's lock. `putFloor` is durable when it returns; `raiseFloor` is durable only after the
 * caller syncs the directory.
 */
import { compareVersions } from "../../reconciliation/version.ts";
import {
  decodeFloor,
  encodeFloor,
  type VersionRef,
  type FloorFile,
  type Tombstone,
  type TreeTime,
} from "../../core/wire/files/floor-file.ts";
import { putFile, readBoundedFile, replaceFile } from "../io/atomic-file.ts";
import type { FileStat, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { barrier } from "../io/syscalls.ts";
import { floorFile } from "../io/on-disk-names.ts";
import { memoiseByContent } from "../../core/base/memoise.ts";

const FLOOR_BYTES_MAX = 4_096; // Two versions and a checksum take fewer than 250 bytes.
const TAG = "floor";
const EMPTY_FLOOR: FloorFile = { removed: null, published: null, treeTime: null, treeMillis: null };

const decodeRecentFloor = memoiseByContent(decodeFloor);

/** Reads the floor file of a path. A missing or corrupt file is treated as empty. */
export function* readFloor(states: Handle, name: string): StorageRoutine<FloorFile> {
  const file = yield* readBoundedFile(states, floorFile(name), FLOOR_BYTES_MAX);
  const floor = file.kind === "bytes" ? decodeRecentFloor(file.bytes) : null;
  return floor?.ok === true ? floor.value : EMPTY_FLOOR;
}

/** Durably writes the tombstone and preserves the high-water mark. */
export function* writeTombstone(states: Handle, name: string, removed: Tombstone): StorageRoutine<void> {
  yield* putFloor(states, name, { ...(yield* readFloor(states, name)), removed });
}

/** Durably replaces the floor file of a path. */
export function* putFloor(states: Handle, name: string, floor: FloorFile): StorageRoutine<void> {
  yield* replaceFile(states, floorFile(name), encodeFloor(floor), TAG);
}

/**
 * Raises the high-water mark to a version that is about to be recorded in the state file. It never lowers the mark,
 * because a restored backup or another process may supply an older version.
 *
 * The write becomes durable when the caller syncs the directory for the state file. Until then, the upload record holds
 * the same version.
 *
 * @param tree  the new tree at the path, or null if it has not changed. Its base directory is flushed with the floor's
 *   contents, so that the floor never describes a tree that a power failure can take back.
 * @param knownFloor  the current floor, if the caller has read it while holding the path's lock
 * @returns the resulting high-water mark
 */
export function* raiseFloor(
  states: Handle,
  name: string,
  version: VersionRef,
  tree: { readonly modifiedMs: number; readonly directories: readonly Handle[] } | null,
  knownFloor?: FloorFile,
): StorageRoutine<VersionRef> {
  const before = knownFloor ?? (yield* readFloor(states, name));
  const isRaised = before.published === null || compareVersions(version, before.published) > 0;
  const published = isRaised ? { timestamp: version.timestamp, image: version.image } : before.published;
  const floor = { ...before, published, ...(tree !== null && splitTime(tree.modifiedMs)) };
  const alongside = tree?.directories ?? [];
  if (isRaised || floor.treeTime !== before.treeTime || floor.treeMillis !== before.treeMillis)
    yield* putFile(states, floorFile(name), encodeFloor(floor), TAG, alongside);
  else yield* barrier(alongside);
  return published;
}

/**
 * Returns true if a tree's directory has the modification time that the last commit recorded. A whole second matches any
 * time within it, because `tar` and other backup tools drop the fraction, unless `isExact` is set.
 */
export function hasRecordedTime(recorded: TreeTime, { modifiedMs }: FileStat, isExact = false): boolean {
  const { treeTime, treeMillis } = splitTime(modifiedMs);
  if (treeTime !== recorded.treeTime) return false;
  return (treeMillis === 0 && !isExact) || recorded.treeMillis === null || treeMillis === recorded.treeMillis;
}

function splitTime(ms: number): TreeTime {
  return { treeTime: Math.floor(ms / 1_000), treeMillis: Math.floor(ms) % 1_000 };
}
