/**
 * Finds the evidence that an image was permitted earlier, with which a server returns to it without a new approval.
 *
 * The evidence is the server's own: a version that it has served and still keeps, or a log entry that satisfied the policy of its
 * time. The log also has the versions that only peers have admitted, so an entry alone proves nothing.
 */
import type { VPath, ImageId } from "../../core/model/ids.ts";
import type { PolicyReason } from "../../core/model/record-reasons.ts";
import { RECORD_KINDS, type SignedRecord } from "../../core/model/record.ts";
import { describingRecordsOf } from "../../reconciliation/logged-version.ts";
import {
  type LogEntry,
  entriesUntil,
  recordsOf,
  entryAt,
  entriesAt,
} from "../../reconciliation/record-log.ts";
import { type VersionRole, ROLES } from "../../reconciliation/version-role.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import type { PolicyPeriod } from "../../storage/database/record-files.ts";
import type { NodeState } from "../state/node-state.ts";
import { retainedAt } from "../state/releases/history.ts";
import { logAt } from "../state/replication/records.ts";
import { type PolicyScope, isAuthorised, wasRevokedAfter, policiesFor, policyOf } from "./policy-history.ts";

/** The keys that count: those that the server accepts now, or also those that it accepted when the version was signed. */
type KeyStanding = "accepted" | "recorded";

/** Returns true if an earlier deployment of the image permits a signature with this role. */
export function wasPermitted(
  node: NodeState,
  scope: PolicyScope,
  version: VersionRank,
  role: VersionRole,
): boolean {
  const { approval } = ROLES[role];
  // A peer's version may have lost the record that states its role.
  if (approval === "none")
    return scope.from === "peer" && findPermission(node, scope, version, "accepted").length > 0;
  const kept = retainedAt(node.history, scope.path).find((each) => each.version.image === version.image);
  if (kept?.isTakenBack === false) return true;
  // Whatever its role, a version that was rejected or cancelled is not one to return to, but a new deployment.
  return findPermission(node, scope, version, kept === undefined ? approval : "accepted").length > 0;
}

/** Returns the latest entry up to `version` that permitted its image, and the entries of its approvals. */
export function findPermission(
  node: NodeState,
  scope: PolicyScope,
  { image, timestamp }: VersionRank,
  standing: KeyStanding,
  policies?: readonly PolicyPeriod[],
): readonly LogEntry[] {
  const { path } = scope;
  const [log, past] = [logAt(node.records, path), { ...scope, from: "peer" } as const];
  const approvals = approvalsOf(node, path, image);
  for (const entry of entriesUntil(log, path, timestamp)) {
    const { time } = entry;
    const signatures = recordsOf(entry, RECORD_KINDS.version, image);
    if (!signatures.some((each) => isAuthorised(node, past, each))) continue;
    const counts = (record: SignedRecord): boolean =>
      isAuthorised(node, past, record) || (standing === "recorded" && wasRevokedAfter(node, record, time));
    for (const policy of policies ?? policiesFor(node, past, time)) {
      if (judgeEnvironment(policy, describingRecordsOf(log, path, { image, timestamp: time })) !== null)
        continue;
      const valid = approvals.filter(
        (each) => isValidAt(each, time) && judgeEnvironment(policy, [each]) === null,
      );
      const timeByKey = new Map(
        [...valid, ...signatures].filter(counts).map(({ key, statement }) => [key, statement.time]),
      );
      if (timeByKey.size >= policy.requiredSignatures)
        return [...timeByKey.values()].flatMap((each) => entryAt(log, path, each) ?? []);
    }
  }
  return [];
}

/** Returns the entries that permit a version. It prefers those that also convince a peer with another history of policies. */
export function findApprovedEntries(
  node: NodeState,
  scope: PolicyScope,
  version: VersionRank,
): readonly LogEntry[] {
  const policy = policyOf(node, scope.directory.key);
  if (policy === null || policy.requiredSignatures === 1) return [];
  const approved = findPermission(node, scope, version, "accepted", [policy]);
  return approved.length > 0 ? approved : findPermission(node, scope, version, "recorded");
}

/** Returns the logged approvals of an image, or of the path's deletion, including expired and revoked ones. */
export function approvalsOf(
  { records }: NodeState,
  path: VPath,
  image: ImageId | undefined,
): readonly SignedRecord[] {
  return entriesAt(logAt(records, path), path).flatMap((entry) =>
    recordsOf(entry, RECORD_KINDS.approve, image),
  );
}

export function isValidAt({ statement }: SignedRecord, time: number): boolean {
  return time <= (statement.expires ?? 0);
}

export function judgeEnvironment(
  { environment }: PolicyPeriod,
  records: readonly SignedRecord[],
): PolicyReason | null {
  const named = records.flatMap(({ statement }) => statement.environment ?? []);
  if (environment === null || named.includes(environment)) return null;
  return named.length === 0 ? "record_missing" : "wrong_environment";
}
