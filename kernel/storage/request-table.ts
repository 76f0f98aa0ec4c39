/**
 * The table of disk requests. For each kind it gives the lock, the type of disk work, the storage routine, and how the
 * result is built.
 *
 * The scheduler, the storage threads and the frozen-disk detector all read this table. To add a kind, declare its
 * fields in `disk-requests.ts` and add a row here.
 */
import { assert } from "../core/base/assert.ts";
import type { ImageId } from "../core/model/ids.ts";
import type { PackedIndex } from "../core/index/packed.ts";
import { sectionChecksumsOf } from "../core/index/format/delta.ts";
import { readBlock, writeBlock, writeBlocks } from "./staging/block-io.ts";
import { FsFailure, type RootName, type StorageRoutine } from "./io/syscall-types.ts";
import { listChanges } from "./commit/changed-files.ts";
import { writeCleanShutdownMarker } from "./database/clean-shutdown.ts";
import { commitStage, finaliseWithoutCommit } from "./commit/commit.ts";
import { copyDeferredRuns } from "./reuse/copy-runs.ts";
import { beginCopy, copyBlock, copyBlocks, dropCopy, finishCopy } from "./source/write-download.ts";
import { writeHookState, readHookStates } from "./database/hook-state.ts";
import { encodeIndexDelta, reconstructIndex, loadIndexOrChecksums } from "./database/index-delta.ts";
import {
  checkIndex,
  dropIndex,
  listIndexDirectories,
  listIndexes,
  readIndexText,
  sealIndex,
  storeIndex,
} from "./database/index-file.ts";
import { deleteRetainedRecord, retainVersion } from "./database/retained-versions.ts";
import { saveDigestCache } from "./source/digest-cache.ts";
import { listTimes } from "./commit/list-file-times.ts";
import { readBlocks, readSources } from "./staging/batch-read.ts";
import { checksumCommittedFile, checksumSourceFile } from "./deltas/weak-checksums.ts";
import { buildBasis } from "./deltas/build-basis.ts";
import { matchPieces } from "./deltas/match-pieces.ts";
import { rebuildBlocks } from "./deltas/rebuild-blocks.ts";
import { summariseBlocks, summariseSources } from "./deltas/summarise-ranges.ts";
import { parseTag } from "./io/on-disk-names.ts";
import {
  abortUpload,
  deleteReplacedTree,
  putDraftRecord,
  writeUploadRecord,
  putState,
} from "./database/state-files.ts";
import { countReclaimable } from "./commit/reclaimable-space.ts";
import { recoverDirectory, recoverDatabase } from "./recovery/startup-recovery.ts";
import { examinePath } from "./recovery/examine-path.ts";
import { recoverPath } from "./recovery/recover-path.ts";
import { FailureBeforeSwitch, StorageRefusal } from "./io/storage-error.ts";
import { removeImage } from "./commit/remove-image.ts";
import { revertRecords } from "./database/revert-failed-writes.ts";
import { copyDuplicateBlocks } from "./staging/copy-duplicate-blocks.ts";
import type { LocalCopyTarget, DiskRequest, ImageLocation, DiskRequestKind } from "./disk-requests.ts";
import { runStartCheck } from "./recovery/run-startup-check.ts";
import { scrubBlocks, scrubMetadata } from "./recovery/scrub.ts";
import type { Precompose } from "./source/exclusions.ts";
import { digestFiles, readSource, walkSource } from "./source/source-walk.ts";
import { trimSpare } from "./reuse/recycle-tree.ts";
import { prepareStage } from "./staging/prepare-stage.ts";
import { saveTime } from "./database/saved-clock.ts";
import { saveProtectedPaths } from "./database/protected-paths.ts";
import { loadVotes, saveVotes } from "./database/vote-files.ts";
import { saveLog } from "./database/record-files.ts";
import { saveTransfer } from "./database/transfer-counters.ts";
import { verifySource } from "./source/verify-source.ts";
import { findDeletedTrees } from "./recovery/find-deleted-trees.ts";
import { findModifiedPaths } from "./recovery/detect-hook-writes.ts";
import type { DiskResult, DiskValue } from "./disk-results.ts";
import { confirmHookTree, locateHookTree } from "./commit/hook-tree.ts";
import { saveServices } from "./database/services.ts";

/** Configuration shared by all storage routines. A client has no database, and does not use `db`. */
export type StorageContext = {
  readonly db: RootName;
  /**
   * Overrides the amount of new data above which a commit syncs the whole file system (`commit/sync-tree.ts`). The default is
   * a few megabytes.
   */
  readonly largeBytes?: number;
  /** Normalises the names that a client matches against exclusions. */
  readonly precompose?: Precompose;
};

