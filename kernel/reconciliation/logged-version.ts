/** Looks up one version in a log: its role, its annotations, its expiry, and whether its client has confirmed it. */
import type { ImageId, VPath } from "../core/model/ids.ts";
import {
  type SignedRecord,
  RECORD_KINDS,
  type Annotations,
  mergeAnnotations,
  annotationsOf,
} from "../core/model/record.ts";
import {
  type LogEntry,
  recordsOf,
  type RecordLog,
  entryAt,
  entriesAt,
  expiringVersionsOf,
  entriesUntil,
} from "./record-log.ts";
import { cancelledTimestampOf, type VersionRole, statedRoleOf, inferRole, ROLES } from "./version-role.ts";
import { type VersionRank, compareVersions } from "./version.ts";
import type { StepBuilds, Origin } from "../core/model/origin.ts";

/** Returns the record of a version's deployment. One by a key that did not sign the version does not count. */
export function deploymentRecordOf(entry: LogEntry | null, image: ImageId): SignedRecord | null {
  const signers = recordsOf(entry, RECORD_KINDS.version, image).map(({ key }) => key);
  return recordsOf(entry, RECORD_KINDS.deploy, image).find(({ key }) => signers.includes(key)) ?? null;
}

/** Returns the version's own records, followed by those of a rollout that has pre-signed it. Their keys are unchecked. */
export function describingRecordsOf(
  log: RecordLog,
  path: VPath,
  version: VersionRank,
): readonly SignedRecord[] {
  const rollouts = entryAt(log, path, cancelledTimestampOf(version))?.records ?? [];
  return [
    ...recordsOf(entryAt(log, path, version.timestamp), RECORD_KINDS.deploy, version.image),
    ...rollouts.filter(({ statement }) => statement.fallback === version.image),
  ];
}

/** @param record the version's record, if the log may not have it yet */
export function roleAt(
  log: RecordLog,
  path: VPath,
  version: VersionRank,
  record: SignedRecord | null = deploymentRecordOf(entryAt(log, path, version.timestamp), version.image),
): VersionRole {
  const imagesAt = (time: number): readonly ImageId[] =>
    (entryAt(log, path, time)?.records ?? []).flatMap(({ statement: { kind, image } }) =>
      kind === RECORD_KINDS.version ? (image ?? []) : [],
    );
  const stated = statedRoleOf(record?.statement.action);
  if (stated !== null) return stated;
  const role = inferRole(version, imagesAt);
  // A deployment of new files can follow a concurrent rollback by one millisecond.
  const isKnownBy = ({ time }: LogEntry): boolean =>
    time < version.timestamp && imagesAt(time).includes(version.image);
  return role !== "cancel" || entriesAt(log, path).some(isKnownBy) ? role : inferRole(version);
}

/** Returns when a version expires, in Unix milliseconds, or null if it is permanent. */
export function expiryAt(log: RecordLog, path: VPath, version: VersionRank): number | null {
  if (!log.removals.has(path)) return null;
  const times = describingRecordsOf(log, path, version)
    .flatMap(({ statement }) => expiringVersionsOf(statement))
    .flatMap((each) => (compareVersions(each, version) === 0 ? each.expires : []));
  return times.length === 0 ? null : Math.max(...times);
}

/** Returns true if a key that signed the version's record has also confirmed that the version went live. */
export function isConfirmed(log: RecordLog, path: VPath, { image, timestamp }: VersionRank): boolean {
  const entry = entryAt(log, path, timestamp);
  return recordsOf(entry, RECORD_KINDS.confirm, image).some(({ key }) =>
    recordsOf(entry, RECORD_KINDS.deploy, image).some((record) => record.key === key),
  );
}

/**
 * Follows a restored version back to the deployment of its files. Returns the records of that chain, newest first. The last
 * item belongs to that deployment, and is null if it has no record or has left the log.
 */
export function traceDeployment(
  log: RecordLog,
  path: VPath,
  version: VersionRank,
): readonly (SignedRecord | null)[] {
  const links: SignedRecord[] = [];
  let { image } = version;
  for (const entry of entriesUntil(log, path, version.timestamp)) {
    if (recordsOf(entry, RECORD_KINDS.version, image).length === 0) continue;
    const record = deploymentRecordOf(entry, image);
    if (!ROLES[roleAt(log, path, { image, timestamp: entry.time }, record)].message)
      return [...links, record];
    if (record?.statement.base === undefined) continue;
    links.push(record);
    image = record.statement.base;
  }
  return [...links, null];
}

/** Returns the last signature of an image up to a time. */
export function findLoggedVersion(
  log: RecordLog,
  path: VPath,
  image: ImageId,
  until: number,
): VersionRank | null {
  for (const entry of entriesUntil(log, path, until))
    if (recordsOf(entry, RECORD_KINDS.version, image).length > 0) return { image, timestamp: entry.time };
  return null;
}

/** Returns a version's annotations, including those that its role inherits. */
export function annotationsAt(log: RecordLog, path: VPath, version: VersionRank): Annotations {
  if (log.statements === 0) return {};
  const own = deploymentRecordOf(entryAt(log, path, version.timestamp), version.image);
  const origin = ROLES[roleAt(log, path, version, own)].message
    ? traceDeployment(log, path, version).at(-1)
    : null;
  const { message, meta } = origin?.statement ?? {};
  const expires = expiryAt(log, path, version) ?? undefined;
  return mergeAnnotations(annotationsOf({ message, meta }), annotationsOf({ ...own?.statement, expires }));
}

/** Returns the origin that was stated when a version's files were deployed. */
export function originAt(log: RecordLog, path: VPath, version: VersionRank): Origin | undefined {
  return log.statements === 0 ? undefined : traceDeployment(log, path, version).at(-1)?.statement.origin;
}

/** Returns the builds that a version names, if it is a step of `retain`. */
export function stepAt(
  log: RecordLog,
  path: VPath,
  { image, timestamp }: VersionRank,
): StepBuilds | undefined {
  return deploymentRecordOf(entryAt(log, path, timestamp), image)?.statement.step;
}
