/**
 * The log of one configured directory: a set of verified records, which servers merge by union.
 *
 * Records with the same path and time form an entry, such as a version's signatures and the record of its deployment. Entries
 * are divided into buckets by their time. A bucket is one file on disk, and the unit that servers compare and transfer. Its
 * digest is the XOR of its record IDs, so adding or dropping a record costs the same in a log of any length.
 */
import { compareText } from "../core/base/text.ts";
import type { ImageId, VPath } from "../core/model/ids.ts";
import { RECORD_KINDS, type SignedRecord, type Statement } from "../core/model/record.ts";
import { recordIdOf } from "../core/wire/record-codec.ts";
import { rollbackTimestampOf } from "./version-role.ts";
import type { VersionRank } from "./version.ts";

export type LogEntry = { readonly path: VPath; readonly time: number; readonly records: SignedRecord[] };
/** A version and the one that it was made from. */
export type ParentLink = {
  readonly version: VersionRank;
  readonly parent: VersionRank;
  readonly isChange: boolean;
};
/** Following the parents of `from` leads to the link `to`. */
type Shortcut = { readonly from: VersionRank; readonly to: ParentLink };
type Bucket = { digest: string; readonly records: Map<string, SignedRecord> };

export type RecordLog = {
  /** All entries, oldest first. */
  readonly entries: LogEntry[];
  /** The entries of each path, oldest first. */
  readonly paths: Map<VPath, LogEntry[]>;
  /** For each path, the records that remove it: deletions, and deployments that expire. */
  readonly removals: Map<VPath, readonly SignedRecord[]>;
  /** For each path, the last walk of `bypassed-release.ts`. A record that arrives late invalidates it. */
  readonly shortcuts: Map<VPath, Shortcut>;
  readonly buckets: Map<number, Bucket>;
  digest: string;
  /** The number of records that are not a version's signature. */
  statements: number;
};

/** A prime, so that timestamps in whole seconds still use every bucket. */
const BUCKETS = 251;
const ENTRY_RECORDS_MAX = 64;
export const EMPTY_LOG_DIGEST = "0".repeat(16);

export function createRecordLog(): RecordLog {
  return {
    entries: [],
    paths: new Map(),
    removals: new Map(),
    shortcuts: new Map(),
    buckets: new Map(),
    digest: EMPTY_LOG_DIGEST,
    statements: 0,
  };
}

export function bucketOf(time: number): number {
  return time % BUCKETS;
}

export function combineDigests(a: string, b: string): string {
  const half = (from: number): string =>
    ((Number.parseInt(a.slice(from, from + 8), 16) ^ Number.parseInt(b.slice(from, from + 8), 16)) >>> 0)
      .toString(16)
      .padStart(8, "0");
  return half(0) + half(8);
}

export function hasRecord(log: RecordLog, record: SignedRecord): boolean {
  return log.buckets.get(bucketOf(record.statement.time))?.records.has(recordIdOf(record)) === true;
}

export function isRemoval(statement: Statement): boolean {
  return statement.kind === RECORD_KINDS.delete || expiringVersionsOf(statement).length > 0;
}

export type ExpiringVersion = VersionRank & { readonly expires: number };

/** Returns the versions to which a record gives an expiry: its own, and the pre-signed rollback of its rollout. */
export function expiringVersionsOf(statement: Statement): readonly ExpiringVersion[] {
  const { kind, time: timestamp, image, expires, fallback, fallbackExpires } = statement;
  const versions: ExpiringVersion[] = [];
  if (kind !== RECORD_KINDS.deploy) return versions;
  if (image !== undefined && expires !== undefined) versions.push({ image, timestamp, expires });
  if (fallback !== undefined && fallbackExpires !== undefined)
    versions.push({
      image: fallback,
      timestamp: rollbackTimestampOf({ timestamp }),
      expires: fallbackExpires,
    });
  return versions;
}

