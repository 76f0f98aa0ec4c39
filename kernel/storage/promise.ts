/**
 * The state files of an image: `NAME.state` of what is committed, and `NAME.new.state` of what was promised. A promise
 * also says which stage it fills and how; 0.6.12 ignores these two members, and leaves them out.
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

/** 0.6.12 adds about 80 bytes at each upload and never trims the list. */
export const STATE_BYTES_MAX = 4 * 1024 * 1024;
/** Temporary name of a state that is replaced; its path's lock excludes other writers. */
const STATE_TAG = "state";
/** Of a promise that another one is taking the place of. */
const BEFORE_TAG = "before";

export type StoredPromise = {
  readonly state: SignedState;
  /** Null in a file of 0.6.12. */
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

export function promiseOf({ state, promise, canary }: StateFile): StoredPromise {
  const stage = parseTag(promise?.stage);
  const mode = stage !== null && promise?.mode === "append" ? "append" : "replace";
  return { state, stage, mode, ...(canary === null ? {} : { canary }) };
}

/**
 * U3. A tree at the destination without a state belongs to another program. After a start that could not read all states, the
 * server does not know all its images: nothing smaller replaces an image on the disk. A state without its image refuses
 * nothing, since a later upload has waited for that image in vain. Images of another `num-levels` are unknown, too, and kept:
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
 * A client that gets a refusal is not served, while the upload accepted before is still on its way: so its file gets its old
 * name back, without a write that could fail as well.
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
    // A rename between two names of one file leaves both.
    if (isKept) yield* orElse(undefined, unlink(dir, before));
  }
}

/** A second name for a file; false when there is none. One of that name is what a killed process left. */
function* keepAs(dir: Handle, file: FileName, name: FileName): StorageProgram<boolean> {
  if ((yield* unless("missing", statName(dir, file))) === null) return false;
  yield* unless("missing", unlink(dir, name));
  yield* using(openFile(dir, file), (handle) => link(handle, dir, name));
  return true;
}

/** Something stands there, which may be a stranger's or newer. */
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

/** The promise goes after the state is there: of what was accepted, one or the other is on disk at any moment. */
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

/** The promise at a path, as its folder has it; null when there is none that can be read. */
export function* readPromise(dir: Handle, name: string): StorageProgram<StoredPromise | null> {
  const own: OwnFile = yield* readOwn(dir, promiseFile(name), STATE_BYTES_MAX);
  return own.kind === "bytes" ? decodePromise(own.bytes) : null;
}

/**
 * Drops the promise, if it is still the one of this stage, then what was written for it: after a cut in between, the
 * stage belongs to no upload record and is swept.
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

/** Unless another promise has taken its place. */
function* dropPromise(dir: Handle, name: string, stage: string): StorageProgram<void> {
  const promised = yield* readPromise(dir, name);
  if (promised === null || (promised.stage !== null && promised.stage !== stage)) return;
  yield* unlink(dir, promiseFile(name));
  yield* sync(dir);
}

/** U15, and the end of a kept version. A stage that a promise still waits for is not old. */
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
  yield* unless("name_too_long", discarded); // no stage is made where its other names do not fit
}
