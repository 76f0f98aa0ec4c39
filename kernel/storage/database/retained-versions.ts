/**
 * Records of retained versions, which stay on disk after they are replaced.
 *
 * A commit leaves the replaced tree under its stage's name. A record in `history/KEY/` in the database marks that tree
 * as retained, and holds its signatures.
 *
 *   retain   the tree already exists, then the record is written
 *   drop     the record is deleted immediately, and the tree once applications have stopped reading it (`state-files.ts`)
 *
 * A power failure in between leaves a tree without a record or a record without a tree, and startup deletes either.
 * Older releases ignore the records, and delete retained trees at startup.
 */
import { compareVPath, keyOf, nameOf, type VPath } from "../../core/model/ids.ts";
import { decodeStateFile, encodeState } from "../../core/wire/files/state-file.ts";
import { usingBase, usingBaseIfPresent } from "../io/base-directory.ts";
import type { Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, list, sync, unless, unlink, usingPath } from "../io/syscalls.ts";
import { removeEach, type UndeletedEntry } from "../recovery/leftover-cleanup.ts";
import { parseTag, retainedRecordFile, retainedRecordsPathOf } from "../io/on-disk-names.ts";
import { readBoundedFile, replaceFile } from "../io/atomic-file.ts";
import { refuse } from "../io/storage-error.ts";
import type { DirectoryLocation, DiskRequest, RetainedTree, ImageLocation } from "../disk-requests.ts";
import type { FoundImage } from "../disk-results.ts";
import { usingCreatedDatabase, usingDatabaseIfPresent } from "../io/database-directory.ts";
import { statTree, syncBase, treeOf } from "../io/trees.ts";

/**
 * Tag for the temporary file used to write a record. A fixed tag is safe because the path's lock excludes other
 * writers.
 */
const TAG = "kept";
/**
 * Markers stored in the `mode` field of a retained version's record: it was rolled back, or its `after` hook failed.
 * Older releases ignore them.
 */
const [ROLLED_BACK, AFTER_FAILED] = ["taken_back", "after_failed"] as const;
const RECORD_BYTES_MAX = 64 * 1024; // Sixteen signatures and the longest path take less than 8 KiB.
/** A larger canary plan is recorded without steps, so that the record stays below `RECORD_BYTES_MAX`. */
const CANARY_SERVERS_MAX = 1_000;
const FILES_PER_CHECKPOINT = 64;

/**
 * Durably records a replaced tree as a retained version. Fails with `stage_incomplete` if no tree has the stage's name.
 */
export function* retainVersion(db: RootName, request: DiskRequest<"keep_version">): StorageRoutine<void> {
  const { place, state, stage, isTakenBack, hasFailed, isRejected, passed, canarySteps, root } = request;
  const { path } = place;
  if (!(yield* hasTree(place, stage)))
    refuse("stage_incomplete", `${path} has no replaced version with the stage ID ${stage}`);
  // If this version was rolled back before it was committed, its tree's name has never been synced, so sync the base
  // directory now.
  if (isTakenBack) yield* usingBase(place, syncBase);
  const mode = isTakenBack ? ROLLED_BACK : hasFailed === true ? AFTER_FAILED : "replace";
  const plan = canarySteps && {
    steps: canarySteps.flat().length > CANARY_SERVERS_MAX ? [] : canarySteps,
    retreat: null,
  };
  const verdicts = {
    ...(isRejected && { isRejected }),
    ...(passed !== undefined && { passed }),
    ...(root && { root }),
  };
  const bytes = encodeState(path, state, { stage, mode }, plan, verdicts);
  yield* usingCreatedDatabase(db, retainedRecordsPathOf(keyOf(path)), (records) =>
    replaceFile(records, retainedRecordFile(path, stage), bytes, TAG),
  );
}

/**
 * Durably deletes the record of a retained version. The tree may remain for a while, and without the sync a restart
 * could treat it as still retained.
 */
