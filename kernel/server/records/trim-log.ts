/**
 * Limits each log to its newest `keep-log` entries. An older entry stays while the server still acts on it: if it supports a
 * stored version, shows that a release was lost, removes a path that has not been deployed again, or is an approval that is still valid.
 */
import { DEFAULT_KEEP_LOG, settingsOf } from "../../boundary/config.ts";
import type { MonoMs, VPath } from "../../core/model/ids.ts";
import { RECORD_KINDS } from "../../core/model/record.ts";
import { getEntry } from "../../reconciliation/catalog.ts";
import {
  dropEntries,
  entriesAt,
  entryAt,
  type LogEntry,
  type RecordLog,
} from "../../reconciliation/record-log.ts";
import { cancelledTimestampOf } from "../../reconciliation/version-role.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import { findLostRelease } from "./lost-releases.ts";
import type { NodeState } from "../state/node-state.ts";
import { retainedAt } from "../state/releases/history.ts";
import { markReconciled, updateDigest } from "./log-store.ts";
import { deletionTimesOf, expiringVersionsAfter, wentLive } from "./removal-rules.ts";
import { supportingEntriesOf } from "./version-records.ts";

/** Maximum number of entries that a log keeps beyond `keep-log`. */
const PINNED_MAX = 100_000;
/** Up to this many older entries are examined whenever the log grows, and more only once per `REVIEW_MS`. */
const PINNED_REVIEW_MAX = 64;
const REVIEW_MS = 600_000;

/** Called once per gossip round. It waits for a reconciliation, which may still bring the entries that pin an old one. */
export function trimLogs(node: NodeState): void {
  const { records: state, now } = node;
  if (state.reconciliation !== null || now.mono < node.history.enforceLimitsFrom) return;
  for (const [key, directory] of state.directories) {
    const { log, pinned } = directory;
    const excess = log.entries.length - (settingsOf(node.config.settings, key).keepLog ?? DEFAULT_KEEP_LOG);
    const isDue = now.mono >= pinned.until;
    if (excess <= 0 || (excess <= pinned.count && !isDue)) continue;
    const from = isDue || pinned.count <= PINNED_REVIEW_MAX ? 0 : pinned.count;
    const needed = new Map<VPath, ReadonlySet<LogEntry>>();
    const isPinned = (entry: LogEntry): boolean => {
      const entries = needed.get(entry.path) ?? neededEntriesAt(node, log, entry.path);
      needed.set(entry.path, entries);
      return (
        entries.has(entry) ||
        entry.records.some(
          ({ statement }) => statement.kind === RECORD_KINDS.approve && now.wall <= (statement.expires ?? 0),
        )
      );
    };
    const unpinned = log.entries.slice(from, excess).filter((entry) => !isPinned(entry));
    const dropped = new Set([
      ...log.entries.slice(0, Math.max(0, excess - unpinned.length - PINNED_MAX)),
      ...unpinned,
    ]);
    directory.pinned = {
      count: excess - dropped.size,
      until: from === 0 ? ((now.mono + REVIEW_MS) as MonoMs) : pinned.until,
    };
    if (dropped.size === 0) continue;
    markReconciled(state, [state.digest, log.digest]);
    dropEntries(log, dropped);
    updateDigest(state);
  }
}

function neededEntriesAt(node: NodeState, log: RecordLog, path: VPath): ReadonlySet<LogEntry> {
  const { committed, pending } = getEntry(node.catalog, path);
  const entries = entriesAt(log, path);
  const versions: VersionRank[] = [
    committed,
    pending,
    ...retainedAt(node.history, path).map(({ version }) => version),
  ].filter((each) => each !== null);
  // A server that is catching up has the records of a version before it has the version.
  const { image, time = 0 } =
    entries.findLast(({ records }) =>
      records.some(({ statement }) => statement.kind === RECORD_KINDS.version),
    )?.records[0]?.statement ?? {};
  if (image !== undefined && time > (committed?.timestamp ?? 0) && !node.catalog.sparse.get(path)?.floor)
    versions.push({ image, timestamp: time });
  const needed = new Set(versions.flatMap((version) => supportingEntriesOf(node, path, version)));
  const lost = findLostRelease(node, path);
  for (const time of lost?.kind === "bypassed" ? lost.evidence : []) {
    const entry = entryAt(log, path, time);
    if (entry !== null) needed.add(entry);
  }
  if (!log.removals.has(path)) return needed;
  const deletions = deletionTimesOf(node, path);
  const expiring = expiringVersionsAfter(node, path, committed);
  const times = [
    // A deletion also separates the kept versions from those of a later use of the path.
    ...versions.map(({ timestamp }) => deletions.find((time) => time >= timestamp)),
    deletions.findLast((time) => time >= (committed?.timestamp ?? 0)),
    ...[expiring.at(-1), expiring.findLast((each) => wentLive(node, path, each))].flatMap((each) =>
      each === undefined ? [] : [each.timestamp, cancelledTimestampOf(each)],
    ),
  ];
  for (const entry of entries) if (times.includes(entry.time)) needed.add(entry);
  return needed;
}
