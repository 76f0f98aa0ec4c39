/**
 * Reads and writes an image's state files: `NAME.state` for the committed version, and the upload record
 * `NAME.new.state` for a pending upload.
 *
 * An upload record also stores its stage ID and upload mode. 0.6.12 ignores these two fields and does not write them.
 */
import { type VPath, nameOf } from "../ids.ts";
import { compareVersions, versionOf, type UploadMode } from "../catalog/version.ts";
import type { SignedState } from "../wire/signed-state.ts";
import { decodeState, decodeStateFile, encodeState, type StateFile } from "../wire/state-file.ts";
import { type OwnFile, discard, readOwn, replaceFile } from "./own-file.ts";
import type { FileName, Handle, RootName, StorageProgram } from "./call.ts";
import { raiseFloor } from "./floor.ts";
import {
  link,
  openFile,
  orElse,
  rename,
  root,
  statName,
  sync,
  unless,
  unlink,
  using,
  usingMadePath,
  usingPath,
} from "./calls.ts";
import {
  imageName,
  promiseFile,
  parseTag,
  stageName,
  stateFile,
  stateFolders,
  temporaryName,
} from "./names.ts";
import { dropRecord } from "./kept.ts";
import { spareBelow, usingStates } from "./other-levels.ts";
import { refuse } from "./refusal.ts";
import type { CanaryPlan } from "../canary-plan.ts";
import { usingBaseIfPresent } from "./base-directory.ts";
import type { DiskRequest, Place } from "./request.ts";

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
/** Tag for the backup link to an upload record while it is being replaced. */
const BEFORE_TAG = "before";

export type StoredPromise = {
  readonly state: SignedState;
  /** The ID of the stage for this upload, or null in a record written by 0.6.12. */
  readonly stage: string | null;
  readonly mode: UploadMode;
  readonly canary?: CanaryPlan;
};

export function encodePromise(
  path: VPath,
  state: SignedState,
  stage: string,
  mode: UploadMode,
  canary?: CanaryPlan,
): Uint8Array {
  return encodeState(path, state, { stage, mode }, canary);
}

export function decodePromise(bytes: Uint8Array): StoredPromise | null {
  const file = decodeStateFile(bytes);
  return file.ok ? promiseOf(file.value) : null;
}

export function promiseOf({ state, pending: promise, canary }: StateFile): StoredPromise {
  const stage = parseTag(promise?.stage);
  const mode = stage !== null && promise?.mode === "append" ? "append" : "replace";
  return { state, stage, mode, ...(canary === null ? {} : { canary }) };
}

/**
 * Durably writes the upload record of an accepted upload.
 *
 * The catalog may be incomplete if startup could not read every state file, so the disk is checked as well:
 * - A tree at the destination without a state file is foreign, and makes an append fail.
 * - An older version never replaces an image on the disk. A state file whose image is missing does not block the
 *   upload.
 * - Images stored under another `num-levels` are never overwritten.
 */
export function* putPromise(db: RootName, request: PutPromise): StorageProgram<void> {
  yield* usingStates(yield* root(db), request.place.path, (dir) => promise(dir, request));
}
type PutPromise = DiskRequest<"put_promise">;

function* promise(dir: Handle, { place, state, stage, mode, canary }: PutPromise): StorageProgram<void> {
  const name = nameOf(place.path);
  yield* spareBelow(dir, place.path);
  if (yield* standsAt(place)) yield* refuseOver(dir, place.path, state, mode);
  const bytes = encodePromise(place.path, state, stage, mode, canary);
  yield* orAsBefore(dir, promiseFile(name), replaceFile(dir, promiseFile(name), bytes, stage));
}

/**
 * Runs a routine that replaces `file`, and restores the old file if it fails, because the previously accepted upload is
 * still in progress. Restoring is a rename, so it needs no write that could fail too.
 */
function* orAsBefore(dir: Handle, file: FileName, program: StorageProgram<void>): StorageProgram<void> {
  const before = temporaryName(file, BEFORE_TAG);
  const isKept = yield* orElse(false, keepAs(dir, file, before));
  try {
    yield* program;
  } catch (failure) {
    if (isKept) yield* orElse(undefined, rename(dir, before, dir, file, "replace"));
    throw failure;
  } finally {
    // Renaming one hard link of a file over another leaves both names, so always remove the backup.
    if (isKept) yield* orElse(undefined, unlink(dir, before));
  }
}

/**
 * Creates a backup hard link to a file, replacing any backup left by a killed process. Returns false if the file does
 * not exist.
 */
