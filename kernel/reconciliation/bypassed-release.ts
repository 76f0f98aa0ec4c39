/**
 * Reads from a log whether changes to files have bypassed a release. Without voters, a server that has missed a release accepts
 * a change to the previous one, which then wins everywhere by its timestamp.
 *
 *   old build -------------------> change -> change (live)
 *              release -> change
 *
 * Only the live version's ancestors count, because the log also has versions that were aborted. Bypassing only other changes
 * loses no release, and their clients may have redone them.
 */
import type { ImageId, VPath } from "../core/model/ids.ts";
import { RECORD_KINDS } from "../core/model/record.ts";
import { releaseIdOf } from "../core/model/release.ts";
import { deploymentRecordOf, originAt, roleAt } from "./logged-version.ts";
import { entriesUntil, entryAt, type ParentLink, type RecordLog, recordsOf } from "./record-log.ts";
import { compareVersions, rankOf, type Version, type VersionRank } from "./version.ts";

export type Bypass =
  | { readonly kind: "none" }
  /** The log is missing some ancestors, which may still arrive. */
  | { readonly kind: "unknown" }
  /** `change` was the first to outrank the version. `evidence` has the times of the entries that the result needs. */
  | { readonly kind: "bypassed"; readonly change: ImageId; readonly evidence: readonly number[] };

const NONE: Bypass = { kind: "none" };

/** Decides whether `live` has replaced the build of `served` without a deployment or a rollback. */
export function findBypass(log: RecordLog, path: VPath, served: Version, live: VersionRank): Bypass {
  if (served.timestamp >= live.timestamp || linkOf(log, path, live) === null) return NONE;
  const root = originAt(log, path, live)?.root?.id;
  if (root === (originAt(log, path, served)?.root?.id ?? releaseIdOf(served))) return NONE;
  const fork = findOldestLink(log, path, live, served.timestamp);
  const oldest = fork?.parent ?? live;
  if (oldest.timestamp > served.timestamp) return isLogged(log, path, oldest) ? NONE : { kind: "unknown" };
  if (fork?.isChange !== true || oldest.image === served.image) return NONE;
  const own = [...ancestryOf(log, path, served, 0)];
  const release = own.at(-1)?.parent ?? served;
  const rivals = [...ancestryOf(log, path, fork.version, release.timestamp)];
  const base = rivals.at(-1)?.parent ?? release;
  if (base.timestamp >= release.timestamp || !isLogged(log, path, release)) return NONE;
  const evidence = [release.timestamp, ...[...own, ...rivals].map(({ version }) => version.timestamp)];
  return { kind: "bypassed", change: fork.version.image, evidence };
}

/**
 * Returns the last link of `ancestryOf`. A server needs it for each kept build after every change, so the walk skips what the
 * previous one has covered. Otherwise a change would cost as much as all changes since the last deployment.
 */
function findOldestLink(log: RecordLog, path: VPath, from: VersionRank, after: number): ParentLink | null {
  const shortcut = log.shortcuts.get(path);
  let oldest: ParentLink | null = null;
  for (let link = linkOf(log, path, from); link !== null; link = nextLinkOf(log, path, oldest, after)) {
    const maySkip =
      shortcut !== undefined &&
      compareVersions(link.version, shortcut.from) === 0 &&
      shortcut.to.version.timestamp > after;
    oldest = maySkip ? shortcut.to : link;
  }
  if (oldest !== null) log.shortcuts.set(path, { from: rankOf(from), to: oldest });
  return oldest;
}

/** Follows the parents of the versions that are later than `after`. */
function* ancestryOf(log: RecordLog, path: VPath, from: VersionRank, after: number): Generator<ParentLink> {
  for (let link = linkOf(log, path, from); link !== null; link = nextLinkOf(log, path, link, after))
    yield link;
}

/** Where the log was trimmed, this follows the root of the change. */
function nextLinkOf(log: RecordLog, path: VPath, link: ParentLink, after: number): ParentLink | null {
  const { parent } = link;
  if (parent.timestamp <= after) return null;
  return isLogged(log, path, parent) ? linkOf(log, path, parent) : findEarlierChange(log, path, link, after);
}

function findEarlierChange(
  log: RecordLog,
  path: VPath,
  { version, parent }: ParentLink,
  after: number,
): ParentLink | null {
  const root = originAt(log, path, version)?.root?.id;
  for (const { time: timestamp, records } of entriesUntil(log, path, parent.timestamp)) {
    if (timestamp <= after) break;
    for (const { image, origin } of records.map(({ statement }) => statement))
      if (image !== undefined && origin?.parent !== undefined && origin.root?.id === root)
        return linkOf(log, path, { image, timestamp });
  }
  return null;
}

/** Returns null for a version whose signer chose its build. The parent is always older, whatever the record claims. */
function linkOf(log: RecordLog, path: VPath, version: VersionRank): ParentLink | null {
  const record = deploymentRecordOf(entryAt(log, path, version.timestamp), version.image);
  const role = roleAt(log, path, version, record);
  if (role === "restore" || role === "retry") return null;
  const isChange = role === "deploy";
  const stated = isChange
    ? record?.statement.origin?.parent
    : { image: record?.statement.base ?? version.image, timestamp: 0 };
  if (stated === undefined || stated.timestamp >= version.timestamp) return null;
  // The client may have missed a later signature of the same image.
  for (const { time: timestamp } of entriesUntil(log, path, version.timestamp)) {
    if (timestamp <= stated.timestamp) break;
    const parent = { image: stated.image, timestamp };
    if (timestamp < version.timestamp && isLogged(log, path, parent)) return { version, parent, isChange };
  }
  return stated.timestamp === 0 ? null : { version, parent: stated, isChange };
}

function isLogged(log: RecordLog, path: VPath, { image, timestamp }: VersionRank): boolean {
  return recordsOf(entryAt(log, path, timestamp), RECORD_KINDS.version, image).length > 0;
}
