/**
 * Crash recovery. At startup, `recoverDatabase` locks and reads the database. Then `recoverDirectory` runs for each configured directory,
 * including any added later: it lists the images and pending uploads, and completes whatever a crash interrupted.
 *
 *   clean-shutdown marker                       removed before anything else changes
 *   upload record, image at its path            the commit is completed
 *   upload record, otherwise                    reported; the download resumes in the same stage
 *   tombstone, and the state file it removes    the removal is completed
 *   floor without state file or upload record   reported; the path is empty and rejects older versions
 *   unreadable floor, no tree                   not reported, so the image is not fetched again before the next startup
 *   state file, no tree                         reported as missing: a state file does not prove that the tree exists
 *   state file, tree with another mtime         reported as suspect: a backup was restored, or this is another disk
 *   corrupt file                                moved to a backup name, and reported
 *   unreferenced stage, trash or temporary      deleted (later, if large), unless it is a retained version (`database/retained-versions.ts`)
 *   state file of another `num-levels`          left with its image and index, and reported once per directory
 *
 * Anything unreadable is left unchanged and reported, because the error may be transient. Recovery is idempotent. Each
 * problem comes with a check that detects when its cause is gone (`startup-checks.ts`).
 */
import { type VPath, compareVPath, levelOf, nameOf, parentOf, parseVPath } from "../../core/model/ids.ts";
import { byteStringOfText } from "../../core/base/text.ts";
import { compareVersions, versionOf } from "../../reconciliation/version.ts";
import { type VersionRef, type Tombstone, decodeFloor } from "../../core/wire/files/floor-file.ts";
import type { CanaryPlan } from "../../core/model/canary-plan.ts";
import type { SignedState } from "../../core/wire/signed-state.ts";
import { decodeStateFile } from "../../core/wire/files/state-file.ts";
import { readBoundedFile, moveToBackup } from "../io/atomic-file.ts";
import {
  type FileName,
  type FileStat,
  type FsCode,
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
  parseFileName,
} from "../io/syscall-types.ts";
import {
  checkpoint,
  close,
  createFile,
  list,
  lock,
  openDirectory,
  openForWrite,
  imagesRoot,
  root,
  statName,
  sync,
  unless,
  using,
  usingPath,
} from "../io/syscalls.ts";
import { takeCleanShutdownMarker } from "../database/clean-shutdown.ts";
import { recordCommit, preserveForeignTree } from "../commit/commit.ts";
import { loadIndex } from "../database/index-file.ts";
import { readRetainedRecords, filterRecordsWithTrees } from "../database/retained-versions.ts";
import {
  type DeferredDeletion,
  removeEach,
  deleteLeftovers,
  type UndeletedEntry,
} from "./leftover-cleanup.ts";
import { type StoredUploadRecord, STATE_BYTES_MAX, uploadRecordOf } from "../database/state-files.ts";
import {
  directoriesBelowRoot,
  imageName,
  INDEXES_PATH,
  isIndexDirectoryName,
  isProbeName,
  retainedRecordsPathOf,
  SIGNATURES,
  stageName,
  stateDirectory,
  stateFile,
  statePathOf,
} from "../io/on-disk-names.ts";
import {
  type StateFileRole,
  childPathOf,
  findRecordedImageBelow,
  recordedImageOf,
  stateFileRoleOf,
} from "../database/num-levels-conflicts.ts";
import { finishRemoval } from "../commit/remove-image.ts";
import { StorageRefusal, refuse } from "../io/storage-error.ts";
import type {
  DiskRequest,
  FoundImage,
  DirectoryInventory,
  RetainedTree,
  PreviousRunState,
  LeftoverTree,
  ImageLocation,
} from "../disk-requests.ts";
import { canExchange } from "./run-startup-check.ts";
import {
  type CheckedProblem,
  describeLeftover,
  type DirectoryPath,
  type StartCheck,
} from "./startup-checks.ts";
import { loadTime } from "../database/saved-clock.ts";
import { loadTransfer, NO_TRANSFER } from "../database/transfer-counters.ts";
import { isDurableImage } from "../commit/sync-tree.ts";
import { treeMatchesImage } from "./verify-tree.ts";
import { describeDiskError } from "../io/error-messages.ts";

