/**
 * A directory's policy: which versions and which deletions its records permit. The functions have no side effects.
 *
 * Every server applies its own policy to clients and to peers alike. A peer's version may arrive long after its signature, so it
 * is judged by the policy and the approvals of that time (`policy-history.ts`). A new server had no policy then, and can therefore
 * fetch the version that was live when the policy was switched on.
 */
import { settingsOf } from "../../boundary/config.ts";
import type { ImageId, VPath } from "../../core/model/ids.ts";
import { RECORD_KINDS, type SignedRecord } from "../../core/model/record.ts";
import type { ApprovalReason, PolicyReason } from "../../core/model/record-reasons.ts";
import { getEntry } from "../../reconciliation/catalog.ts";
import { describingRecordsOf, roleAt } from "../../reconciliation/logged-version.ts";
import { entriesAt, recordsOf } from "../../reconciliation/record-log.ts";
import { sparseMetadataAt } from "../../reconciliation/sparse-metadata.ts";
import { compareVersions, type VersionRank } from "../../reconciliation/version.ts";
import type { PolicyPeriod } from "../../storage/database/record-files.ts";
import type { NodeState } from "../state/node-state.ts";
import { logAt } from "../state/replication/records.ts";
import { judgeEnvironment, wasPermitted, approvalsOf, isValidAt } from "./permissions.ts";
import { type PolicyScope, policiesFor, isAuthorised } from "./policy-history.ts";

/** A deployment of `image`, or a deletion if that is undefined. `signers` has one key per signature. */
type Change = {
  readonly time: number;
  readonly image: ImageId | undefined;
  readonly signers: readonly string[];
};

/** Returns null if one of the policies permits a change, and otherwise the reason of the first. */
function judgeByAny<Reason>(
  policies: readonly PolicyPeriod[],
  judge: (policy: PolicyPeriod) => Reason | null,
): Reason | null {
  const reasons = policies.map(judge);
  return reasons.includes(null) ? null : (reasons[0] ?? null);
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
  const { path } = scope;
  const { image, timestamp: time } = version;
  const { committed, pending } = getEntry(node.catalog, path);
  const { published } = sparseMetadataAt(node.catalog.sparse, path);
  if ([committed, pending, published].some((each) => each !== null && compareVersions(each, version) === 0))
    return null;

  const log = logAt(node.records, path);
  const records = [...attached, ...describingRecordsOf(log, path, version)].filter(({ key }) =>
    signers.includes(key),
  );
  return judgeByAny(policiesFor(node, scope, time), (policy) => {
    const misdirected = judgeEnvironment(policy, records);
    if (misdirected !== null || image === committed?.image) return misdirected;
    const shortfall = judgeApprovals(node, scope, policy, { time, image, signers });
    const own = records.find(({ statement }) => statement.time === time);
    return shortfall === null || wasPermitted(node, scope, version, roleAt(log, path, version, own))
      ? null
      : shortfall;
  });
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
  const { directory } = scope;
  const { allowDelete } = settingsOf(node.config.settings, directory.key);
  if (!(allowDelete ?? !directory.appendOnly)) return "delete_not_allowed";
  const { kind, time = 0 } = records[0]?.statement ?? {};
  return judgeByAny(policiesFor(node, scope, time), (policy) => {
    const misdirected = judgeEnvironment(policy, records);
    if (misdirected !== null || allowDelete === true) return misdirected;
    const shortfall = judgeApprovals(node, scope, policy, {
      time,
      image: undefined,
      signers: records.map(({ key }) => key),
    });
    return shortfall !== null && kind === RECORD_KINDS.deploy ? "delete_not_allowed" : shortfall;
  });
}

function judgeApprovals(
  node: NodeState,
  scope: PolicyScope,
  policy: PolicyPeriod,
  change: Change,
): ApprovalReason | null {
  if (new Set(change.signers).size >= policy.requiredSignatures) return null;
  // A client could backdate its signature to a time at which the approval was valid.
  const at = scope.from === "client" ? Math.max(change.time, node.now.wall) : change.time;
  const approvals = approvalsOf(node, scope.path, change.image).filter(
    (each) => isAuthorised(node, scope, each) && judgeEnvironment(policy, [each]) === null,
  );
  const keys = [...change.signers, ...approvals.filter((each) => isValidAt(each, at)).map(({ key }) => key)];
  if (new Set(keys).size >= policy.requiredSignatures) return null;
  if (approvals.some(({ key }) => !keys.includes(key))) return "approval_expired";
  if (new Set(keys).size < keys.length) return "approval_same_key";
  return hasUnusedApprovalNear(node, scope.path, change.image, at)
    ? "approval_mismatch"
    : "approval_required";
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