function* keepAs(dir: Handle, file: FileName, name: FileName): StorageProgram<boolean> {
  if ((yield* unless("missing", statName(dir, file))) === null) return false;
  yield* unless("missing", unlink(dir, name));
  yield* using(openFile(dir, file), (handle) => link(handle, dir, name));
  return true;
}

/** Rejects the upload if the existing tree at its path is newer, or is foreign and the upload is an append. */
function* refuseOver(dir: Handle, path: VPath, state: SignedState, mode: UploadMode): StorageProgram<void> {
  const name = nameOf(path);
  if (mode === "append" && (yield* unless("missing", statName(dir, stateFile(name)))) === null)
    refuse("already_exists", `${path} exists without an upload record`);
  yield* refuseOlder(dir, name, state);
}

function* refuseOlder(dir: Handle, name: string, offered: SignedState): StorageProgram<void> {
  const own = yield* readOwn(dir, stateFile(name), STATE_BYTES_MAX);
  const state = own.kind === "bytes" ? decodeState(own.bytes) : null;
  const [here, coming] = [state?.ok === true ? versionOf(state.value) : null, versionOf(offered)];
  if (here !== null && coming !== null && compareVersions(coming, here) < 0)
    refuse("older_than_present", `the stored version has the timestamp ${here.timestamp}`);
}

function* standsAt(place: Place): StorageProgram<boolean> {
  const there = yield* usingBaseIfPresent(place, (dir) => statName(dir, imageName(nameOf(place.path))));
  return there !== null;
}

/**
 * Writes the state file, and only then deletes the upload record that it supersedes, so that one of the two is on disk
 * at all times.
 */
export function* putState(db: RootName, request: DiskRequest<"put_state">): StorageProgram<void> {
  const { path } = request.place;
  yield* usingMadePath(yield* root(db), stateFolders(path), (dir) => replaceState(dir, path, request));
}

function* replaceState(
  dir: Handle,
  path: VPath,
  { state, supersedes, canary }: DiskRequest<"put_state">,
): StorageProgram<void> {
  const name = nameOf(path);
  const version = versionOf(state);
  if (version !== null) yield* raiseFloor(dir, name, version, null);
  yield* replaceFile(dir, stateFile(name), encodeState(path, state, null, canary), STATE_TAG);
  if (supersedes !== null) yield* dropPromise(dir, name, supersedes);
}

/** Reads the upload record of a path. Returns null if it is missing or corrupt. */
export function* readPromise(dir: Handle, name: string): StorageProgram<StoredPromise | null> {
  const own: OwnFile = yield* readOwn(dir, promiseFile(name), STATE_BYTES_MAX);
  return own.kind === "bytes" ? decodePromise(own.bytes) : null;
}

/**
 * Aborts an upload: deletes its upload record, if that still names this stage, and then the stage. After a crash in
 * between, startup deletes the orphaned stage.
 */
export function* abort(db: RootName, { place, stage, isKept }: Abort): StorageProgram<void> {
  const name = nameOf(place.path);
  yield* unless(
    "missing",
    usingPath(yield* root(db), stateFolders(place.path), (dir) => dropPromise(dir, name, stage)),
  );
  if (isKept !== true) yield* discardStage(place, stage);
}
type Abort = Omit<DiskRequest<"abort">, "kind">;

/** Durably deletes the upload record, unless it now belongs to another stage. */
function* dropPromise(dir: Handle, name: string, stage: string): StorageProgram<void> {
  const promised = yield* readPromise(dir, name);
  if (promised === null || (promised.stage !== null && promised.stage !== stage)) return;
  yield* unlink(dir, promiseFile(name));
  yield* sync(dir);
}

/**
 * Deletes a replaced tree and its retained-version record, if any. Fails if an upload record still refers to that
 * stage.
 */
export function* deleteOld(db: RootName, { place, stage }: DiskRequest<"delete_old">): StorageProgram<void> {
  const promised = yield* unless(
    "missing",
    usingPath(yield* root(db), stateFolders(place.path), (dir) => readPromise(dir, nameOf(place.path))),
  );
  if (promised?.stage === stage) refuse("stage_incomplete", `${stage} is not committed`);
  yield* dropRecord(db, place.path, stage);
  yield* discardStage(place, stage);
}

function* discardStage(place: Place, stage: string): StorageProgram<void> {
  const name = nameOf(place.path);
  const discarded = usingBaseIfPresent(place, (dir) => discard(dir, stageName(name, stage), name, stage));
  yield* unless("name_too_long", discarded); // If the derived names are too long, the stage was never created.
}