/** Returns the routine that executes a disk request. Disk errors become failed results; only bugs are thrown. */
export function* routineFor(
  request: DiskRequest,
  { db, largeBytes, precompose }: StorageContext,
): StorageRoutine<DiskResult> {
  const tag = "stage" in request ? request.stage : "tag" in request ? request.tag : null;
  assert(tag === null || parseTag(tag) !== null, "a stage ID or tag has 1 to 16 characters from [0-9a-z]");
  const { routine, toValue } = requestSpecOf(request);
  try {
    return {
      ok: true,
      value: toValue(routine === null ? null : yield* routine(db, request, largeBytes, precompose), request),
    };
  } catch (failure) {
    if (!(failure instanceof StorageRefusal || failure instanceof FsFailure)) throw failure;
    const step = failure instanceof FailureBeforeSwitch ? ({ isBeforeSwitch: true } as const) : {};
    return { ok: false, code: failure.code, detail: failure.message, ...step };
  }
}

export function requestSpecOf({ kind }: DiskRequest): RequestSpec<DiskRequest> {
  return REQUESTS[kind] as RequestSpec<DiskRequest>;
}

type RequestSpec<Request, Result = unknown> = {
  /** The lock that the request takes, or null if it may run concurrently with any other request. */
  readonly lock: Lock<Request> | null;
  readonly work: WorkClass;
  /** The storage routine, or null if the result is computed from the request alone. */
  readonly routine:
    | ((
        db: RootName,
        request: Request,
        largeBytes?: number,
        precompose?: Precompose,
      ) => StorageRoutine<Result>)
    | null;
  readonly toValue: (result: Result, request: Request) => DiskValue;
  /**
   * Returns the stored indexes that the request reads, most important last. Any that are already parsed are lent to the
   * storage thread.
   */
  readonly indexes?: (request: Request) => readonly (ImageId | object | null | undefined)[];
};

/** Requests with the same lock `name` exclude each other, unless both locks are shared. */
type Lock<Request> = { readonly name: (request: Request) => string; readonly isShared: boolean };

const PATH: Lock<{ readonly place: ImageLocation }> = {
  name: ({ place }) => `path ${place.path}`,
  isShared: false,
};
const SHARED_PATH = { ...PATH, isShared: true };
const INDEX: Lock<{ readonly image: ImageId }> = { name: ({ image }) => `index ${image}`, isShared: false };
const VOTES: Lock<{ readonly key: string }> = { name: ({ key }) => `votes ${key}`, isShared: false };
const LOG: Lock<{ readonly key: string }> = { name: ({ key }) => `log ${key}`, isShared: false };
const COPY: Lock<LocalCopyTarget> = { name: ({ root, name }) => `copy ${root} ${name}`, isShared: false };
const SHARED_COPY = { ...COPY, isShared: true };
/**
 * One lock for the server's own database files. Each file has a fixed temporary name, and the clean-shutdown marker
 * must be written last.
 */
const OWN_FILES: Lock<unknown> = { name: () => "own", isShared: false };
/**
 * The database check removes the clean-shutdown marker, so it takes the same lock as `mark_clean` and cannot overtake
 * it.
 */
const START_CHECK: Lock<DiskRequest<"check_start">> = {
  name: ({ check }) => (check.kind === "database" ? "own" : "start check"),
  isShared: false,
};

type WorkClass = {
  /**
   * True if the request writes. The frozen-disk detector tracks writes separately, because a frozen file system still
   * serves reads.
   */
  readonly isWrite: boolean;
  /** True if the request goes ahead of the rest of the queue, because another machine is waiting for it. */
  readonly isUrgent: boolean;
  /** True if the request touches only a few megabytes, and neither syncs nor lists a directory. */
  readonly isQuick: boolean;
  /**
   * True if the request only touches files in the database, not the image's tree, even though it has an image path as
   * an argument.
   */
  readonly isInDatabase: boolean;
};

const READS: WorkClass = { isWrite: false, isUrgent: false, isQuick: false, isInDatabase: false };
const SERVES: WorkClass = { ...READS, isUrgent: true };
const SERVES_BLOCKS: WorkClass = { ...SERVES, isQuick: true };
const WRITES: WorkClass = { ...READS, isWrite: true };
const WRITES_BLOCKS: WorkClass = { ...WRITES, isQuick: true };
const WRITES_RECORD: WorkClass = { ...WRITES, isInDatabase: true };
const WRITES_VOTES: WorkClass = { ...WRITES_RECORD, isUrgent: true };

