/** The parts of the status pages that report records: the `/log/PATH/` page, and parts of `/history/PATH/`. */
import { directoryAt, type DirectoryConfig, settingsOf } from "../../boundary/config.ts";
import { type LogRow, logRowOf, DELETIONS_LISTED_MAX } from "../../boundary/status/record-pages.ts";
import { pathsNamedBy } from "../../boundary/status/status-page-parser.ts";
import { rfc3339 } from "../../core/base/rfc3339.ts";
import { supportsFeature } from "../../core/features/feature.ts";
import { keyOf, type VPath } from "../../core/model/ids.ts";
import { RECORD_KINDS } from "../../core/model/record.ts";
import { peersOf, servesPath } from "../../gossip/peer-table.ts";
import { entriesUntil } from "../../reconciliation/record-log.ts";
import type { NodeState } from "../state/node-state.ts";
import { incompleteScanAt } from "../state/maintenance/directories.ts";
import { pathStateAt, tombstoneAt } from "../state/path-state.ts";
import { logAt } from "../state/replication/records.ts";
import { cancellationTimeOf } from "./cancellations.ts";
import { policyOf } from "./policy-history.ts";
import { deletionTimeOf, expiryTimeOf, deletionTimesOf } from "./removal-rules.ts";

export type LogPage = { readonly path: VPath; readonly records: readonly LogRow[] };

/** Returns the records at or below a path, oldest first, or null if the path is not in a served directory. */
export function logPage(node: NodeState, text: string): LogPage | null {
  const paths = pathsNamedBy(text);
  const path = paths.find((each) => logAt(node.records, each).paths.has(each)) ?? paths.at(-1);
  if (path === undefined || directoryAt(node.config, path) === undefined) return null;
  const entries = logAt(node.records, path).entries.filter(
    (entry) => entry.path === path || entry.path.startsWith(`${path}/`),
  );
  // An older client would list a confirmation as an event of its own.
  const records = entries
    .flatMap((entry) => entry.records)
    .filter(({ statement }) => statement.kind !== RECORD_KINDS.confirm);
  return { path, records: records.map(logRowOf) };
}

/**
 * Returns the field `last_accepted` of a history page: the newest version in the log, if that is later than the committed one.
 * It is the only trace of a deployment that was aborted.
 */
export function lastAcceptedFieldOf(
  node: NodeState,
  path: VPath,
  committedAt: number,
): { readonly last_accepted?: { readonly image: string; readonly timestamp: string } } {
  for (const { time, records } of entriesUntil(logAt(node.records, path), path, Infinity)) {
    if (time <= committedAt) break;
    const image = records.find(({ statement }) => statement.kind === RECORD_KINDS.version)?.statement.image;
    if (image !== undefined) return { last_accepted: { image, timestamp: rfc3339(time) } };
  }
  return {};
}

/** `PathRules` describes these fields. */
export type PathRulesJson = {
  readonly deleted_at: string | null;
  readonly expired_at: string | null;
  readonly required_signatures: number;
  readonly peers_without_records: readonly string[];
  readonly deletions: readonly string[];
  readonly removed_until: string | null;
  readonly append_only: boolean;
  readonly may_expire: boolean;
  readonly keep_recent_ms: number | null;
  readonly cancelled_at?: string;
  readonly may_halt?: true;
  readonly may_have_files?: true;
};

/** Returns the field `records` of a history page. It is absent if nothing restricts or removes the path. */
export function pathRulesFieldOf(
  node: NodeState,
  directory: DirectoryConfig,
  path: VPath,
): { readonly records?: PathRulesJson } {
  const [deletedAt, expiredAt] = [deletionTimeOf(node, path), expiryTimeOf(node, path)];
  const required = policyOf(node, keyOf(path))?.requiredSignatures ?? 1;
  const older = peersOf(node.gossip.view)
    .filter((peer) => peer.features !== null && !supportsFeature(peer, "records"))
    .filter(servesPath(path));
  const floor = tombstoneAt(node, path);
  const isRemovable = floor !== null || directory.autoClean || logAt(node.records, path).removals.has(path);
  const cancelledAt = cancellationTimeOf(node, path);
  const mayHalt = [...node.canary.running.values()].some((each) => each.path === path);
  const mayHaveFiles = mayHaveUnlistedFiles(node, path, deletedAt !== null);
  if (
    !isRemovable &&
    !mayHaveFiles &&
    !mayHalt &&
    cancelledAt === null &&
    required === 1 &&
    older.length === 0
  )
    return {};
  return {
    records: {
      deleted_at: deletedAt === null ? null : rfc3339(deletedAt),
      expired_at: expiredAt === null ? null : rfc3339(expiredAt),
      required_signatures: required,
      peers_without_records: older.map(({ name }) => name),
      deletions: deletionTimesOf(node, path)
        .slice(-DELETIONS_LISTED_MAX)
        .map((time) => rfc3339(time)),
      removed_until: floor === null ? null : rfc3339(floor.timestamp),
      append_only: directory.appendOnly,
      may_expire:
        settingsOf(node.config.settings, directory.key).allowDelete ??
        (!directory.appendOnly && required === 1),
      keep_recent_ms: directory.autoClean ? directory.keepRecentMs : null,
      ...(cancelledAt !== null && { cancelled_at: rfc3339(cancelledAt) }),
      ...(mayHalt && { may_halt: true }),
      ...(mayHaveFiles && { may_have_files: true }),
    },
  };
}

/**
 * Returns true if the path may have files that belong to no listed version. A deletion triggers an examination, which settles
 * an `unscanned` path. An `unknown` path in a fully scanned directory is usually about to get its first version.
 */
function mayHaveUnlistedFiles(node: NodeState, path: VPath, isDeleted: boolean): boolean {
  const { kind, activity } = pathStateAt(node, path);
  if (kind === "unknown" || activity === "removing" || activity === "recovering")
    return isDeleted || incompleteScanAt(node.directories, path) !== null;
  return kind === "unrecorded" || (kind === "unscanned" && !isDeleted);
}
