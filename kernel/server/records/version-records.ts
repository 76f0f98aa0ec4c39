/** Finds the records that belong to a version: its annotations, and what a peer needs in order to accept it. */
import { directoryAt } from "../../boundary/config.ts";
import { joinVPath, type VPath } from "../../core/model/ids.ts";
import { type Annotations, RECORD_KINDS, type SignedPayload } from "../../core/model/record.ts";
import { RECORDS_PER_MESSAGE_MAX } from "../../core/wire/limits.ts";
import { headOf, newestEntriesIn } from "../../reconciliation/catalog.ts";
import { annotationsAt, traceDeployment } from "../../reconciliation/logged-version.ts";
import { entryAt, type LogEntry } from "../../reconciliation/record-log.ts";
import { cancelledTimestampOf } from "../../reconciliation/version-role.ts";
import { type VersionRank } from "../../reconciliation/version.ts";
import type { NodeState } from "../state/node-state.ts";
import { logAt } from "../state/replication/records.ts";
import { findApprovedEntries } from "./permissions.ts";

/** The records of this many of the newest versions accompany a listing. A peer that needs more compares logs. */
const LISTED_VERSIONS_MAX = 4;

/** Returns a version's annotations, or null if it has none. */
export function versionAnnotationsOf(
  { records }: NodeState,
  path: VPath,
  version: VersionRank,
): Annotations | null {
  const annotations = annotationsAt(logAt(records, path), path, version);
  return Object.keys(annotations).length === 0 ? null : annotations;
}

/** Returns the entries on which a version's annotations and its acceptance depend. */
export function supportingEntriesOf(node: NodeState, path: VPath, version: VersionRank): readonly LogEntry[] {
  const [log, directory] = [logAt(node.records, path), directoryAt(node.config, path)];
  if (directory === undefined) return [];
  const described =
    log.statements === 0
      ? []
      : [
          entryAt(log, path, version.timestamp),
          entryAt(log, path, cancelledTimestampOf(version)),
          ...traceDeployment(log, path, version).map(
            (record) => record && entryAt(log, path, record.statement.time),
          ),
        ].filter(
          (entry): entry is LogEntry =>
            entry?.records.some(({ statement }) => statement.kind !== RECORD_KINDS.version) === true,
        );
  return [
    ...new Set([...described, ...findApprovedEntries(node, { directory, path, from: "peer" }, version)]),
  ];
}

/** Returns the field with which the records of some versions travel to a peer, which already receives their own signatures. */
export function recordsFieldOf(
  node: NodeState,
  versions: readonly (readonly [VPath, VersionRank])[],
): { readonly records?: readonly SignedPayload[] } {
  const records = versions.flatMap(([path, version]) =>
    supportingEntriesOf(node, path, version)
      .flatMap((entry) => entry.records)
      .filter(
        ({ statement }) => statement.kind !== RECORD_KINDS.version || statement.time !== version.timestamp,
      ),
  );
  return records.length === 0 ? {} : { records: records.slice(0, RECORDS_PER_MESSAGE_MAX) };
}

export function listingRecordsOf(
  node: NodeState,
  base: VPath,
): { readonly records?: readonly SignedPayload[] } {
  if (logAt(node.records, base).statements === 0) return {};
  const newest = newestEntriesIn(node.catalog, base, LISTED_VERSIONS_MAX, headOf);
  return recordsFieldOf(
    node,
    newest.map(([name, version]) => [joinVPath(base, name) ?? base, version]),
  );
}