type RecoverRequest = DiskRequest<"recover">;
type AdoptRequest = DiskRequest<"adopt">;
const UNKNOWN_LAST_RUN = { ranUntil: "unknown", listed: [] } as const;
type RecoveryContext = {
  readonly db: RootName;
  readonly tag: string;
  readonly found: FoundImage[];
  readonly retained: RetainedTree[];
  readonly leftovers: LeftoverTree[];
  readonly leftEntriesMin: number | null;
  readonly problems: string[];
  readonly unread: UnreadPart[];
  readonly checks: CheckedProblem[];
  /** The check to attach to any problem that the current recovery step reports. */
  failureCheck: StartCheck;
  /** The key of the configured directory being recovered, or null until its state files are read. */
  key: string | null;
  /** The retained versions of the configured directory being recovered, or null if their records could not be read. */
  records: readonly RetainedTree[] | null;
  /** The first image found whose path depth does not match the configured `num-levels`. */
  otherDepthImage: VPath | null;
  complete: boolean;
};
type UnreadPart = DirectoryInventory["unread"][number];

const LOCK = "lock" as FileName;
const FILES_PER_CHECKPOINT = 64;
/** Permanent errors, which describe the file itself and would recur on a retry. */
const PERMANENT_CODES: readonly FsCode[] = [
  "not_a_directory",
  "is_a_directory",
  "is_a_link",
  "is_special",
  "name_too_long",
];

export function* recoverDatabase(
  db: RootName,
  { keys, tag }: RecoverRequest,
): StorageRoutine<PreviousRunState> {
  const { top, lockFile } = yield* lockDatabase(db);
  try {
    const recovery = createRecoveryContext(db, tag, { kind: "database" });
    const reportBackup = (what: string, backup: FileName): void => reportUnusable(recovery, what, [], backup);
    const wasClean = (yield* attempt(recovery, "database", takeCleanShutdownMarker(top))) ?? false;
    yield* attemptSweep(recovery, "database", { root: null, names: [] }, top);
    yield* attempt(
      recovery,
      "indexes",
      unless(
        "missing",
        usingPath(top, INDEXES_PATH, (indexes) => sweepIndexes(recovery, indexes)),
      ),
    );
    const transfer =
      (yield* attempt(recovery, "database", loadTransfer(top, tag, reportBackup))) ?? NO_TRANSFER;
    const lastRun =
      (yield* attempt(recovery, "database", loadTime(top, tag, reportBackup))) ?? UNKNOWN_LAST_RUN;
    yield* attempt(recovery, "database", checkUnconfiguredKeys(recovery, top, keys));
    return {
      transfer,
      wasClean,
      ...lastRun,
      problems: recovery.problems,
      complete: recovery.complete,
      ...checksOf(recovery),
    };
  } catch (failure) {
    yield* close(lockFile);
    throw failure;
  }
}

/**
 * Recovers one configured directory, at startup or while others are being served. It does not touch files that all
 * directories share.
 */
export function* recoverDirectory(db: RootName, request: AdoptRequest): StorageRoutine<DirectoryInventory> {
  const recovery = createRecoveryContext(
    db,
    request.tag,
    { kind: "writable", root: request.root },
    request.leftEntriesMin,
  );
  if ((yield* attempt(recovery, `directory ${request.root}`, probe(recovery, request.root))) === false)
    refuse("exchange_unsupported", `${request.root}: ${EXCHANGE_UNSUPPORTED_MESSAGE}`);
  yield* recoverKey(recovery, yield* root(db), request);
  const { retained, leftovers, problems, unread, complete } = recovery;
  const found = recovery.found.toSorted((a, b) => compareVPath(a.path, b.path));
  return {
    found,
    kept: retained,
    ...(leftovers.length === 0 ? {} : { left: leftovers }),
    problems,
    unread,
    complete,
    ...checksOf(recovery),
  };
}

function checksOf({ checks }: RecoveryContext): Pick<DirectoryInventory, "checks"> {
  return checks.length === 0 ? {} : { checks };
}

function createRecoveryContext(
  db: RootName,
  tag: string,
  failureCheck: StartCheck,
  leftEntriesMin: number | null = null,
): RecoveryContext {
  const part = { key: null, records: [], otherDepthImage: null };
  return {
    db,
    tag,
    found: [],
    retained: [],
    leftovers: [],
    leftEntriesMin,
    problems: [],
    unread: [],
    checks: [],
    failureCheck,
    ...part,
    complete: true,
  };
}

