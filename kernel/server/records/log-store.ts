/**
 * Keeps each directory's log in memory and on disk.
 *
 * A record takes effect as soon as it is stored in memory. Its bucket is written afterwards, with one write in flight per
 * directory, so a burst of records shares a write. Callers that promise durability wait for `isDurable`. Dropped entries need no
 * write: they leave a file when its bucket next changes, and are dropped again if a restart finds them.
 */
import { setNewest } from "../../core/base/bounded-map.ts";
import { keyOf, type MonoMs } from "../../core/model/ids.ts";
import { type SignedRecord, RECORD_KINDS } from "../../core/model/record.ts";
import { decodeRecord } from "../../core/wire/record-codec.ts";
import {
  addRecord,
  bucketOf,
  combineDigests,
  createRecordLog,
  EMPTY_LOG_DIGEST,
  entryAt,
  isRemoval,
  type RecordLog,
  recordsOf,
} from "../../reconciliation/record-log.ts";
import { encodeBucket, type StoredLog } from "../../storage/database/record-files.ts";
import type { DiskResult } from "../../storage/disk-results.ts";
import { logDiskFailure, type NodeState, requestDisk } from "../state/node-state.ts";
import {
  checkRemovalSoon,
  type DirectoryLog,
  forgetReconciledLogs,
  type RecordsOperation,
  type RecordsState,
} from "../state/replication/records.ts";
import { noteLoggedPath } from "../state/maintenance/examinations.ts";
import { updatePolicy } from "./policy-history.ts";
import { isRescanning } from "../state/maintenance/directories.ts";

const SAVE_RETRY_MS = 5_000;
export const RECONCILED_MAX = 20_000;

/** Starts to serve a directory's log. `stored` is null if it is unreadable. */
export function openLog(
  node: NodeState,
  key: string,
  stored: StoredLog | null = { records: [], policy: null },
): void {
  const log = createRecordLog();
  const records = (stored?.records ?? []).flatMap((each) => decodeRecord(each) ?? []);
  for (const record of records.toSorted((a, b) => a.statement.time - b.statement.time))
    addRecord(log, record);
  node.records.directories.set(key, {
    log,
    isReadable: stored !== null,
    policy: stored?.policy ?? null,
    unsaved: new Set(),
    isPolicyUnsaved: false,
    saving: null,
    failure: null,
    waiting: [],
    pinned: { count: 0, until: node.now.mono },
  });
  updateDigest(node.records);
  forgetReconciledLogs(node.records, node.now);
  updatePolicy(node, key);
}

/** Applies a directory's log to the catalog. Must follow every scan, because that may find a path that has been deleted. */
export function noteLoggedPaths(node: NodeState, key: string): void {
  const log = node.records.directories.get(key)?.log;
  for (const path of log?.removals.keys() ?? []) checkRemovalSoon(node.records, path);
  for (const [path, entries] of log?.paths ?? [])
    if (entries.some(({ records }) => records.some(showsUse))) noteLoggedPath(node, path);
}

/** An approval, for example, may name a path that the cluster has never had. */
function showsUse({ statement: { kind } }: SignedRecord): boolean {
  return kind === RECORD_KINDS.version || kind === RECORD_KINDS.delete;
}

/** Forgets the log of a directory that is no longer served, and returns it. Its files stay. */
export function closeLog(node: NodeState, key: string): DirectoryLog | undefined {
  const directory = node.records.directories.get(key);
  node.records.directories.delete(key);
  updateDigest(node.records);
  return directory;
}

/** Adds a verified and permitted record to its log. Returns false if it is not new. */
export function storeRecord(node: NodeState, record: SignedRecord): boolean {
  const { records: state } = node;
  const { kind, path, time } = record.statement;
  const directory = state.directories.get(keyOf(path));
  if (directory === undefined) return false;
  const { log } = directory;
  const before = [state.digest, log.digest, log.buckets.get(bucketOf(time))?.digest ?? EMPTY_LOG_DIGEST];
  if (!addRecord(log, record)) return false;
  markReconciled(state, before); // A peer that still has one of these digests is behind.
  updateDigest(state);
  if (!awaitsVersion(log, record)) directory.unsaved.add(bucketOf(time));
  checkRemovalSoon(state, path);
  if (showsUse(record)) noteLoggedPath(node, path, kind === RECORD_KINDS.delete);
  return true;
}

/**
 * A peer's record arrives just before its version. If it only describes that version, it has no effect until then, and shares
 * the version's write.
 */
function awaitsVersion(log: RecordLog, { statement }: SignedRecord): boolean {
  const { kind, path, time, image, issued, fallback } = statement;
  const isDescription =
    kind === RECORD_KINDS.deploy && !isRemoval(statement) && issued === undefined && fallback === undefined;
  return isDescription && recordsOf(entryAt(log, path, time), RECORD_KINDS.version, image).length === 0;
}

export function markReconciled({ reconciled }: RecordsState, digests: readonly string[]): void {
  for (const digest of digests) setNewest(reconciled, digest, true, RECONCILED_MAX);
}

export function updateDigest(state: RecordsState): void {
  state.digest = Array.from(state.directories.values(), ({ log }) => log.digest).reduce(
    combineDigests,
    EMPTY_LOG_DIGEST,
  );
}

export function isDurable({ unsaved, saving }: DirectoryLog, buckets: readonly number[]): boolean {
  return buckets.every((bucket) => !unsaved.has(bucket) && saving?.has(bucket) !== true);
}

/** Returns the error code that keeps a log from being written, or null. */
export function saveErrorOf({ isReadable, failure }: DirectoryLog): string | null {
  return isReadable ? (failure?.code ?? null) : "io";
}

/** Repeats a failed write at once, so that a new request is not rejected for an error that has passed. Returns false if none has failed. */
export function retrySaveNow({ now }: NodeState, { failure }: DirectoryLog): boolean {
  if (failure !== null) failure.retryAt = now.mono;
  return failure !== null;
}

/** Starts writing the logs that have changed. */
export function saveLogs(node: NodeState): void {
  for (const [key, directory] of node.records.directories) {
    const { log, unsaved, isPolicyUnsaved, failure } = directory;
    if ((unsaved.size === 0 && !isPolicyUnsaved) || directory.saving !== null || !directory.isReadable)
      continue;
    if (failure !== null && node.now.mono < failure.retryAt) continue;
    if (isRescanning(node.directories, key)) continue;
    const buckets = Array.from(unsaved, (number) => ({
      number,
      body: encodeBucket([...(log.buckets.get(number)?.records.values() ?? [])]),
    }));
    directory.saving = new Set(unsaved);
    directory.isPolicyUnsaved = false;
    unsaved.clear();
    const policy = isPolicyUnsaved ? directory.policy : null;
    requestDisk(node, { kind: "save_log", key, directory }, { kind: "save_log", key, buckets, policy });
  }
}

export function handleLogSaved(
  node: NodeState,
  { directory }: Extract<RecordsOperation, { kind: "save_log" }>,
  result: DiskResult,
): void {
  if (!result.ok) {
    if (directory.failure === null) logDiskFailure(node, "save_log", result);
    for (const bucket of directory.saving ?? []) directory.unsaved.add(bucket);
    directory.isPolicyUnsaved = directory.policy !== null;
  }
  directory.saving = null;
  directory.failure = result.ok
    ? null
    : {
        code: result.code,
        retryAt: (node.now.mono + SAVE_RETRY_MS) as MonoMs,
        nextTicket: node.admission.nextTicket,
      };
}
