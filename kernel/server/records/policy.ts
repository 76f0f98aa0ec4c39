/**
 * A directory's policy: which versions and which deletions its records permit. The functions have no side effects.
 *
 * Every server applies its own policy to clients and to peers alike, with two differences. A peer's version is judged at the
 * time of its signature, because it may arrive long after. And it is exempt if it was signed before this server began to
 * enforce the policy, because a new server must be able to fetch the version that was live when the policy was switched on.
 */
import { type DirectoryConfig, settingsOf } from "../../boundary/config.ts";
import type { ImageId, VPath } from "../../core/model/ids.ts";
import { RECORD_KINDS, type SignedRecord } from "../../core/model/record.ts";
import type { ApprovalReason, PolicyReason } from "../../core/model/record-reasons.ts";
import { getEntry } from "../../reconciliation/catalog.ts";
import { entriesAt, entryAt, type LogEntry, recordsOf } from "../../reconciliation/record-log.ts";
import { sparseMetadataAt } from "../../reconciliation/sparse-metadata.ts";
import {
  compareVersions,
  ROLLBACK_OFFSET_MS,
  type Version,
  type VersionRank,
} from "../../reconciliation/version.ts";
import type { EnforcedPolicy } from "../../storage/database/record-files.ts";
import { authorisedKeysFor } from "../cluster/auth/authorised-keys.ts";
import type { NodeState } from "../state/node-state.ts";
import { retainedAt } from "../state/releases/history.ts";
import { logAt } from "../state/replication/records.ts";

/** The path to which a policy is applied, and the sender of the version or the deletion. */
export type PolicyScope = {
  readonly directory: DirectoryConfig;
  readonly path: VPath;
  readonly from: "client" | "peer";
};

/** A deployment of `image`, or a deletion if that is undefined. `signers` has one key per signature. */
type Change = {
  readonly time: number;
  readonly image: ImageId | undefined;
  readonly signers: readonly string[];
};

/** Returns the directory's policy, or null if one key may do anything. */
export function policyOf({ records }: NodeState, key: string): EnforcedPolicy | null {
  const policy = records.directories.get(key)?.policy ?? null;
  return policy !== null && (policy.requiredSignatures > 1 || policy.environment !== null) ? policy : null;
}

export function isAuthorised(
  { auth, now }: NodeState,
  { directory, from }: Omit<PolicyScope, "path">,
  { key, statement }: SignedRecord,
): boolean {
  const keys: readonly string[] = authorisedKeysFor(
    auth.keys,
    directory,
    { origin: { kind: from }, version: { timestamp: statement.time } },
    now,
  );
  return keys.includes(key);
}

/**
 * Returns the reason for rejecting a version, or null.
 *
 * @param attached the verified records that came with the version
 */
export function judgeVersion(
  node: NodeState,
  scope: PolicyScope,
  version: VersionRank,
  signers: readonly string[],
  attached: readonly SignedRecord[],
): PolicyReason | null {
  const { path, directory, from } = scope;
  const { image, timestamp: time } = version;
  const policy = policyOf(node, directory.key);
  if (policy === null || (from === "peer" && time < policy.since)) return null;
  const { committed, pending } = getEntry(node.catalog, path);
  const { published } = sparseMetadataAt(node.catalog.sparse, path);
  if ([committed, pending, published].some((each) => each !== null && compareVersions(each, version) === 0))
    return null;

  const log = logAt(node.records, path);
  const rollouts =
    entryAt(log, path, time - ROLLBACK_OFFSET_MS)?.records.filter(
      ({ statement }) => statement.fallback === image,
    ) ?? [];
  const records = [
    ...attached,
    ...recordsOf(entryAt(log, path, time), RECORD_KINDS.deploy, image),
    ...rollouts,
  ];
  const misdirected = judgeEnvironment(
    policy,
    records.filter(({ key }) => signers.includes(key)),
  );
  if (misdirected !== null || image === committed?.image) return misdirected;
  const shortfall = judgeApprovals(node, scope, policy, { time, image, signers });
  // A client may restore only what this server has kept. A peer's rollback may concern a version that we never had.
  const isRollback =
    from === "peer" || (time % 2 === 1 && localVersionsAt(node, path).some((each) => each.image === image));
  return shortfall === null || (isRollback && wasPermitted(node, scope, policy, version)) ? null : shortfall;
}

/**
 * Returns the reason for refusing a deletion or an expiry, or null.
 *
 * @param records the signatures of the statement
 */
export function judgeRemoval(
  node: NodeState,
  scope: PolicyScope,
  records: readonly SignedRecord[],
): PolicyReason | "delete_not_allowed" | null {
  const { directory, from } = scope;
  const { allowDelete } = settingsOf(node.config.settings, directory.key);
  if (!(allowDelete ?? !directory.appendOnly)) return "delete_not_allowed";
  const policy = policyOf(node, directory.key);
  const { kind, time = 0 } = records[0]?.statement ?? {};
  if (policy === null || (from === "peer" && time < policy.since)) return null;
  const misdirected = judgeEnvironment(policy, records);
  if (misdirected !== null || allowDelete === true) return misdirected;
  const shortfall = judgeApprovals(node, scope, policy, {
    time,
    image: undefined,
    signers: records.map(({ key }) => key),
  });
  return shortfall !== null && kind === RECORD_KINDS.deploy ? "delete_not_allowed" : shortfall;
}