function* recoverKey(
  recovery: RecoveryContext,
  db: Handle,
  { key, root: images, numLevels }: AdoptRequest,
): StorageRoutine<void> {
  const path = parseVPath(`/${key}`);
  const name = parseFileName(byteStringOfText(key));
  if (path === null || name === null) {
    recovery.problems.push(`key ${key} is not a valid name`);
    return;
  }
  const open = usingPath(db, [SIGNATURES, name], (dir) =>
    recoverLevel(recovery, dir, path, images, numLevels - 1, false),
  );
  recovery.key = key;
  const configured = { base: path, root: images, numLevels };
  recovery.failureCheck = { kind: "readable", ...configured };
  const undeleted: UndeletedEntry[] = [];
  recovery.records = yield* attempt(recovery, path, readRetainedRecords(db, key, undeleted));
  reportUndeleted(recovery, path, { root: null, names: retainedRecordsPathOf(key) }, undeleted);
  yield* attempt(recovery, path, unless("missing", open));
  recovery.retained.push(
    ...((yield* attempt(
      recovery,
      path,
      filterRecordsWithTrees(recovery.db, images, recovery.records ?? []),
    )) ?? []),
  );
  if (recovery.otherDepthImage !== null)
    reportOtherDepth(recovery, path, recovery.otherDepthImage, { kind: "levels", ...configured });
}

/**
 * Reports images stored under another `num-levels`. The inventory is marked incomplete, because their indexes are
 * needed if the setting is restored.
 */
function reportOtherDepth(recovery: RecoveryContext, path: VPath, image: VPath, check: StartCheck): void {
  reportProblem(
    recovery,
    `${path}: the disk has paths stored with num-levels ${levelOf(image)}, such as ${image}: ${OTHER_LEVELS_MESSAGE}`,
    check,
  );
  recovery.complete = false;
}

const EXCHANGE_UNSUPPORTED_MESSAGE =
  "the file system cannot swap two directories atomically: use one that can, such as ext4, xfs, btrfs or tmpfs";
const DOT_NAME_MESSAGE =
  "this state file has no version and is under a name with a leading dot, which is no longer allowed: the server ignores it, and you can delete it";
const OTHER_LEVELS_MESSAGE =
  "they are kept but not served: restore the previous num-levels and restart or, to abandon them, move their state files out of the database";
const LOCKED_MESSAGE = "another server is using this database: stop it, or give each server its own --db-dir";

/**
 * Marks the inventory incomplete if the database has state files for an unconfigured directory, so that their indexes
 * are not deleted.
 */
function* checkUnconfiguredKeys(
  recovery: RecoveryContext,
  db: Handle,
  keys: readonly string[],
): StorageRoutine<void> {
  const names = yield* unless("missing", using(openDirectory(db, SIGNATURES), list));
  const known = new Set<string>(keys.map(byteStringOfText));
  if ((names ?? []).some((name) => !name.startsWith(".") && !known.has(name))) recovery.complete = false;
}

/**
 * Opens and locks the database. The server cannot start without it, so a failure includes the database path for the
 * log.
 */
function* lockDatabase(db: RootName): StorageRoutine<{ readonly top: Handle; readonly lockFile: Handle }> {
  try {
    const top = yield* root(db);
    return { top, lockFile: yield* takeLock(top) };
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    const { code, message } = failure;
    throw new StorageRefusal(code, `${db}: ${describeDiskError({ code, detail: message })}`);
  }
}

/**
 * Takes the database lock. The handle must stay open for the life of the process, because closing it releases the lock.
 */
function* takeLock(db: Handle): StorageRoutine<Handle> {
  const lockFile = yield* openLock(db);
  try {
    yield* lock(lockFile);
  } catch (failure) {
    yield* close(lockFile);
    if (failure instanceof FsFailure && failure.code === "busy") refuse("locked", LOCKED_MESSAGE);
    throw failure;
  }
  return lockFile;
}

function* openLock(db: Handle): StorageRoutine<Handle> {
  try {
    return (
      (yield* unless("missing", openForWrite(db, LOCK))) ??
      (yield* unless("exists", createFile(db, LOCK))) ??
      (yield* openForWrite(db, LOCK))
    );
  } catch (failure) {
    if (!(failure instanceof FsFailure) || !PERMANENT_CODES.includes(failure.code)) throw failure;
    throw new FsFailure(failure.code, failure.call, `${failure.detail}: ${FOREIGN_LOCK_MESSAGE}`);
  }
}
const FOREIGN_LOCK_MESSAGE = "`lock` in the database directory was not created by the server: move it away";