/** Returns false if the log already has the record, or its entry is full. */
export function addRecord(log: RecordLog, record: SignedRecord): boolean {
  if (hasRecord(log, record)) return false;
  const { path, time } = record.statement;
  let entry = entryAt(log, path, time);
  if (entry === null) {
    entry = { path, time, records: [] };
    const ofPath = log.paths.get(path) ?? [];
    log.paths.set(path, ofPath);
    for (const entries of [log.entries, ofPath]) entries.splice(positionOf(entries, entry), 0, entry);
  }
  if (entry.records.length >= ENTRY_RECORDS_MAX) return false;
  entry.records.push(record);
  if (time <= (log.shortcuts.get(path)?.from.timestamp ?? -1)) log.shortcuts.delete(path);
  if (isRemoval(record.statement)) log.removals.set(path, [...(log.removals.get(path) ?? []), record]);
  toggle(log, record);
  return true;
}

export function dropEntries(log: RecordLog, dropped: ReadonlySet<LogEntry>): void {
  const ends = new Map<LogEntry[], number>();
  for (const entry of dropped) {
    for (const record of entry.records) toggle(log, record);
    for (const entries of [log.entries, log.paths.get(entry.path) ?? []])
      ends.set(entries, Math.max(ends.get(entries) ?? 0, positionOf(entries, entry) + 1));
  }
  // The dropped entries are among the oldest, so the rest of each list is only moved.
  for (const [entries, end] of ends) {
    let kept = 0;
    for (const entry of entries.slice(0, end)) if (!dropped.has(entry)) entries[kept++] = entry;
    entries.splice(kept, end - kept);
  }
  for (const path of new Set(Array.from(dropped, (entry) => entry.path))) {
    const removals = (log.removals.get(path) ?? []).filter((record) => hasRecord(log, record));
    if (entriesAt(log, path).length === 0) for (const table of [log.paths, log.shortcuts]) table.delete(path);
    if (removals.length === 0) log.removals.delete(path);
    else log.removals.set(path, removals);
  }
}

/** Adds a record to its bucket, or takes it out if it is there. */
function toggle(log: RecordLog, record: SignedRecord): void {
  const [id, number] = [recordIdOf(record), bucketOf(record.statement.time)];
  const bucket = log.buckets.get(number) ?? { digest: EMPTY_LOG_DIGEST, records: new Map() };
  const isDropped = bucket.records.delete(id);
  if (!isDropped) bucket.records.set(id, record);
  if (record.statement.kind !== RECORD_KINDS.version) log.statements += isDropped ? -1 : 1;
  bucket.digest = combineDigests(bucket.digest, id);
  log.digest = combineDigests(log.digest, id);
  if (bucket.records.size === 0) log.buckets.delete(number);
  else log.buckets.set(number, bucket);
}

/** Returns the position of the first entry that is not older than the given one. */
function positionOf(entries: readonly LogEntry[], { path, time }: Pick<LogEntry, "path" | "time">): number {
  let [low, high] = [0, entries.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    const other = entries[middle] as LogEntry;
    if ((other.time - time || compareText(other.path, path)) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

export function entriesAt(log: RecordLog, path: VPath): readonly LogEntry[] {
  return log.paths.get(path) ?? [];
}

export function entryAt(log: RecordLog, path: VPath, time: number): LogEntry | null {
  const entries = entriesAt(log, path);
  const entry = entries[positionOf(entries, { path, time })];
  return entry?.time === time ? entry : null;
}

/** Returns the records of one kind in an entry that concern an image. */
export function recordsOf(
  entry: LogEntry | null,
  kind: string,
  image: ImageId | undefined,
): readonly SignedRecord[] {
  return entry?.records.filter(({ statement }) => statement.kind === kind && statement.image === image) ?? [];
}

/** Returns the entries of a path that are not later than `time`, newest first. */
export function* entriesUntil(log: RecordLog, path: VPath, time: number): Generator<LogEntry> {
  const entries = entriesAt(log, path);
  for (let at = Math.min(positionOf(entries, { path, time }), entries.length - 1); at >= 0; at--) {
    const entry = entries[at] as LogEntry;
    if (entry.time <= time) yield entry;
  }
}
