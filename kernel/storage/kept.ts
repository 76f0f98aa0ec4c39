/**
 * Versions that stay after they were replaced. A commit leaves the tree that it displaces under the name of its stage; a record
 * in `history/KEY/` of the database says that it stays, with its signatures.
 *
 *   keep   the tree is there already, then the record is written
 *   drop   the record goes at once, and the tree when no program reads it any more (`promise.ts`)
 *
 * A power cut in between leaves a tree without a record, or a record without a tree: a start deletes either. Older releases
 * know no records, and delete such trees at their start.
 */
import { compareVPath, keyOf, nameOf, type VPath } from "../ids.ts";
import { decodeStateFile, encodeState } from "../wire/state-file.ts";
import { usingBase, usingBaseIfPresent } from "./base-directory.ts";
import type { FileName, Handle, RootName, StorageProgram } from "./call.ts";
import { checkpoint, list, root, statName, unless, sync, unlink, usingMadePath, usingPath } from "./calls.ts";
import { removeEach, type Undeleted } from "./leftovers.ts";
import { imageName, parseTag, recordFile, recordFolders, stageName } from "./names.ts";
import { readOwn, replaceFile } from "./own-file.ts";
import { refuse } from "./refusal.ts";
import type { DiskRequest, KeptTree, Place } from "./request.ts";

/** Temporary name of a record; its path's lock excludes other writers. */
const TAG = "kept";
/** In the place of the mode that an upload record has; older releases do not look at it. */
const [TAKEN_BACK, AFTER_FAILED] = ["taken_back", "after_failed"] as const;
const RECORD_BYTES_MAX = 64 * 1024; // sixteen signatures and the longest path have less than 8 KiB
const FILES_AT_ONCE = 64;

/** Refuses: `stage_incomplete` when no tree has the name of the stage. */
export function* keepVersion(db: RootName, request: DiskRequest<"keep_version">): StorageProgram<void> {
  const { place, state, stage, isTakenBack, hasFailed } = request;
  const { path } = place;
  if (!(yield* hasTree(place, stageName(nameOf(path), stage))))
    refuse("stage_incomplete", `${path} has no replaced version with the stage ID ${stage}`);
  // No commit has synced the name of a tree that a check has refused.
  if (isTakenBack) yield* usingBase(place, sync);
  const mode = isTakenBack ? TAKEN_BACK : hasFailed === true ? AFTER_FAILED : "replace";
  const bytes = encodeState(path, state, { stage, mode });
  yield* usingMadePath(yield* root(db), recordFolders(keyOf(path)), (records) =>
    replaceFile(records, recordFile(path, stage), bytes, TAG),
  );
}

/** Durable, since the tree may stay for a while: a start would take the version for one that is kept. */
export function* dropRecord(db: RootName, path: VPath, stage: string): StorageProgram<void> {
  yield* unless(
    "missing",
    usingPath(yield* root(db), recordFolders(keyOf(path)), function* (records) {
      yield* unlink(records, recordFile(path, stage));
      yield* sync(records);
    }),
  );
}

/** Kept versions of a directory by their records, sorted by path. Other entries are deleted, or added to `undeleted`. */
export function* readKept(
  db: Handle,
  key: string,
  undeleted: Undeleted[],
): StorageProgram<readonly KeptTree[]> {
  const found = yield* unless(
    "missing",
    usingPath(db, recordFolders(key), (records) => readAll(records, undeleted)),
  );
  return (found ?? []).toSorted((a, b) => compareVPath(a.path, b.path));
}

function* readAll(records: Handle, undeleted: Undeleted[]): StorageProgram<readonly KeptTree[]> {
  const found: KeptTree[] = [];
  for (const [at, file] of (yield* list(records)).entries()) {
    if (at % FILES_AT_ONCE === FILES_AT_ONCE - 1) yield* checkpoint();
    const own = yield* readOwn(records, file, RECORD_BYTES_MAX);
    const record = own.kind === "bytes" ? decodeRecord(own.bytes) : null;
    if (record !== null && recordFile(record.path, record.stage) === file) found.push(record);
    else undeleted.push(...(yield* removeEach(records, [file])));
  }
  return found;
}

function decodeRecord(bytes: Uint8Array): KeptTree | null {
  const file = decodeStateFile(bytes);
  if (!file.ok) return null;
  const { path, state, promise } = file.value;
  const stage = parseTag(promise?.stage);
  if (path === null || stage === null) return null;
  const record = { path, state, stage, isTakenBack: promise?.mode === TAKEN_BACK };
  return promise?.mode === AFTER_FAILED ? { ...record, hasFailed: true } : record;
}

/**
 * Those whose trees are there. A record without its tree goes, unless the image of its path is missing as well: then the file system
 * may not be mounted.
 */
export function* withTrees(
  db: RootName,
  images: RootName,
  records: readonly KeptTree[],
): StorageProgram<readonly KeptTree[]> {
  const found: KeptTree[] = [];
  for (const record of records) {
    const { path, stage } = record;
    const place: Place = { path, root: images };
    if (yield* hasTree(place, stageName(nameOf(path), stage))) found.push(record);
    else if (yield* hasTree(place, imageName(nameOf(path)))) yield* dropRecord(db, path, stage);
    yield* checkpoint();
  }
  return found;
}

function* hasTree(place: Place, name: FileName): StorageProgram<boolean> {
  const there = yield* usingBaseIfPresent(place, (base) => statName(base, name));
  return there?.kind === "directory";
}
