/**
 * Crash recovery. At startup, `recoverDatabase` locks and reads the database. Then `recoverDirectory` runs for each configured directory,
 * including any added later: it lists the images and pending uploads, and completes whatever a crash interrupted.
 *
 *   clean-shutdown marker                       removed before anything else changes
 *   upload record, image at its path            the commit is completed
 *   upload record, replaced tree as the stage   that tree is deleted; the download starts again
 *   upload record, otherwise                    reported; the download resumes in the same stage
 *   tombstone, and the state file it removes    the removal is completed
 *   floor without state file or upload record   reported; the path is empty and rejects older versions
 *   unreadable floor, no tree                   not reported, so the image is not fetched again before the next startup
 *   state file, no tree                         reported as missing: a state file does not prove that the tree exists
 *   state file newer than its floor             the floor is raised, if the tree has the image
 *   state file, tree with another mtime         reported as suspect: a backup was restored, or this is another disk
 *   corrupt file                                moved to a backup name, and reported
 *   unreferenced stage, trash or temporary      deleted (later, if large), unless it is a retained version (`database/retained-versions.ts`)
 *   directory that the database never had       not examined, since its files may belong to another database
 *   state file of another `num-levels`          left with its image and index, and reported once per directory
 *
 * Anything unreadable is left unchanged and reported, because the error may be transient. Recovery is idempotent. Each
 * problem comes with a check that detects when its cause is gone (`startup-checks.ts`).
 */
import { type VPath, compareVPath, levelOf, parseVPath } from "../../core/model/ids.ts";
import { byteStringOfText } from "../../core/base/text.ts";
import {
  type FileName,
  type Handle,
  type RootName,
  type StorageRoutine,
  parseFileName,
} from "../io/syscall-types.ts";
import {
  close,
  list,
  openDirectory,
  imagesRoot,
  orElse,
  root,
  statName,
  unless,
  using,
  usingPath,
} from "../io/syscalls.ts";
import { takeCleanShutdownMarker } from "../database/clean-shutdown.ts";
import { readRetainedRecords, filterRecordsWithTrees } from "../database/retained-versions.ts";
import { removeEach, type UndeletedEntry } from "./leftover-cleanup.ts";
import {
  INDEXES_PATH,
  isIndexDirectoryName,
  isProbeName,
  logPathOf,
  retainedRecordsPathOf,
  SIGNATURES,
  stateDirectory,
} from "../io/on-disk-names.ts";
import { childPathOf, recordedImageOf } from "../database/num-levels-conflicts.ts";
import { refuse } from "../io/storage-error.ts";
import type { DirectoryLocation, DiskRequest } from "../disk-requests.ts";
import { canExchange } from "./run-startup-check.ts";
import type { StartCheck } from "./startup-checks.ts";
import { listVotingDirectories } from "../database/vote-files.ts";
import { loadProtectedPaths } from "../database/protected-paths.ts";
import { loadLog } from "../database/record-files.ts";
import { loadTime } from "../database/saved-clock.ts";
import { loadTransfer, NO_TRANSFER } from "../database/transfer-counters.ts";
import {
  type RecoveryContext,
  checksOf,
  createRecoveryContext,
  attempt,
  reportProblem,
  reportUnusable,
  reportUndeleted,
  attemptSweep,
} from "./recovery-context.ts";
import { loadVerifiedFiles } from "../database/saved-verified-files.ts";
import type { DirectoryInventory, PreviousRunState } from "../disk-results.ts";
import { lockDatabase } from "./database-lock.ts";
import { recoverBase } from "./recover-images.ts";
import { convertLayout } from "./convert-layout.ts";
import { loadServices } from "../database/services.ts";

type RecoverRequest = DiskRequest<"recover">;
type AdoptRequest = DiskRequest<"adopt">;
const UNKNOWN_LAST_RUN = { ranUntil: "unknown", listed: [] } as const;