const DONE: DiskValue = { kind: "done" };
const done = (): DiskValue => DONE;
const deleted = (wasInUse: boolean): DiskValue => (wasInUse ? { kind: "done", wasInUse } : DONE);
const identity = (value: DiskValue): DiskValue => value;
const bytes = (bytes: Uint8Array): DiskValue => ({ kind: "bytes", bytes });
const sums = (sums: Uint8Array): DiskValue => ({ kind: "sums", sums });
const found = (found: Uint8Array): DiskValue => ({ kind: "found", found });
const index = (index: PackedIndex): DiskValue => ({ kind: "index", index });
/** Returns a result builder that tags the fields of the routine's return value with `kind`. */
function tagged<Kind extends DiskValue["kind"]>(kind: Kind) {
  return <Result extends object>(result: Result) => ({ kind, ...result });
}

const ownImageOnly = ({ image }: { readonly image: ImageId | null }) => [image];

const REQUESTS: { readonly [Kind in DiskRequestKind]: RequestSpec<DiskRequest<Kind>> } = {
  // Startup. No other request changes a path of the directory at this time, so recovery needs no lock.
  recover: row(null, WRITES, recoverDatabase, tagged("recovered")),
  adopt: row(null, WRITES, recoverDirectory, tagged("adopted")),
  check_start: row(START_CHECK, WRITES, runStartCheck, done),
  // Upload records, state files and hook state of a path.
  put_promise: row(PATH, WRITES_RECORD, writeUploadRecord, done),
  draft_record: row(PATH, WRITES_RECORD, putDraftRecord, done),
  put_state: row(PATH, WRITES_RECORD, putState, done),
  revert_records: row(PATH, WRITES_RECORD, revertRecords, done),
  put_mark: row(PATH, WRITES_RECORD, (db, { place, mark }) => writeHookState(db, place.path, mark), done),
  read_marks: row(null, READS, readHookStates, (marks) => ({ kind: "marks", marks })),
  // The voter state and the log of a configured directory.
  load_votes: row(VOTES, WRITES_VOTES, loadVotes, tagged("votes")),
  save_votes: row(VOTES, WRITES_VOTES, saveVotes, done),
  save_log: row(LOG, WRITES_RECORD, saveLog, done),
  // Storing, loading and transferring indexes.
  store_index: row(INDEX, WRITES, storeIndex, index, ({ like, image }) => [like, image]),
  check_index: row(null, READS, checkIndex, index, ({ like }) => [like]),
  load_index: row(INDEX, SERVES, loadIndexOrChecksums, identity, ownImageOnly),
  read_index: row(
    INDEX,
    SERVES,
    readIndexText,
    (text, { sums }) => encodeIndexDelta(text, sums),
    ownImageOnly,
  ),
  cut_index: row(null, SERVES, null, (_, { text, sums }) => encodeIndexDelta(text, sums)),
  sum_index: row(null, SERVES, null, (_, { text }) => sums(sectionChecksumsOf(text))),
  join_index: row(null, READS, reconstructIndex, bytes),
  list_changes: row(null, READS, listChanges, bytes, ({ before, image }) => [before, image]),
  list_index_folders: row(null, READS, listIndexDirectories, (folders) => ({ kind: "folders", folders })),
  list_indexes: row(null, READS, listIndexes, (images) => ({ kind: "images", images })),
  drop_index: row(INDEX, WRITES, dropIndex, done),
  // The steps of a download, from preparing the stage to the commit.
  prepare_stage: row(PATH, WRITES, prepareStage, tagged("stage"), ({ sources, image }) => [
    ...sources.map((source) => source.image),
    image,
  ]),
  copy_runs: row(
    SHARED_PATH,
    WRITES_BLOCKS,
    copyDeferredRuns,
    (runs) => ({ kind: "copied", runs }),
    ownImageOnly,
  ),
  write_block: row(SHARED_PATH, WRITES_BLOCKS, (_, request) => writeBlock(request), done),
  write_blocks: row(SHARED_PATH, WRITES_BLOCKS, (_, request) => writeBlocks(request), done),
  repeat_blocks: row(SHARED_PATH, WRITES, (_, request) => copyDuplicateBlocks(request), done),
  build_basis: row(SHARED_PATH, READS, buildBasis, tagged("basis"), ({ older, image }) => [
    older.image,
    image,
  ]),
  match_pieces: row(SHARED_PATH, READS, (_, request) => matchPieces(request), tagged("matches")),
  rebuild_blocks: row(SHARED_PATH, WRITES, (_, request) => rebuildBlocks(request), found),
  ready_stage: row(PATH, WRITES, finaliseWithoutCommit, tagged("ready"), ownImageOnly),
  find_written: row(SHARED_PATH, READS, findModifiedPaths, tagged("written"), ownImageOnly),
  locate_tree: row(PATH, WRITES, (_, request) => locateHookTree(request), tagged("located")),
  confirm_pin: row(PATH, WRITES, (_, request) => confirmHookTree(request), done),
  commit: row(PATH, WRITES, commitStage, identity, ownImageOnly),
  recover_path: row(PATH, WRITES, recoverPath, identity, ownImageOnly),
  abort: row(PATH, WRITES, abortUpload, deleted),
  // Retaining and deleting replaced or expired versions.
  keep_version: row(PATH, WRITES, retainVersion, done),
  forget_version: row(
    PATH,
    WRITES_RECORD,
    (db, { place, stage }) => deleteRetainedRecord(db, place.path, stage),
    done,
  ),
  count_reclaimable: row(null, READS, (_, request) => countReclaimable(request), tagged("reclaimable")),
  delete_old: row(PATH, WRITES, deleteReplacedTree, deleted),
  trim_spare: row(
    PATH,
    WRITES,
    trimSpare,
    (stamps) => ({ kind: "trimmed", stamps }),
    ({ present }) => [present.image],
  ),
  remove: row(PATH, WRITES, removeImage, identity),
  examine_path: row(PATH, WRITES, examinePath, identity),
  // Reading and scrubbing local images.
  read_block: row(SHARED_PATH, SERVES_BLOCKS, (_, read) => readBlock(read.place, read.stage, read), bytes),
  read_blocks: row(SHARED_PATH, SERVES_BLOCKS, (_, request) => readBlocks(request), bytes),
  sum_blocks: row(SHARED_PATH, READS, checksumCommittedFile, sums, ownImageOnly),
  summarise_blocks: row(SHARED_PATH, SERVES, (_, request) => summariseBlocks(request), sums),
  list_times: row(SHARED_PATH, READS, listTimes, bytes, ownImageOnly),
  scrub_shape: row(SHARED_PATH, READS, scrubMetadata, tagged("shape"), ownImageOnly),
  scrub_blocks: row(SHARED_PATH, READS, scrubBlocks, tagged("scrubbed")),
  find_deleted: row(null, READS, findDeletedTrees, (paths) => ({ kind: "deleted", paths })),
  // The server's own database files.
  save_transfer: row(OWN_FILES, WRITES, saveTransfer, done),
  save_time: row(OWN_FILES, WRITES, saveTime, done),
  save_protected: row(OWN_FILES, WRITES, saveProtectedPaths, done),
  save_services: row(OWN_FILES, WRITES, saveServices, done),
  mark_clean: row(OWN_FILES, WRITES, writeCleanShutdownMarker, done),
  // Scanning and reading a client's source directory.
  walk: row(null, READS, (_, request, __, precompose) => walkSource(request, precompose), tagged("tree")),
  digest_files: row(
    null,
    READS,
    (_, request) => digestFiles(request),
    (hashes) => ({ kind: "digests", hashes }),
  ),
  verify_source: row(null, READS, (_, request, __, precompose) => verifySource(request, precompose), done),
  keep_digests: row(null, WRITES, (_, { known, tree, text }) => saveDigestCache(known, tree, text), done),
  seal_index: row(null, READS, (_, { tree, older }) => sealIndex(tree, older), tagged("sealed")),
  read_source: row(null, SERVES_BLOCKS, (_, request) => readSource(request), bytes),
  read_sources: row(null, SERVES_BLOCKS, (_, request) => readSources(request), bytes),
  summarise_sources: row(null, SERVES, (_, request) => summariseSources(request), sums),
  sum_source: row(null, READS, (_, request) => checksumSourceFile(request), sums),
  // Downloading an image into a client's local directory.
  check_copy: row(
    COPY,
    WRITES,
    (_, request, largeBytes) => beginCopy(request, request.index, largeBytes),
    done,
  ),
  copy_block: row(SHARED_COPY, WRITES, (_, request) => copyBlock(request), done),
  copy_blocks: row(SHARED_COPY, WRITES_BLOCKS, (_, request) => copyBlocks(request), found),
  finish_copy: row(
    COPY,
    WRITES,
    (_, request, largeBytes) => finishCopy(request, request.index, largeBytes),
    done,
  ),
  drop_copy: row(COPY, WRITES, (_, request) => dropCopy(request), done),
};

/**
 * Builds a table row. The compiler checks here that the result builder matches the routine's return type, which the
 * table then erases.
 */
function row<Request, Result>(
  lock: Lock<NoInfer<Request>> | null,
  work: WorkClass,
  routine: RequestSpec<NoInfer<Request>, Result>["routine"],
  toValue: RequestSpec<NoInfer<Request>, Result>["toValue"],
  indexes?: RequestSpec<NoInfer<Request>>["indexes"],
): RequestSpec<Request> {
  return { lock, work, routine, toValue, indexes } as RequestSpec<Request>;
}
