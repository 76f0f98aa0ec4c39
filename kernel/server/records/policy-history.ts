/**
 * The durable history of a directory's policy: when each one applied, what it rejected, and when keys were revoked.
 *
 * Together with the log, it records which versions were permitted. A later change of the settings or of the keys therefore
 * neither withdraws a permission nor grants one that was refused.
 */
import { settingsOf, type DirectoryConfig } from "../../boundary/config.ts";
import { type VPath, keyOf } from "../../core/model/ids.ts";
import type { SignedRecord } from "../../core/model/record.ts";
import type { RecordLog } from "../../reconciliation/record-log.ts";
import type { PolicyPeriod, EnforcedPolicy } from "../../storage/database/record-files.ts";
import { authorisedKeysFor } from "../cluster/auth/authorised-keys.ts";
import type { NodeState } from "../state/node-state.ts";
import { invalidateReconciledDirectory } from "../state/replication/anti-entropy.ts";
import { type DirectoryLog, forgetReconciledLogs } from "../state/replication/records.ts";

const NO_POLICY: PolicyPeriod = { requiredSignatures: 1, environment: null, since: 0 };
const PERIODS_MAX = 256;

function periodsOf(policy: EnforcedPolicy | null): readonly PolicyPeriod[] {
  if (policy === null) return [];
  const { earlier = [], revoked: _, ...current } = policy;
  return [...earlier, current];
}

function savePolicy(
  directory: DirectoryLog,
  periods: readonly PolicyPeriod[],
  revoked = directory.policy?.revoked ?? [],
): void {
  const current = periods.at(-1);
  const before = [periodsOf(directory.policy), directory.policy?.revoked ?? []];
  if (current === undefined || JSON.stringify([periods, revoked]) === JSON.stringify(before)) return;
  directory.policy = { ...current, earlier: periods.slice(0, -1), revoked };
  directory.isPolicyUnsaved = true;
}

/** Records a change of the directory's policy or of its keys. */
export function updatePolicy(node: NodeState, key: string): void {
  const directory = node.records.directories.get(key);
  if (directory === undefined) return;
  const now = Math.max(0, Math.floor(node.now.wall));
  const { requiredSignatures = 1, environment = null } = settingsOf(node.config.settings, key);
  // A time in the future comes from a clock that has been corrected since.
  const periods = periodsOf(directory.policy).map((each) =>
    each.since > now + node.config.limits.futureSkewMs ? { ...each, since: now } : each,
  );
  const before = periods.at(-1) ?? NO_POLICY;
  if (before.requiredSignatures !== requiredSignatures || before.environment !== environment) {
    periods.push({ requiredSignatures, environment, since: now });
    invalidateReconciledDirectory(node.antiEntropy, key);
    forgetReconciledLogs(node.records, node.now);
  }
  if (periods.length === 0) return;
  if (periods.length > PERIODS_MAX) periods.splice(1, 1); // The first one stays, because everything before it is exempt.
  const revoked = findRevokedKeys(node, key, directory.log).map(
    (each) => directory.policy?.revoked?.find((known) => known.key === each) ?? { key: each, at: now },
  );
  savePolicy(directory, periods, revoked);
  node.records.approvalsCheckedFor = null;
}

function findRevokedKeys(node: NodeState, key: string, log: RecordLog): readonly string[] {
  const directory = node.config.directories.find((each) => each.key === key);
  const latest = new Map(
    log.entries.flatMap(({ records }) => records.map((each) => [each.key, each] as const)),
  );
  return [...latest.values()].flatMap((record) =>
    directory === undefined || isAuthorised(node, { directory, from: "peer" }, record) ? [] : record.key,
  );
}

/** Records that the policy has rejected a peer's version or deletion with this timestamp. */
export function recordRejection({ records }: NodeState, path: VPath, time: number): void {
  const directory = records.directories.get(keyOf(path));
  const periods = periodsOf(directory?.policy ?? null);
  const period = periods.findLast(({ since }) => since <= time);
  if (directory === undefined || time <= (period?.rejectedUntil ?? 0)) return;
  savePolicy(
    directory,
    periods.map((each) => (each === period ? { ...each, rejectedUntil: time } : each)),
  );
}

/** Returns the directory's policy, or null if one key may do anything. */
export function policyOf({ records }: NodeState, key: string): EnforcedPolicy | null {
  const policy = records.directories.get(key)?.policy ?? null;
  return policy !== null && (policy.requiredSignatures > 1 || policy.environment !== null) ? policy : null;
}

export function hasHadPolicy({ records }: NodeState, key: string): boolean {
  return (records.directories.get(key)?.policy ?? null) !== null;
}

/** The path to which a policy is applied, and the sender of the version or the deletion. */
export type PolicyScope = {
  readonly directory: DirectoryConfig;
  readonly path: VPath;
  readonly from: "client" | "peer";
};

/**
 * Returns the policies of which a change must satisfy one. A client could backdate its signature, so it gets the current one.
 *
 * A peer's change gets the policy of its time. A later one also suffices, because peers may have adopted it while this server
 * was down, but not if the earlier one was still rejecting changes at that time.
 */
export function policiesFor(
  { records }: NodeState,
  { directory, from }: PolicyScope,
  time: number,
): readonly PolicyPeriod[] {
  const periods = [NO_POLICY, ...periodsOf(records.directories.get(directory.key)?.policy ?? null)];
  if (from === "client") return periods.slice(-1);
  const rejecting = periods.findLast(
    ({ since, rejectedUntil = -1 }) => since <= time && time <= rejectedUntil,
  );
  return rejecting === undefined
    ? periods.slice(periods.findLastIndex(({ since }) => since <= time))
    : [rejecting];
}

/** Returns true if the key of a logged record was revoked only after `time`. */
export function wasRevokedAfter(
  { records }: NodeState,
  { key, statement }: SignedRecord,
  time: number,
): boolean {
  const { revoked = [] } = records.directories.get(keyOf(statement.path))?.policy ?? {};
  return revoked.some((each) => each.key === key && time < each.at);
}

export function isAuthorised(
  { auth, now }: NodeState,
  { directory, from }: Omit<PolicyScope, "path">,
  { key, statement }: SignedRecord,
): boolean {
  const keys: readonly string[] = authorisedKeysFor(
    auth.keys,
    directory,
    { sender: { kind: from }, version: { timestamp: statement.time } },
    now,
  );
  return keys.includes(key);
}
