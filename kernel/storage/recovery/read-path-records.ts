/** Reads the state files, upload records and floors of one base directory at startup, and groups them by path. */
import { type VPath, compareVPath, nameOf } from "../../core/model/ids.ts";
import { type VersionRef, type Tombstone, decodeFloor } from "../../core/wire/files/floor-file.ts";
import type { CanaryPlan } from "../../core/model/canary-plan.ts";
import type { SignedState } from "../../core/wire/signed-state.ts";
import { decodeStateFile } from "../../core/wire/files/state-file.ts";
import { readBoundedFile, moveToBackup } from "../io/atomic-file.ts";
import type { FileName, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, list } from "../io/syscalls.ts";
import {
  type StoredUploadRecord,
  STATE_BYTES_MAX,
  readState,
  readUploadRecord,
  uploadRecordOf,
} from "../database/state-files.ts";
import { readFloor } from "../database/replay-protection.ts";
import { stateDirectory } from "../io/on-disk-names.ts";
import {
  type StateFileRole,
  childPathOf,
  findRecordedImageBelow,
  stateFileRoleOf,
} from "../database/num-levels-conflicts.ts";
import { type RecoveryContext, attempt, reportUnusable, attemptSweep } from "./recovery-context.ts";

const FILES_PER_CHECKPOINT = 64;

/**
 * Returns true if `name` is a directory with state files deeper than the configured `num-levels`, and records the first
 * such image.
 */
function* containsDeeperImages(
  recovery: RecoveryContext,
  dir: Handle,
  path: VPath,
  name: FileName,
): StorageRoutine<boolean> {
  const inner = childPathOf(path, name);
  const found = inner === null ? null : yield* findRecordedImageBelow(dir, name, inner);
  recovery.otherDepthImage ??= found;
  return found !== null;
}

export type PathRecords = {
  readonly path: VPath;
  committed: SignedState | null;
  canary: CanaryPlan | null;
  pending: StoredUploadRecord | null;
  floor: Tombstone | null;
  published: VersionRef | null;
  treeTime: number | null;
  treeMillis: number | null;
  /** True if a floor file exists but could not be read, so a missing image may have been removed on purpose. */
  floorUnread: boolean;
  /** True if a state file exists but could not be read. */
  stateUnread: boolean;
  /** True if an upload record exists but could not be read, so its commit may have switched the tree. */
  pendingUnread: boolean;
};

export type BaseDirectoryRecords = {
  readonly records: readonly PathRecords[];
  readonly unreadable: boolean;
  /**
   * Subdirectories that hold state files of a deeper `num-levels`. Their images are in directories with the same names.
   */
  readonly otherDepthNames: ReadonlySet<FileName>;
};

export function* readRecords(
  recovery: RecoveryContext,
  states: Handle,
  path: VPath,
): StorageRoutine<BaseDirectoryRecords> {
  const records = new Map<VPath, PathRecords>();
  let unreadable = recovery.records === null;
  let seen = 0;
  const files = yield* list(states);
  const otherDepthNames = new Set<FileName>();
  for (const file of files) {
    if (stateFileRoleOf(file) !== null) continue;
    // Preserve a directory that contains images from a larger `num-levels`, and also one that could not be searched for
    // them.
    if ((yield* attempt(recovery, path, containsDeeperImages(recovery, states, path, file))) !== false)
      otherDepthNames.add(file);
  }
  yield* attemptSweep(recovery, path, { root: null, names: stateDirectory(path) }, states, otherDepthNames);
  for (const file of files) {
    if (++seen % FILES_PER_CHECKPOINT === 0) yield* checkpoint();
    const role = stateFileRoleOf(file);
    if (role === null) continue;
    const image = childPathOf(path, role.name);
    if (image === null) {
      reportUnusable(
        recovery,
        `${path}: state file ${JSON.stringify(file)} does not belong to a valid path`,
        stateDirectory(path),
        file,
      );
      continue;
    }
    const record = records.get(image) ?? emptyRecordsOf(image);
    const done = yield* attempt(recovery, image, readRecord(recovery, states, path, file, role.of, record));
    if (done === null) unreadable = true;
    if (done === null && role.of === "floor") record.floorUnread = true;
    if (done === null && role.of === "state") record.stateUnread = true;
    if (done === null && role.of === "promised") record.pendingUnread = true;
    records.set(image, record);
  }
  const sorted = [...records.values()].filter(hasAnyRecord).toSorted((a, b) => compareVPath(a.path, b.path));
  return { records: sorted, unreadable, otherDepthNames };
}

/** Reads the records of one path while the server runs. Unlike at startup, a read error fails the whole request. */
export function* readPathRecords(states: Handle, path: VPath): StorageRoutine<PathRecords> {
  const name = nameOf(path);
  const { removed: floor, ...marks } = yield* readFloor(states, name);
  const [committed, pending] = [yield* readState(states, name), yield* readUploadRecord(states, name)];
  return { ...emptyRecordsOf(path), ...marks, floor, committed, pending };
}

function emptyRecordsOf(path: VPath): PathRecords {
  return {
    path,
    committed: null,
    canary: null,
    pending: null,
    floor: null,
    published: null,
    treeTime: null,
    treeMillis: null,
    floorUnread: false,
    stateUnread: false,
    pendingUnread: false,
  };
}

function hasAnyRecord(record: PathRecords): boolean {
  const { committed, pending, floor, published, floorUnread, stateUnread } = record;
  return floorUnread || stateUnread || [committed, pending, floor, published].some((each) => each !== null);
}

function* readRecord(
  recovery: RecoveryContext,
  states: Handle,
  path: VPath,
  file: FileName,
  of: StateFileRole["of"],
  record: PathRecords,
): StorageRoutine<true> {
  const contents = yield* readBoundedFile(states, file, STATE_BYTES_MAX);
  if (contents.kind === "missing") return true;
  if (contents.kind === "strange" && (yield* containsDeeperImages(recovery, states, path, file))) return true;
  const error = contents.kind === "bytes" ? decodeInto(record, of, contents.bytes) : describeUnreadable(of);
  if (error === null) return true;
  const backup = yield* moveToBackup(states, file, recovery.tag);
  recovery.complete = false;
  reportUnusable(
    recovery,
    `${record.path}: ${file} ${error}; kept as ${backup}`,
    stateDirectory(path),
    backup,
  );
  return true;
}

/**
 * Decodes a file into `record`. Returns null on success; otherwise describes the error and leaves `record` unchanged.
 */
function decodeInto(record: PathRecords, of: StateFileRole["of"], bytes: Uint8Array): string | null {
  if (of === "floor") {
    const floor = decodeFloor(bytes);
    if (!floor.ok) return describeUnreadable(of);
    record.floor = floor.value.removed;
    record.published = floor.value.published;
    record.treeTime = floor.value.treeTime;
    record.treeMillis = floor.value.treeMillis;
    return null;
  }
  const file = decodeStateFile(bytes);
  if (!file.ok) return describeUnreadable(of);
  const { state, path } = file.value;
  // Reject a state file that was signed for another path. If we accepted it here, it could replace this path's image
  // without a signature from that image's owner.
  if (path !== null && path !== record.path) return `belongs to ${path}`;
  if (of === "state") {
    record.committed = state;
    record.canary = file.value.canary;
  }
  if (of === "promised") record.pending = uploadRecordOf(file.value);
  return null;
}

function describeUnreadable(of: StateFileRole["of"]): string {
  return `cannot be read as ${of === "promised" ? "an upload record" : `a ${of}`}`;
}
