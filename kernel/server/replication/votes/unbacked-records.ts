/**
 * Handles vote records whose version this server does not hold. Every poll asks the other servers about them.
 *
 * If another server has the version, we are still fetching it, and that server must not be switched off. If no member has
 * it and our tombstone covers the record, the record is deleted: the tombstone refuses every grant that it would refuse.
 */
import { sample } from "../../../core/base/prng.ts";
import { keyOf, type VPath, type Address } from "../../../core/model/ids.ts";
import type { VersionId, VoteRecord } from "../../../core/model/votes.ts";
import { type PathVersion, STATUS_VERSIONS_MAX } from "../../../core/wire/messages/vote-types.ts";
import { getEntry, headOf } from "../../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { compareVersions } from "../../../reconciliation/version.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { DirectoryVotes, Round } from "../../state/replication/votes.ts";
import { deleteRecord, type LoadedVotes, updateVoterState } from "./persistence.ts";
import { isMajority, type PollSummary } from "./poll-summary.ts";
import { isAmong } from "./epoch-order.ts";
import { isActiveVoter } from "./register.ts";
import { versionFor } from "../../state/path-state.ts";
import { forceLogComparison, isFetchingRecords } from "../../records/reconcile-logs.ts";
import { listedAddress } from "./voter-list.ts";

/** A record is kept for this long after its last reservation, whose client may still request the outcome. */
const RECORD_AGE_MS_MIN = 60_000;

function covers(version: VersionId | null, base: VersionId | null): boolean {
  return base === null || (version !== null && compareVersions(version, base) >= 0);
}

export function holdsVersion(node: NodeState, { path, version }: PathVersion): boolean {
  const held = versionFor(node, path, "hold");
  return held !== null && covers(held, version);
}

function isImageMissing(node: NodeState, { path, base }: VoteRecord): boolean {
  return (
    !covers(versionFor(node, path, "hold"), base) &&
    !covers(sparseMetadataAt(node.catalog.sparse, path).floor, base)
  );
}

export function isObsolete({ catalog, now }: NodeState, { path, base, reserved }: VoteRecord): boolean {
  const { floor } = sparseMetadataAt(catalog.sparse, path);
  if (floor === null || headOf(getEntry(catalog, path)) !== null) return false;
  return covers(floor, base) && reserved <= Math.min(floor.timestamp, now.wall - RECORD_AGE_MS_MIN);
}

export function hasMissingImages(node: NodeState, { records }: DirectoryVotes): boolean {
  return [...records.values()].some((record) => isImageMissing(node, record));
}

export function awaitsImages(node: NodeState, directory: DirectoryVotes): boolean {
  return (
    directory.stored?.needsImages === true && isActiveVoter(directory) && hasMissingImages(node, directory)
  );
}

/** Returns true while this server is missing the images of its records, or versions that it found when it started. */
export function isFetching(node: NodeState, directory: DirectoryVotes): boolean {
  const { isDone, reports } = node.antiEntropy.catchUp;
  if (awaitsImages(node, directory)) return true;
  if (isDone) return false;
  if (reports.size === 0) return node.gossip.view.peers.size > 0;
  return [...reports.values()].some(({ unmatched }) =>
    [...unmatched.keys()].some((base) => keyOf(base) === directory.key),
  );
}

/** Returns the versions about which a poll asks. */
export function unbackedVersionsOf(node: NodeState, directory: DirectoryVotes): readonly PathVersion[] {
  const isAwaiting = awaitsImages(node, directory);
  const records = [...directory.records.values()].filter((record) =>
    (isAwaiting ? isImageMissing : isObsolete)(node, record),
  );
  return sample(node.runtime.prng, records, STATUS_VERSIONS_MAX).map(({ path, base }) => ({
    path,
    version: isAwaiting ? base : null,
  }));
}

/**
 * A version that no server has was probably deleted. We fetch the logs first, because the delete record must outlive the
 * previous voters. Otherwise a server that was down could bring the path back.
 */
function stopAwaitingImages(node: NodeState, directory: LoadedVotes, sources: readonly Address[]): void {
  if (!directory.hasRequestedLogs) forceLogComparison(node, sources);
  directory.hasRequestedLogs = isFetchingRecords(node, directory.key);
  if (!directory.hasRequestedLogs) updateVoterState(directory, { needsImages: false });
}

export function settleUnbackedRecords(
  node: NodeState,
  directory: LoadedVotes,
  { request: { operation, epoch }, replies }: Round,
  { voters, responses }: PollSummary,
): void {
  if (operation.kind !== "status") return;
  const held = new Set<VPath>(
    responses.flatMap(({ result }) => (result.kind === "status" ? (result.member?.held ?? []) : [])),
  );
  // A majority of the previous voters includes a holder of every decided version that still exists.
  const previous = epoch?.isForced === false ? epoch.previous?.members : undefined;
  const isConclusive =
    [...replies.values()].every(({ kind }) => kind !== "pending") &&
    (previous === undefined || isMajority(previous, (member) => isAmong(responses, member)));
  if (directory.stored.needsImages && held.size === 0 && isConclusive) {
    const sources = responses.filter((each) => previous === undefined || isAmong(previous, each));
    stopAwaitingImages(
      node,
      directory,
      sources.flatMap(({ from }) => listedAddress(node, from) ?? []),
    );
  }
  if (voters.length === 0 || voters.some(({ status }) => status === null)) return;
  for (const { path, version } of operation.versions) {
    const record = directory.records.get(path);
    if (record !== undefined && version === null && !held.has(path) && isObsolete(node, record))
      deleteRecord(directory, path);
  }
}