/**
 * Runs one recovery step. If the step fails, this records the problem and returns null, so that the other steps can
 * continue.
 */
function* attempt<T>(
  recovery: RecoveryContext,
  about: string,
  routine: StorageRoutine<T>,
): StorageRoutine<T | null> {
  try {
    return yield* routine;
  } catch (failure) {
    if (!(failure instanceof FsFailure) && !(failure instanceof StorageRefusal)) throw failure;
    const { code, message } = failure;
    const what = `${about}: ${describeDiskError({ code, detail: message })}`;
    const isTransient = failure instanceof FsFailure && !PERMANENT_CODES.includes(failure.code);
    recovery.checks.push({ what, check: recovery.failureCheck });
    if (recovery.key !== null && isTransient) recovery.unread.push({ key: recovery.key, what });
    else {
      recovery.problems.push(what);
      recovery.complete = false;
    }
    return null;
  }
}

/** Deletes probe directories left by earlier processes, and tests whether the file system supports atomic exchange. */
function* probe(recovery: RecoveryContext, images: RootName): StorageRoutine<boolean> {
  const dir = yield* imagesRoot(images);
  const undeleted = yield* removeEach(dir, (yield* list(dir)).filter(isProbeName));
  reportUndeleted(recovery, `directory ${images}`, { root: images, names: [] }, undeleted);
  return yield* canExchange(dir, recovery.tag);
}

function reportProblem(recovery: RecoveryContext, what: string, check: StartCheck): void {
  recovery.problems.push(what);
  recovery.checks.push({ what, check });
}

/** Reports a file in the database that the server cannot use. The problem ends when the operator removes the file. */
function reportUnusable(
  recovery: RecoveryContext,
  what: string,
  names: readonly FileName[],
  name: FileName,
): void {
  reportProblem(recovery, what, { kind: "removed", directory: { root: null, names }, name });
}

function reportUndeleted(
  recovery: RecoveryContext,
  about: string,
  directory: DirectoryPath,
  undeleted: readonly UndeletedEntry[],
): void {
  for (const { name, failure } of undeleted) {
    const what = `${about}: ${describeLeftover({ code: failure.code, detail: failure.message })}`;
    reportProblem(recovery, what, { kind: "leftover", directory, name });
  }
}

/** Deletes the leftovers in the open directory `dir`, whose path is `directory`, and reports any that remain. */
function* attemptSweep(
  recovery: RecoveryContext,
  about: string,
  directory: DirectoryPath,
  dir: Handle,
  live: ReadonlySet<FileName> = new Set(),
  deferral?: DeferredDeletion,
): StorageRoutine<void> {
  reportUndeleted(
    recovery,
    about,
    directory,
    (yield* attempt(recovery, about, deleteLeftovers(dir, live, deferral))) ?? [],
  );
}

function* sweepIndexes(recovery: RecoveryContext, indexes: Handle): StorageRoutine<void> {
  for (const name of (yield* list(indexes)).filter(isIndexDirectoryName)) {
    if ((yield* statName(indexes, name)).kind !== "directory") continue;
    const directory = { root: null, names: [...INDEXES_PATH, name] };
    yield* attempt(
      recovery,
      "indexes",
      using(openDirectory(indexes, name), (dir) => attemptSweep(recovery, "indexes", directory, dir)),
    );
  }
}

/**
 * Recovers the state directory of `path`, descending `levels` more levels to the base directories.
 * @param isInsideImage  true if the path lies inside an image stored with fewer levels, which must not be modified
 */
