/**
 * Reads and writes an image's state files: `NAME.state` for the committed version, and the upload record
 * `NAME.new.state` for a pending upload.
 *
 * An upload record also stores its stage ID and upload mode. 0.6.12 ignores these two fields and does not write them.
 */
import { type VPath, nameOf } from "../../core/model/ids.ts";
import { compareVersions, versionOf, type UploadMode } from "../../reconciliation/version.ts";
import type { SignedState } from "../../core/wire/signed-state.ts";
import { decodeStateFile, encodeState, type StateFile } from "../../core/wire/files/state-file.ts";
import { readBoundedFile, replaceFile, putFile } from "../io/atomic-file.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { raiseFloor } from "./replay-protection.ts";
import {
  link,
  openFile,
  orElse,
  rename,
  sync,
  unless,
  unlink,
  using,
  statIfPresent,
} from "../io/syscalls.ts";
import {
  draftRecordFile,
  uploadRecordFile,
  parseTag,
  stateFile,
  statePathOf,
  temporaryName,
} from "../io/on-disk-names.ts";
import { deleteRetainedRecord } from "./retained-versions.ts";
import { rejectIfContainsImages, usingStateDirectory } from "./num-levels-conflicts.ts";
import { refuse } from "../io/storage-error.ts";
import type { CanaryPlan } from "../../core/model/canary-plan.ts";
import { usingBaseIfPresent } from "../io/base-directory.ts";
import type { DiskRequest, ImageLocation } from "../disk-requests.ts";
import { equalBytes } from "../../core/base/text.ts";
import { memoiseByContent } from "../../core/base/memoise.ts";
import { usingCreatedDatabase, usingDatabaseIfPresent } from "../io/database-directory.ts";
import { liveTree, statTree, syncBase } from "../io/trees.ts";
import { discardTree } from "../io/discard-tree.ts";

/**
 * Size limit for a state file. It is generous because 0.6.12 appends about 80 bytes per upload and never trims the
 * list.
 */
export const STATE_BYTES_MAX = 4 * 1024 * 1024;
/**
 * Tag for the temporary file used to replace a state file. A fixed tag is safe because the path's lock excludes other
 * writers.
 */
const STATE_TAG = "state";
/** Tag in the name of the backup (a hard link) that preserves the old upload record while it is being replaced. */
const BACKUP_TAG = "before";

const decodeRecentFile = memoiseByContent(decodeStateFile);

export type StoredUploadRecord = {
  readonly state: SignedState;
  /** The ID of the stage for this upload, or null in a record written by 0.6.12. */
  readonly stage: string | null;
  readonly mode: UploadMode;
  readonly canary?: CanaryPlan;
};

export function encodeUploadRecord(
  path: VPath,
  state: SignedState,
  stage: string,
  mode: UploadMode,
  canary?: CanaryPlan,
): Uint8Array {
  return encodeState(path, state, { stage, mode }, canary);
}

export function decodeUploadRecord(bytes: Uint8Array): StoredUploadRecord | null {
  const file = decodeRecentFile(bytes);
  return file.ok ? uploadRecordOf(file.value) : null;
}

export function uploadRecordOf({ state, pending, canary }: StateFile): StoredUploadRecord {
  const stage = parseTag(pending?.stage);
  const mode = stage !== null && pending?.mode === "append" ? "append" : "replace";
  return { state, stage, mode, ...(canary === null ? {} : { canary }) };
}

/**
 * Durably writes the upload record of an accepted upload.
 *
 * The catalog may be incomplete if startup could not read every state file, so the disk is checked as well:
 * - A tree at the destination without a state file is foreign, and makes an append fail.
 * - An append or an older version never replaces an image on the disk. A state file whose image is missing does not
 *   block the upload.
 * - Images stored under another `num-levels` are never overwritten.
 */
export function* writeUploadRecord(db: RootName, request: UploadRecordRequest): StorageRoutine<void> {
  yield* usingStateDirectory(db, request.place.path, (dir, parents) =>
    writeUploadRecordIn(dir, parents, request),
  );
}
type UploadRecordRequest = DiskRequest<"put_promise">;

function* writeUploadRecordIn(
  dir: Handle,
  parents: readonly Handle[],
  request: UploadRecordRequest,
): StorageRoutine<void> {
  const { place, state, stage, mode, canary } = request;
  const name = nameOf(place.path);
  yield* rejectIfContainsImages(dir, place.path);
  if (yield* imageExists(place)) yield* rejectConflictingTree(dir, request);
  if (request.isScanIncomplete === true) yield* rejectIfNewerIsPending(dir, name, state);
  const bytes = encodeUploadRecord(place.path, state, stage, mode, canary);
  const file = uploadRecordFile(name);
  const isDrafted = request.isDrafted === true && (yield* isDraftOf(dir, name, bytes));
  yield* restoreOnFailure(
    dir,
    file,
    isDrafted ? renameDraft(dir, name) : replaceFile(dir, file, bytes, stage, parents),
  );
}