export function* recoverDatabase(
  db: RootName,
  { keys, tag }: RecoverRequest,
): StorageRoutine<PreviousRunState> {
  const { top, lockFile } = yield* lockDatabase(db);
  try {
    const recovery = createRecoveryContext(db, tag, { kind: "database" });
    const reportBackup = (what: string, backup: FileName): void => reportUnusable(recovery, what, [], backup);
    const wasClean = (yield* attempt(recovery, "database", takeCleanShutdownMarker(top))) ?? false;
    // Load the cache before any leftover tree is deleted, so that the records follow the new ctimes of shared files.
    if (wasClean) yield* loadVerifiedFiles(top);
    yield* attemptSweep(recovery, "database", { root: null, names: [] }, top);
    const sweep = usingPath(top, INDEXES_PATH, (indexes) => sweepIndexes(recovery, indexes));
    yield* attempt(recovery, "indexes", unless("missing", sweep));
    const transfer =
      (yield* attempt(recovery, "database", loadTransfer(top, tag, reportBackup))) ?? NO_TRANSFER;
    const lastRun =
      (yield* attempt(recovery, "database", loadTime(top, tag, reportBackup))) ?? UNKNOWN_LAST_RUN;
    const protectedPaths =
      (yield* attempt(recovery, "database", loadProtectedPaths(top, tag, reportBackup))) ?? [];
    const services = yield* attempt(recovery, "database", loadServices(top, tag, reportBackup));
    yield* attempt(recovery, "database", checkUnconfiguredKeys(recovery, top, keys));
    // If this fails, the state is still loaded when a peer or client first needs it.
    const voting = yield* orElse([], listVotingDirectories(top, keys));
    return {
      transfer,
      wasClean,
      ...(voting.length === 0 ? {} : { voting }),
      ...lastRun,
      ...(protectedPaths.length === 0 ? {} : { protectedPaths }),
      ...(services === null ? { hasUnreadServices: true } : services && { services }),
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
  const recovery = createRecoveryContext(db, request.tag, { kind: "writable", root: request.root }, request);
  if ((yield* attempt(recovery, `directory ${request.root}`, probe(recovery, request.root))) === false)
    refuse("exchange_unsupported", `${request.root}: ${EXCHANGE_UNSUPPORTED_MESSAGE}`);
  const top = yield* root(db);
  yield* recoverKey(recovery, top, request);
  const { key, tag } = request;
  const reportBackup = (what: string, backup: FileName): void =>
    reportUnusable(recovery, what, logPathOf(key), backup);
  const log =
    recovery.key === null ? null : yield* attempt(recovery, `/${key}`, loadLog(top, key, tag, reportBackup));
  const { retained, leftovers, problems, unread, complete } = recovery;
  const found = recovery.found.toSorted((a, b) => compareVPath(a.path, b.path));
  return {
    found,
    kept: retained,
    ...((log?.records.length !== 0 || log.policy !== null) && { log }),
    ...(leftovers.length === 0 ? {} : { left: leftovers }),
    problems,
    unread,
    complete,
    ...checksOf(recovery),
  };
}

function* recoverKey(recovery: RecoveryContext, db: Handle, request: AdoptRequest): StorageRoutine<void> {
  const { key, root, versions, numLevels } = request;
  const images = { root, ...(versions && { versions }) };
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
  const configured = { base: path, root, numLevels };
  recovery.failureCheck = { kind: "readable", ...configured };
  // Recovery would take the trees that are still in the other layout for lost.
  if ((yield* attempt(recovery, path, convertLayout(db, request))) === null) return;
  const undeleted: UndeletedEntry[] = [];
  recovery.records = yield* attempt(recovery, path, readRetainedRecords(db, key, undeleted));
  reportUndeleted(recovery, path, { root: null, names: retainedRecordsPathOf(key) }, undeleted);
  yield* attempt(recovery, path, unless("missing", open));
  const withTrees = filterRecordsWithTrees(recovery.db, images, recovery.records ?? [], recovery.found);
  recovery.retained.push(...((yield* attempt(recovery, path, withTrees)) ?? []));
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
const OTHER_LEVELS_MESSAGE =
  "they are kept but not served: restore the previous num-levels and restart or, to abandon them, move their state files out of the database";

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

/** Deletes probe directories left by earlier processes, and tests whether the file system supports atomic exchange. */
function* probe(recovery: RecoveryContext, images: RootName): StorageRoutine<boolean> {
  const dir = yield* imagesRoot(images);
  const undeleted = yield* removeEach(dir, (yield* list(dir)).filter(isProbeName));
  reportUndeleted(recovery, `directory ${images}`, { root: images, names: [] }, undeleted);
  return yield* canExchange(dir, recovery.tag);
}

/** Flushes nothing, because a commit flushes the name of its index, whichever process stored it. */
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
  images: DirectoryLocation,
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