export function judgeEnvironment(
  { environment }: EnforcedPolicy,
  records: readonly SignedRecord[],
): PolicyReason | null {
  const named = records.flatMap(({ statement }) => statement.environment ?? []);
  if (environment === null || named.includes(environment)) return null;
  return named.length === 0 ? "record_missing" : "wrong_environment";
}

function judgeApprovals(
  node: NodeState,
  scope: PolicyScope,
  policy: EnforcedPolicy,
  change: Change,
): ApprovalReason | null {
  if (new Set(change.signers).size >= policy.requiredSignatures) return null;
  // A client could backdate its signature to a time at which the approval was valid.
  const at = scope.from === "client" ? Math.max(change.time, node.now.wall) : change.time;
  const approvals = approvalsOf(node, scope, policy, change.image);
  const keys = [...change.signers, ...approvals.filter((each) => isValidAt(each, at)).map(({ key }) => key)];
  if (new Set(keys).size >= policy.requiredSignatures) return null;
  if (approvals.some(({ key }) => !keys.includes(key))) return "approval_expired";
  if (new Set(keys).size < keys.length) return "approval_same_key";
  return hasUnusedApprovalNear(node, scope.path, change.image, at)
    ? "approval_mismatch"
    : "approval_required";
}

function isValidAt({ statement }: SignedRecord, time: number): boolean {
  return time <= (statement.expires ?? 0);
}

/** Returns the approvals of an image that this server accepts, including those that have expired. */
function approvalsOf(
  node: NodeState,
  scope: PolicyScope,
  policy: EnforcedPolicy,
  image: ImageId | undefined,
): readonly SignedRecord[] {
  return entriesAt(logAt(node.records, scope.path), scope.path)
    .flatMap((entry) => recordsOf(entry, RECORD_KINDS.approve, image))
    .filter((each) => isAuthorised(node, scope, each) && judgeEnvironment(policy, [each]) === null);
}

/** Returns true if there is an unused approval of another image at this path, or of this image at another path. */
function hasUnusedApprovalNear(
  node: NodeState,
  path: VPath,
  image: ImageId | undefined,
  at: number,
): boolean {
  const isNear = (record: SignedRecord): boolean => {
    const { kind, path: otherPath, image: other } = record.statement;
    if (kind !== RECORD_KINDS.approve || other === undefined || image === undefined || !isValidAt(record, at))
      return false;
    if ((otherPath === path) === (other === image)) return false;
    return entriesAt(logAt(node.records, otherPath), otherPath).every(
      (entry) => recordsOf(entry, RECORD_KINDS.version, other).length === 0,
    );
  };
  return [...node.records.directories.values()].some(({ log }) =>
    log.entries.some(({ records }) => records.some(isNear)),
  );
}

/** Returns true if the image was deployed earlier with enough keys, or was live when the policy was switched on. */
function wasPermitted(
  node: NodeState,
  scope: PolicyScope,
  policy: EnforcedPolicy,
  { image, timestamp }: VersionRank,
): boolean {
  if (findApprovedEntries(node, scope, image, timestamp).length > 0) return true;
  const logged = entriesAt(logAt(node.records, scope.path), scope.path)
    .flatMap(({ records }) => records)
    .flatMap(({ statement: { kind, image, time } }) =>
      kind === RECORD_KINDS.version && image !== undefined ? { image, timestamp: time } : [],
    );
  const local = localVersionsAt(node, scope.path).flatMap((each) => [each, { ...each, ...each.first }]);
  const exempt = [...logged, ...local]
    .filter((each) => each.timestamp < policy.since)
    .toSorted(compareVersions);
  // Peers may have switched the policy on earlier than we did, so any of these may have been live then.
  return (scope.from === "peer" ? exempt : exempt.slice(-1)).some((each) => each.image === image);
}

/** Returns the latest entry before `time` in which enough keys deployed the image, and the entries of its approvals. */
export function findApprovedEntries(
  node: NodeState,
  scope: PolicyScope,
  image: ImageId,
  time: number,
): readonly LogEntry[] {
  const policy = policyOf(node, scope.directory.key);
  if (policy === null || policy.requiredSignatures === 1) return [];
  const past = { ...scope, from: "peer" } as const;
  const log = logAt(node.records, scope.path);
  const approvals = approvalsOf(node, past, policy, image);
  const validAt = (entry: LogEntry): readonly SignedRecord[] =>
    approvals.filter((each) => isValidAt(each, entry.time));
  const approved = entriesAt(log, scope.path).findLast((entry) => {
    const signatures =
      entry.time > time
        ? []
        : recordsOf(entry, RECORD_KINDS.version, image).filter((each) => isAuthorised(node, past, each));
    return (
      signatures.length > 0 &&
      new Set([...signatures, ...validAt(entry)].map(({ key }) => key)).size >= policy.requiredSignatures
    );
  });
  if (approved === undefined) return [];
  const latestByKey = new Map(
    validAt(approved).map(({ key, statement }) => [
      key,
      entryAt(log, scope.path, statement.time) ?? approved,
    ]),
  );
  return [approved, ...latestByKey.values()];
}

/** Returns the live version of a path and its retained versions. */
export function localVersionsAt({ catalog, history }: NodeState, path: VPath): readonly Version[] {
  const { committed } = getEntry(catalog, path);
  return [
    ...(committed === null ? [] : [committed]),
    ...retainedAt(history, path).map(({ version }) => version),
  ];
}