function* recoverLevel(
  recovery: RecoveryContext,
  dir: Handle,
  path: VPath,
  images: RootName,
  levels: number,
  isInsideImage: boolean,
): StorageRoutine<void> {
  if (levels <= 0) {
    yield* recoverBase(recovery, dir, path, images, isInsideImage);
    return;
  }
  const names = yield* list(dir);
  const recordedImages = new Set(names.map((name) => recordedImageOf(path, name)));
  for (const name of names) {
    // Do not skip names with a leading dot. New uploads may not use such names, but existing images that have them are
    // preserved.
    const { kind } = yield* statName(dir, name);
    if (kind === "file") recovery.otherDepthImage ??= recordedImageOf(path, name);
    if (kind !== "directory") continue;
    const inner = childPathOf(path, name);
    if (inner === null)
      reportUnusable(
        recovery,
        `${path}: directory ${JSON.stringify(name)} does not have a valid name`,
        stateDirectory(path),
        name,
      );
    else {
      const open = using(openDirectory(dir, name), (handle) =>
        recoverLevel(recovery, handle, inner, images, levels - 1, isInsideImage || recordedImages.has(inner)),
      );
      yield* attempt(recovery, inner, open);
    }
  }
}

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

type PathRecords = {
  readonly path: VPath;
  committed: SignedState | null;
  canary: CanaryPlan | null;
  pending: StoredUploadRecord | null;
  floor: Tombstone | null;
  published: VersionRef | null;
  treeTime: number | null;
  /** True if a floor file exists but could not be read, so a missing image may have been removed on purpose. */
  floorUnread: boolean;
  /** True if a state file exists but could not be read. */
  stateUnread: boolean;
};

function* recoverBase(
  recovery: RecoveryContext,
  states: Handle,
  path: VPath,
  images: RootName,
  isInsideImage: boolean,
): StorageRoutine<void> {
  const read = yield* readRecords(recovery, states, path);
  yield* attempt(recovery, path, sync(states)); // The process that wrote these files may have died before syncing them.
  const recovered = yield* attempt(
    recovery,
    path,
    unless(
      "missing",
      inBase(images, path, (base) =>
        recoverImages(recovery, base, states, { path, root: images }, read, isInsideImage),
      ),
    ),
  );
  if (recovered !== true)
    for (const each of read.records) addToInventory(recovery, each, each.committed !== null, false);
}

/**
 * Recovers every image in a base directory, and deletes its leftovers. Returns true, to distinguish success from a
 * failed attempt.
 */
function* recoverImages(
  recovery: RecoveryContext,
  base: Handle,
  states: Handle,
  { path, root: images }: ImageLocation,
  { records, unreadable, otherDepthNames }: BaseDirectoryRecords,
  isInsideImage: boolean,
): StorageRoutine<true> {
  for (const each of records) yield* attempt(recovery, each.path, recoverImage(recovery, base, states, each));
  const live = new Set(records.map((each) => liveStage(recovery, each)).filter((stage) => stage !== null));
  for (const retained of recovery.records ?? [])
    if (parentOf(retained.path) === path) live.add(stageName(nameOf(retained.path), retained.stage));
  const { leftovers, leftEntriesMin: entriesMin } = recovery;
  const deferral = entriesMin === null ? undefined : { base: path, entriesMin, left: leftovers };
  const directory = { root: images, names: directoriesBelowRoot(path) };
  // Do not delete leftovers if any record was unreadable, because that record could refer to any of the stages in this
  // directory.
  const preserved = new Set([...live, ...otherDepthNames]);
  if (!unreadable && !isInsideImage)
    yield* attemptSweep(recovery, path, directory, base, preserved, deferral);
  return true;
}

function* inBase<T>(
  images: RootName,
  path: VPath,
  use: (base: Handle) => StorageRoutine<T>,
): StorageRoutine<T> {
  return yield* usingPath(yield* imagesRoot(images), directoriesBelowRoot(path), use, "cross");
}

function liveStage(recovery: RecoveryContext, { path, pending }: PathRecords): FileName | null {
  return pending === null ? null : stageName(nameOf(path), pending.stage ?? recovery.tag);
}

