/**
 * Undoes the changes that a failed `put_promise` or `put_state` left in the database (see `admission/revert-failed-writes.ts`).
 *
 * Each file is compared before it is written, so the routine is idempotent and needs no free space if nothing was
 * changed. It does not touch anything that the failed writes cannot have caused, because the database may hold records
 * that the catalog never loaded.
 *
 * The upload record is restored first and the floor last. A power failure in between therefore leaves the files in a
 * state that the failed write itself could have left.
 */
import { compareVersions, versionOf } from "../../reconciliation/version.ts";
import { nameOf, type VPath } from "../../core/model/ids.ts";
import type { SignedState } from "../../core/wire/signed-state.ts";
import { encodeState } from "../../core/wire/files/state-file.ts";
import type { Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { sync, unless, unlink } from "../io/syscalls.ts";
import { putFloor, readFloor } from "./replay-protection.ts";
import { uploadRecordFile, stateFile, statePathOf } from "../io/on-disk-names.ts";
import { replaceFile } from "../io/atomic-file.ts";
import { encodeUploadRecord, readState, readUploadRecord } from "./state-files.ts";
import type { DiskRequest } from "../disk-requests.ts";
import { usingDatabase } from "../io/database-directory.ts";

type RevertRequest = DiskRequest<"revert_records">;

const TEMPORARY_TAG = "revert";

export function* revertRecords(db: RootName, request: RevertRequest): StorageRoutine<void> {
  const { path } = request.place;
  const revert = usingDatabase(db, statePathOf(path), function* (states) {
    const stored = yield* readState(states, nameOf(path));
    yield* revertUploadRecord(states, path, stored, request);
    yield* revertState(states, path, stored, request);
    yield* revertFloor(states, nameOf(path), request);
    // Sync the directory even if we changed nothing, because the failed write may have restored the old upload record
    // with a rename that it did not sync.
    yield* sync(states);
  });
  // If the directory is missing or the name is too long, the failed write cannot have created any files, so there is
  // nothing to undo.
  yield* unless("name_too_long", unless("missing", revert));
}

function* revertUploadRecord(
  states: Handle,
  path: VPath,
  stored: SignedState | null,
  { committed, pending, refusedStages }: RevertRequest,
): StorageRoutine<void> {
  const name = nameOf(path);
  const record = yield* readUploadRecord(states, name);
  // A commit that failed in its last sync has already renamed the upload record to the state file.
  const isRenamed = stored?.image === pending?.state.image && stored?.image !== committed?.state.image;
  if (pending !== null && !isRenamed) {
    if (record !== null && record.stage === pending.stage && !isSignedLater(record.state, pending.state))
      return;
    const bytes = encodeUploadRecord(path, pending.state, pending.stage, pending.mode, pending.canary);
    yield* replaceFile(states, uploadRecordFile(name), bytes, TEMPORARY_TAG);
  } else if (refusedStages.some((stage) => stage === record?.stage))
    yield* unlink(states, uploadRecordFile(name));
}

function* revertState(
  states: Handle,
  path: VPath,
  stored: SignedState | null,
  { committed, resignedImages }: RevertRequest,
): StorageRoutine<void> {
  if (committed === null || stored?.image !== committed.state.image) return;
  if (!resignedImages.includes(stored.image) || !isSignedLater(stored, committed.state)) return;
  const bytes = encodeState(path, committed.state, null, committed.canary);
  yield* replaceFile(states, stateFile(nameOf(path)), bytes, TEMPORARY_TAG);
}

/**
 * Restores the high-water mark. This is the only code that lowers it, which is safe because the refused version was
 * never announced.
 */
function* revertFloor(
  states: Handle,
  name: string,
  { published, resignedImages }: RevertRequest,
): StorageRoutine<void> {
  if (published === null || resignedImages.length === 0) return;
  const floor = yield* readFloor(states, name);
  const stored = floor.published;
  if (stored !== null && resignedImages.includes(stored.image) && compareVersions(stored, published) > 0)
    yield* putFloor(states, name, { ...floor, published });
}

function isSignedLater(state: SignedState, than: SignedState): boolean {
  return (versionOf(state)?.timestamp ?? 0) > (versionOf(than)?.timestamp ?? 0);
}