export function* deleteRetainedRecord(db: RootName, path: VPath, stage: string): StorageRoutine<void> {
  yield* usingDatabaseIfPresent(db, retainedRecordsPathOf(keyOf(path)), (records) =>
    unlinkRecord(records, path, stage),
  );
}

function* unlinkRecord(records: Handle, path: VPath, stage: string): StorageRoutine<void> {
  yield* unlink(records, retainedRecordFile(path, stage));
  yield* sync(records);
}

/**
 * Reads the records of a configured directory's retained versions, sorted by path. Invalid files are deleted, or added
 * to `undeleted` if that fails.
 */
export function* readRetainedRecords(
  db: Handle,
  key: string,
  undeleted: UndeletedEntry[],
): StorageRoutine<readonly RetainedTree[]> {
  const found = yield* unless(
    "missing",
    usingPath(db, retainedRecordsPathOf(key), (records) => readAll(records, undeleted)),
  );
  return (found ?? []).toSorted((a, b) => compareVPath(a.path, b.path));
}

function* readAll(records: Handle, undeleted: UndeletedEntry[]): StorageRoutine<readonly RetainedTree[]> {
  const found: RetainedTree[] = [];
  for (const [at, file] of (yield* list(records)).entries()) {
    if (at % FILES_PER_CHECKPOINT === FILES_PER_CHECKPOINT - 1) yield* checkpoint();
    const contents = yield* readBoundedFile(records, file, RECORD_BYTES_MAX);
    const record = contents.kind === "bytes" ? decodeRecord(contents.bytes) : null;
    if (record !== null && retainedRecordFile(record.path, record.stage) === file) found.push(record);
    else undeleted.push(...(yield* removeEach(records, [file])));
  }
  return found;
}

function decodeRecord(bytes: Uint8Array): RetainedTree | null {
  const file = decodeStateFile(bytes);
  if (!file.ok) return null;
  const { path, state, pending, canary, isRejected, passed, root } = file.value;
  const stage = parseTag(pending?.stage);
  if (path === null || stage === null) return null;
  const record = {
    path,
    state,
    stage,
    isTakenBack: pending?.mode === ROLLED_BACK,
    ...(isRejected === undefined ? {} : { isRejected }),
    ...(passed === undefined ? {} : { passed }),
    ...(root === undefined ? {} : { root }),
    ...(canary === null ? {} : { canarySteps: canary.steps }),
  };
  return pending?.mode === AFTER_FAILED ? { ...record, hasFailed: true } : record;
}

/**
 * Returns the records whose trees exist. A record without a tree is deleted, unless the path's current image is missing
 * too, because then the file system may not be mounted.
 *
 * A record is also deleted if an upload record in `paths` still names its stage. The server then stopped while it was
 * aborting a rejected upload, and the resumed download owns the tree.
 */
export function* filterRecordsWithTrees(
  db: RootName,
  images: DirectoryLocation,
  records: readonly RetainedTree[],
  paths: readonly FoundImage[],
): StorageRoutine<readonly RetainedTree[]> {
  const pendingStages = new Map(
    paths.flatMap(({ path, promised }) => (promised ? [[path, promised.stage]] : [])),
  );
  const found: RetainedTree[] = [];
  for (const record of records) {
    const { path, stage } = record;
    const place: ImageLocation = { ...images, path };
    if (pendingStages.get(path) === stage) yield* deleteRetainedRecord(db, path, stage);
    else if (yield* hasTree(place, stage)) found.push(record);
    else if (yield* hasTree(place, null)) yield* deleteRetainedRecord(db, path, stage);
    yield* checkpoint();
  }
  return found;
}

function* hasTree(place: ImageLocation, stage: string | null): StorageRoutine<boolean> {
  const status = yield* usingBaseIfPresent(place, (base) =>
    statTree(base, treeOf(nameOf(place.path), stage)),
  );
  return status?.kind === "directory";
}