/**
 * Writes and flushes an upload record under a temporary name while the voters reserve its version, or deletes that
 * draft. The draft has no effect, and start-up deletes it. It gets its name after the flush, so an existing one is
 * complete. Only a path with a committed version has drafts, so its state directory is durable.
 */
export function putDraftRecord(
  db: RootName,
  { place: { path }, record }: DiskRequest<"draft_record">,
): StorageRoutine<unknown> {
  const draft = draftRecordFile(nameOf(path));
  return usingDatabaseIfPresent(db, statePathOf(path), (dir) =>
    record === null
      ? unlink(dir, draft)
      : putFile(dir, draft, encodeUploadRecord(path, record.state, record.stage, record.mode), record.stage),
  );
}

/** Returns true if the draft has these contents. Any other draft is outdated, and is deleted. */
function* isDraftOf(dir: Handle, name: string, bytes: Uint8Array): StorageRoutine<boolean> {
  const draft = yield* orElse(null, readBoundedFile(dir, draftRecordFile(name), STATE_BYTES_MAX));
  if (draft?.kind === "bytes" && equalBytes(draft.bytes, bytes)) return true;
  yield* orElse(undefined, unlink(dir, draftRecordFile(name)));
  return false;
}

function* renameDraft(dir: Handle, name: string): StorageRoutine<void> {
  yield* rename(dir, draftRecordFile(name), dir, uploadRecordFile(name), "replace");
  yield* sync(dir);
}

/** Rewrites an upload record, so that the state file that it becomes has the facts from the image's index. The commit syncs `dir`. */
export function* completeUploadRecord(
  dir: Handle,
  path: VPath,
  { state, stage, mode, canary }: StoredUploadRecord,
): StorageRoutine<void> {
  const bytes = encodeState(path, state, stage === null ? null : { stage, mode }, canary);
  yield* putFile(dir, uploadRecordFile(nameOf(path)), bytes, stage ?? STATE_TAG);
}

/**
 * Runs a routine that replaces `file`, and restores the old file if it fails, because the previously accepted upload is
 * still in progress. Restoring is a rename, so it needs no write that could fail too.
 */
function* restoreOnFailure(dir: Handle, file: FileName, routine: StorageRoutine<void>): StorageRoutine<void> {
  const backup = temporaryName(file, BACKUP_TAG);
  const hasBackup = yield* orElse(false, linkBackup(dir, file, backup));
  try {
    yield* routine;
  } catch (failure) {
    if (hasBackup) yield* orElse(undefined, rename(dir, backup, dir, file, "replace"));
    throw failure;
  } finally {
    // Always remove the backup, even after renaming it back: rename(2) leaves both names in place if they are hard
    // links to the same file.
    if (hasBackup) yield* orElse(undefined, unlink(dir, backup));
  }
}

/**
 * Creates a backup hard link to a file, replacing any backup left by a killed process. Returns false if the file does
 * not exist.
 */
function* linkBackup(dir: Handle, file: FileName, name: FileName): StorageRoutine<boolean> {
  if ((yield* statIfPresent(dir, file)) === null) return false;
  yield* unless("missing", unlink(dir, name));
  yield* using(openFile(dir, file), (handle) => link(handle, dir, name));
  return true;
}

/**
 * Called when a tree already exists at the upload's path. Rejects an append if that tree has no state file or is another
 * image, and rejects any upload that is older than the committed version.
 *
 * A new signature of the pending upload is exempt from the first rule, because a failed commit of that upload may have
 * put the tree there. If the tree is foreign, the commit rejects it.
 */
function* rejectConflictingTree(
  dir: Handle,
  { place: { path }, state: offered, stage, mode }: UploadRecordRequest,
): StorageRoutine<void> {
  const name = nameOf(path);
  const isUnrecorded = mode === "append" && (yield* statIfPresent(dir, stateFile(name))) === null;
  if (isUnrecorded && (yield* readUploadRecord(dir, name))?.stage !== stage)
    refuse("already_exists", `${path} exists without an upload record`);
  const state = yield* readState(dir, name);
  const [stored, incoming] = [state && versionOf(state), versionOf(offered)];
  if (stored !== null && incoming !== null && compareVersions(incoming, stored) < 0)
    refuse("older_than_present", `the stored version has the timestamp ${stored.timestamp}`);
  if (mode === "append" && state !== null && state.image !== offered.image)
    refuse("already_exists", `${path} has the image ${state.image}`);
}