/** Rolls forward a commit or removal that a crash interrupted, and adds the path to the inventory. */
function* recoverImage(
  recovery: RecoveryContext,
  base: Handle,
  states: Handle,
  record: PathRecords,
): StorageRoutine<void> {
  const { path, pending } = record;
  const name = nameOf(path);
  // If there is also an upload record, the tree on disk may be either the committed or the pending image. Treat the
  // committed image as missing until we know which.
  let missing = record.committed !== null && pending !== null;
  let isOther = false;
  try {
    // If the state file is unreadable, we cannot tell whether the replaced tree is our old image or a foreign tree, so
    // change nothing.
    if (pending !== null && !record.stateUnread && (yield* isCommitted(recovery, base, record, pending))) {
      if (record.committed === null) yield* preserveForeignTree(base, name, pending.stage ?? recovery.tag);
      record.published = (yield* recordCommit(base, states, name, pending.state)) ?? record.published;
      record.committed = pending.state;
      record.canary = pending.canary ?? null;
      record.pending = null;
      record.treeTime = null; // The tree was verified just now, so skip the mtime comparison.
    }
    const { floor } = record;
    if (floor !== null && isBeingRemoved(record, floor)) {
      yield* finishRemoval(base, states, name, floor, recovery.tag);
      record.committed = null;
    }
    const status = yield* unless("missing", statName(base, imageName(name)));
    missing = record.committed !== null && status?.kind !== "directory";
    isOther = isOtherTree(record, status);
  } finally {
    addToInventory(recovery, record, missing, isOther);
  }
  yield* checkpoint();
}

/**
 * Returns true if the image's directory seems to have been replaced, because its mtime differs from the one that the
 * last commit recorded.
 */
function isOtherTree({ committed, treeTime }: PathRecords, status: FileStat | null): boolean {
  return committed !== null && treeTime !== null && status !== null && status.modified !== treeTime;
}

/** Returns true if a removal was interrupted after it wrote the tombstone but before it deleted the state file. */
function isBeingRemoved({ committed, pending }: PathRecords, floor: Tombstone): boolean {
  const version = committed === null ? null : versionOf(committed);
  return floor.removing && pending === null && version !== null && compareVersions(version, floor) <= 0;
}

function* isCommitted(
  recovery: RecoveryContext,
  base: Handle,
  record: PathRecords,
  pending: StoredUploadRecord,
): StorageRoutine<boolean> {
  const isSame = record.committed === null ? isDurableImage : treeMatchesImage;
  try {
    return yield* isSame(
      base,
      imageName(nameOf(record.path)),
      yield* loadIndex(recovery.db, pending.state.image),
    );
  } catch (failure) {
    // The pending image's index was never stored, so that image cannot have been committed.
    if (failure instanceof StorageRefusal) return false;
    throw failure;
  }
}

function addToInventory(
  recovery: RecoveryContext,
  record: PathRecords,
  missing: boolean,
  isOther: boolean,
): void {
  const { path, committed, pending, floor, published } = record;
  // Leave a path out of the inventory if its records are unreadable. Fetching its image again could bring back a
  // removed version, and hide that version's tombstone from later startups.
  const nothing = committed === null && pending === null && floor === null && published === null;
  if ((record.floorUnread || record.stateUnread) && nothing) return;
  if (record.floorUnread && missing && pending === null) return;
  if (missing && pending === null && path.includes("/.")) {
    // A path component starts with a dot and the tree is missing. The state file may be in an operator's backup copy of
    // a state directory, so report it instead of fetching its image.
    reportUnusable(recovery, `${path}: ${DOT_NAME_MESSAGE}`, statePathOf(path), stateFile(nameOf(path)));
    recovery.complete = false;
    return;
  }
  recovery.found.push({
    path,
    committed,
    missing,
    isOther,
    promised: pending === null ? null : { ...pending, stage: pending.stage ?? recovery.tag },
    ...(record.canary === null || committed === null ? {} : { canary: record.canary }),
    floor: floor === null ? null : { ...floor, removing: floor.removing && committed !== null },
    published,
  });
}

type BaseDirectoryRecords = {
  readonly records: readonly PathRecords[];
  readonly unreadable: boolean;
  /**
   * Subdirectories that hold state files of a deeper `num-levels`. Their images are in directories with the same names.
   */
  readonly otherDepthNames: ReadonlySet<FileName>;
};

function* readRecords(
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
    if (hasAnyRecord(record)) records.set(image, record);
  }
  const sorted = [...records.values()].toSorted((a, b) => compareVPath(a.path, b.path));
  return { records: sorted, unreadable, otherDepthNames };
}

function emptyRecordsOf(path: VPath): PathRecords {
  const nothing = {
    committed: null,
    canary: null,
    pending: null,
    floor: null,
    published: null,
    treeTime: null,
  };
  return { path, ...nothing, floorUnread: false, stateUnread: false };
}

function hasAnyRecord({
  committed,
  pending,
  floor,
  published,
  floorUnread,
  stateUnread,
}: PathRecords): boolean {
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