/** Protects an accepted upload that the catalog has not loaded. It resumes when the directory is scanned again. */
function* rejectIfNewerIsPending(dir: Handle, name: string, offered: SignedState): StorageRoutine<void> {
  const record = yield* readUploadRecord(dir, name);
  const [pending, incoming] = [record && versionOf(record.state), versionOf(offered)];
  if (pending !== null && incoming !== null && compareVersions(incoming, pending) < 0)
    refuse("older_than_present", `the pending upload has the timestamp ${pending.timestamp}`);
}

function* imageExists(place: ImageLocation): StorageRoutine<boolean> {
  const status = yield* usingBaseIfPresent(place, (base) => statTree(base, liveTree(nameOf(place.path))));
  return status !== null;
}

/**
 * Writes the state file, and only then deletes the upload record that it supersedes, so that one of the two is on disk
 * at all times.
 */
export function* putState(db: RootName, request: DiskRequest<"put_state">): StorageRoutine<void> {
  const { place, state, supersedes, canary } = request;
  const { path } = place;
  yield* usingCreatedDatabase(db, statePathOf(path), function* (dir) {
    const name = nameOf(path);
    const version = versionOf(state);
    if (version !== null) yield* raiseFloor(dir, name, version, null);
    yield* replaceFile(dir, stateFile(name), encodeState(path, state, null, canary), STATE_TAG);
    if (supersedes !== null) yield* deleteUploadRecord(dir, name, supersedes);
  });
}

/** Reads the state file of a path. Returns null if it is missing or corrupt. */
export function* readState(dir: Handle, name: string): StorageRoutine<SignedState | null> {
  const contents = yield* readBoundedFile(dir, stateFile(name), STATE_BYTES_MAX);
  const file = contents.kind === "bytes" ? decodeRecentFile(contents.bytes) : null;
  return file?.ok === true ? file.value.state : null;
}

/** Reads the upload record of a path. Returns null if it is missing or corrupt. */
export function* readUploadRecord(dir: Handle, name: string): StorageRoutine<StoredUploadRecord | null> {
  const contents = yield* readBoundedFile(dir, uploadRecordFile(name), STATE_BYTES_MAX);
  return contents.kind === "bytes" ? decodeUploadRecord(contents.bytes) : null;
}

/**
 * Aborts an upload: deletes its upload record, if that still names this stage, and then the stage. After a crash in
 * between, startup deletes the orphaned stage.
 */
export function* abortUpload(db: RootName, request: AbortRequest): StorageRoutine<boolean> {
  const { place, stage, isKept } = request;
  const name = nameOf(place.path);
  yield* usingDatabaseIfPresent(db, statePathOf(place.path), (dir) => deleteUploadRecord(dir, name, stage));
  return isKept !== true && (yield* discardStage(request));
}
type AbortRequest = Omit<DiskRequest<"abort">, "kind">;

/** Durably deletes the upload record, unless it now belongs to another stage. */
function* deleteUploadRecord(dir: Handle, name: string, stage: string): StorageRoutine<void> {
  const record = yield* readUploadRecord(dir, name);
  if (record === null || (record.stage !== null && record.stage !== stage)) return;
  yield* unlink(dir, uploadRecordFile(name));
  yield* sync(dir);
}

/**
 * Deletes a replaced tree and its retained-version record, if any. Fails if an upload record still refers to that
 * stage.
 */
export function* deleteReplacedTree(
  db: RootName,
  request: DiskRequest<"delete_old">,
): StorageRoutine<boolean> {
  const { place, stage } = request;
  const name = nameOf(place.path);
  yield* usingDatabaseIfPresent(db, statePathOf(place.path), (dir) => rejectPendingStage(dir, name, stage));
  yield* deleteRetainedRecord(db, place.path, stage);
  return yield* discardStage(request);
}

function* rejectPendingStage(dir: Handle, name: string, stage: string): StorageRoutine<void> {
  if ((yield* statIfPresent(dir, uploadRecordFile(name))) === null) return;
  const record = yield* readUploadRecord(dir, name);
  if (record?.stage === stage) refuse("stage_incomplete", `${stage} is not committed`);
}

/** Returns true if a program was using the tree. */
function* discardStage({ place, stage, needsSync, isForced }: AbortRequest): StorageRoutine<boolean> {
  if (needsSync === true) yield* usingBaseIfPresent(place, syncBase);
  const name = nameOf(place.path);
  const discarded = usingBaseIfPresent(place, (base) => discardTree(base, name, stage, isForced === true));
  // If the derived names are too long, the stage was never created.
  return (yield* unless("name_too_long", discarded)) === true;
}
