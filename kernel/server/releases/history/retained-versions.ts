/**
 * Decides which replaced versions are retained on the disk for rollbacks (`keep-versions`).
 *
 *   committed -> replaced, and retained with a record on the disk -> dropped, and deleted (`gc/deferred-deletion.ts`)
 *   held for a canary release -> rolled back, and retained so that it can be released again
 *
 * A path retains the configured number of newest versions, and each image at most once. Rolled-back versions are
 * dropped first and never displace others; the latest one is retained in addition until a newer upload arrives. With
 * `auto-clean`, retained versions count towards their base directory's limit and are dropped before any live image.
 * They are also evicted when disk space runs low.
 *
 * The images of one release (`core/model/release.ts`) count as one version. So that changes to files never push out a
 * build, a path also retains the last version of as many earlier builds (`kept-builds.ts`), and evicts those last.
 *
 * The version that an unfinished canary release would roll back to is exempt from all of these limits, even with
 * `keep-versions: 0`, because no other server may have it or be reachable. So is a lost release (`records/lost-releases.ts`).
 */
import { getEntry, headOf } from "../../../reconciliation/catalog.ts";
import { roleAt, originAt } from "../../../reconciliation/logged-version.ts";
import { isRollbackOf, type VersionRole } from "../../../reconciliation/version-role.ts";
import { wasPermanent } from "../../records/removal-rules.ts";
import { hasAfterHookFailed, type HookJob } from "../../state/releases/hooks.ts";
import { logAt } from "../../state/replication/records.ts";
import { canaryOf, isRollbackTarget, isUnverified } from "../canary/commit-gate.ts";
import {
  compareVersions,
  type VersionRank,
  stateOf,
  type Version,
  versionOf,
} from "../../../reconciliation/version.ts";
import { endGracePeriod, deferTreeDeletion } from "../../maintenance/gc/deferred-deletion.ts";
import { discardRecyclingRecords } from "../../maintenance/gc/tree-recycling.ts";
import { directoryAt, type DirectoryConfig, settingsOf } from "../../../boundary/config.ts";
import { type Download, incomingVersionOf } from "../../../block-scheduling/download-state.ts";
import { compareVPath, keyOf, levelOf, parentOf, type VPath } from "../../../core/model/ids.ts";
import { type NodeState, requestDisk, logEvent, logDiskFailure } from "../../state/node-state.ts";
import type { ImageRemoval } from "../../state/maintenance/retention.ts";
import { scrubFirst } from "../../state/maintenance/scrub.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import type { RetainedTree } from "../../../storage/disk-requests.ts";
import {
  type HistoryOperation,
  isRetainedStage,
  type RetainedVersion,
  retainedAt,
  setRetainedVersions,
} from "../../state/releases/history.ts";
import type { DiskResult, OldTreeFate } from "../../../storage/disk-results.ts";
import type { HookOutcome } from "../../../core/model/hook-report.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { findLostRelease } from "../../records/lost-releases.ts";
import { servedVersionAt, versionFor } from "../../state/path-state.ts";
import { hookRecordOf, liveHookRecordOf, runningHookRecordOf } from "../../state/releases/hook-record.ts";
import { derivedRootOf, selectLastOfBuilds } from "./kept-builds.ts";
import { evictLockedTrees } from "../../maintenance/gc/locked-trees.ts";

/** Retains the version that a commit has just replaced. Must be called while the catalog still holds that version. */
export function retainReplaced(node: NodeState, download: Download, oldTree: OldTreeFate): void {
  const { path, directory } = download;
  const pending = incomingVersionOf(download);
  const isSameImage = ({ version }: RetainedVersion): boolean => version.image === pending.image;
  const isRestore = retainedAt(node.history, path).some(isSameImage);
  if (isRestore) {
    scrubFirst(node.scrub, [path]); // its files may have been linked without being read
    dropRetainedVersions(node, path, isSameImage);
  }
  const committed = versionFor(node, path, "hold");
  if (pending.release === undefined) node.history.switchedAt.delete(path);
  else if (committed?.image !== pending.image) node.history.switchedAt.set(path, node.now.mono);
  // The replaced tree may not hold the image that the catalog names, if it was restored from a backup.
  const isTreeKnown = oldTree === "hidden" && servedVersionAt(node, path) !== null;
  if (committed !== null && isTreeKnown && committed.image !== pending.image) {
    // A failed canary version counts as rolled back even if a newer upload, and not the pre-signed rollback, replaces
    // it.
    const hasCanaryFailed = (canaryOf(node, path, committed)?.failed ?? null) !== null;
    const isTakenBack = hasCanaryFailed || (isRestore && isRollbackOf(pending, committed));
    const failure = hasAfterHookFailed(node, path, committed) ? ({ hasFailed: true } as const) : {};
    // A running hook counts as pending until it reports to `recordLateResult`, because a restart would lose its result.
    const record =
      runningHookRecordOf(node, path, committed.image) ?? liveHookRecordOf(node, path, committed.image);
    const { stage } = pending;
    retain(node, path, { version: committed, directory, stage, isTakenBack, ...failure, ...record }, pending);
  }
  enforcePathLimit(node, path, pending);
}

/**
 * Retains a version that was rolled back while held for a canary release, or rejected by the `check` hook. Its tree is
 * complete and unmodified, so it can be released again without its uploader.
 */
export function retainUnreleased(
  node: NodeState,
  download: Download,
  cause: Pick<RetainedVersion, "isRejected"> = {},
): void {
  const { path, directory, phase } = download;
  const pending = incomingVersionOf(download);
  if (pending.release?.isDerived === true) return; // Its build has not failed, and only a client can complete its deployment.
  const { committed } = getEntry(node.catalog, path);
  if (phase.kind !== "held" || phase.isTouched || committed?.image === pending.image) return;
  const { stage, mode: _, ...version } = pending;
  dropRetainedVersions(node, path, (each) => each.version.image === version.image);
  retain(node, path, { version, directory, stage, isTakenBack: true, ...cause });
  enforcePathLimit(node, path, committed);
}

/**
 * Retains a version after the `check` hook rejected it or failed. If the upload was a rollback, the existing retained
 * version is left unchanged. Flagging it as rolled back would make it the first to be deleted, and hide it from the
 * next rollback.
 */
export function retainAfterFailedCheck(node: NodeState, download: Download): void {
  const isRollback = retainedAt(node.history, download.path).some(
    ({ version, isTakenBack }) =>
      releaseIdOf(version) === releaseIdOf(incomingVersionOf(download)) && !isTakenBack,
  );
  if (!isRollback) retainUnreleased(node, download, { isRejected: true });
}

/** Returns true if a version stays restorable after its path is removed. `auto-clean` leaves none. */
export function outlivesRemoval(
  node: NodeState,
  { path, cause }: Pick<ImageRemoval, "path" | "cause">,
  { version, isTakenBack }: Pick<RetainedVersion, "version" | "isTakenBack">,
): boolean {
  return cause === "path_expired"
    ? !isTakenBack && wasPermanent(node, path, version)
    : cause === "path_deleted";
}

/** Retains the tree that a removal has hidden under the name of `stage`. Returns false if it is not wanted. */
export function retainDeleted(
  node: NodeState,
  removal: ImageRemoval,
  stage: string,
  oldTree: OldTreeFate,
): boolean {
  const { path, directory, version } = removal;
  if (!outlivesRemoval(node, removal, { version, isTakenBack: false })) return false;
  if (oldTree !== "hidden" || servedVersionAt(node, path) === null) return false;
  retain(node, path, { version, directory, stage, isTakenBack: false });
  return isRetainedStage(node.history, path, stage);
}

function retain(
  node: NodeState,
  path: VPath,
  replaced: RetainedVersion,
  successor: VersionRank | null = null,
): void {
  const canary = isUnverified(node, path, replaced.version) ? canaryOf(node, path, replaced.version) : null;
  // A server outside the plan serves a version only after every canary has passed, but keeps the plan during its own hook.
  const hasPassed =
    !replaced.isTakenBack && canary?.plan.steps.flat().includes(node.config.machine) === false;
  const retained = canary === null || hasPassed ? replaced : { ...replaced, canarySteps: canary.plan.steps };
  const isKnown = retainedAt(node.history, path).some(
    ({ version }) => version.image === retained.version.image,
  );
  const isWanted =
    versionsMax(node, path, null) > 0 ||
    isRollbackTarget(node, path, retained.version.image) ||
    findLostRelease(node, path, successor, [retained]) !== null;
  if (isKnown || !isWanted) return;
  const root = derivedRootOf(node, path, retained.version);
  storeRetained(node, path, { ...retained, ...(root && { root }) });
}

/**
 * Records the result of an `after` hook that has ended after its version was replaced. If another build is live, the hook may have
 * tested that one, so its success proves nothing.
 *
 * @param outcome null if the hook was skipped
 */
export function recordLateResult(node: NodeState, job: HookJob<"after">, outcome: HookOutcome | null): void {
  const { path, image } = job;
  const succeeded = outcome === null || outcome.kind === "ok";
  const retained = retainedAt(node.history, path).find(({ version }) => version.image === image);
  if (retained?.isTakenBack !== false) return;
  const { passed, ...withoutRecord } = retained;
  if (!succeeded || !isBuildLive(node, path, retained.version))
    storeRetained(node, path, { ...retained, ...(!succeeded && { hasFailed: true }), ...hookRecordOf(job) });
  else if (outcome !== null && passed !== undefined && retained.hasFailed !== true)
    storeRetained(node, path, withoutRecord);
}

/** Returns true if the live version has the build of `version`, perhaps with added assets or changes to files. */
function isBuildLive({ catalog, records }: NodeState, path: VPath, version: Version): boolean {
  const { committed } = getEntry(catalog, path);
  if (committed === null) return false;
  const [live, own] = [committed, version].map((each) => originAt(logAt(records, path), path, each));
  return (
    releaseIdOf(committed) === releaseIdOf(version) ||
    live?.parent?.image === version.image ||
    live?.root?.id === (own?.root?.id ?? releaseIdOf(version))
  );
}

function storeRetained(node: NodeState, path: VPath, retained: RetainedVersion): void {
  const { version, directory, ...record } = retained;
  const others = retainedAt(node.history, path).filter((each) => each.version.image !== version.image);
  setSorted(node, path, [...others, retained]);
  const place = { path, root: directory.root };
  const request = { kind: "keep_version", place, state: stateOf(version), ...record } as const;
  requestDisk(node, { kind: "keep_version", path, stage: record.stage }, request);
}

/**
 * Drops a retained version if its record could not be written, because the next startup would not recognise its tree.
 */
export function handleRetainResult(
  node: NodeState,
  { path, stage }: Extract<HistoryOperation, { kind: "keep_version" }>,
  result: DiskResult,
): void {
  if (result.ok) return;
  logDiskFailure(node, "keep_version", result, path);
  dropRetainedVersions(node, path, (each) => each.stage === stage);
}

/**
 * Loads the retained versions found at startup. Trees from a configuration with a different depth are left untouched,
 * like its images.
 */
export function loadRetainedVersions(node: NodeState, trees: readonly RetainedTree[]): void {
  for (const { path, state, ...record } of trees) {
    const directory = directoryAt(node.config, path);
    const version = versionOf(state);
    if (directory === undefined || directory.numLevels !== levelOf(path) || version === null) continue;
    setSorted(node, path, [...retainedAt(node.history, path), { version, directory, ...record }]);
  }
  for (const path of new Set(trees.map((each) => each.path))) {
    const { committed } = getEntry(node.catalog, path);
    const images = retainedAt(node.history, path).map(({ version }) => version.image);
    // A power failure can bring back the deleted record of a retained version, which then duplicates the live version
    // or another retained one.
    const isDuplicate = (each: RetainedVersion, at: number): boolean =>
      each.version.image === committed?.image || images.indexOf(each.version.image) < at;
    dropRetainedVersions(node, path, isDuplicate);
  }
}

/**
 * Enforces the limits on retained versions once per gossip round, since the settings or the number of images may have
 * changed.
 */
export function enforceVersionLimits(node: NodeState): void {
  const paths = [...node.history.retained.keys()].toSorted(compareVPath);
  const mayLower = node.now.mono >= node.history.enforceLimitsFrom;
  for (const path of mayLower ? paths : [])
    enforcePathLimit(node, path, getEntry(node.catalog, path).committed);
  for (const directory of node.config.directories)
    if (directory.autoClean) enforceBaseLimits(node, directory);
}

/**
 * With `auto-clean`, drops retained versions until they and the live images of each base directory fit within
 * `keepMax`.
 */
function enforceBaseLimits(node: NodeState, { key, keepMax }: DirectoryConfig): void {
  const bases = new Map<VPath, RetainedVersionAtPath[]>();
  const counts = new Map<VPath, number>();
  const baseOf = (path: VPath): VPath => parentOf(path) ?? path;
  const imagesIn = (base: VPath): number => node.catalog.bases.get(base)?.entries.size ?? 0;
  for (const [path, { length }] of node.history.retained)
    counts.set(baseOf(path), (counts.get(baseOf(path)) ?? imagesIn(baseOf(path))) + length);
  // This runs in every gossip round, and the order is costly.
  const mayExceed = ({ path }: RetainedVersionAtPath): boolean =>
    keyOf(path) === key && (counts.get(baseOf(path)) ?? 0) > keepMax;
  for (const each of listRetained(node, mayExceed)) {
    const base = baseOf(each.path);
    bases.set(base, [...(bases.get(base) ?? []), each]);
  }
  for (const [base, retained] of bases) {
    const releaseOf = ({ path, version }: RetainedVersionAtPath): string => `${path} ${releaseIdOf(version)}`;
    const isLive = ({ path, version }: RetainedVersionAtPath): boolean =>
      getEntry(node.catalog, path).committed?.release?.id === releaseIdOf(version);
    const releases = [...new Set(retained.filter((each) => !isLive(each)).map(releaseOf))];
    const excess = releases.slice(0, Math.max(0, imagesIn(base) + releases.length - keepMax));
    dropFirst(
      node,
      retained.filter((each) => excess.includes(releaseOf(each))),
      Infinity,
    );
  }
}

export function dropRetainedVersions(
  node: NodeState,
  path: VPath,
  matches: (retained: RetainedVersion, at: number) => boolean,
): void {
  const before = retainedAt(node.history, path);
  const dropped = before.filter(matches);
  if (dropped.length === 0) return;
  setRetainedVersions(
    node.history,
    path,
    before.filter((each) => !dropped.includes(each)),
  );
  for (const { directory, stage } of dropped) {
    const place = { path, root: directory.root };
    requestDisk(node, { kind: "forget_version" }, { kind: "forget_version", place, stage });
    deferTreeDeletion(node, { path, directory, stage });
  }
}

/** Forgets the retained versions of a directory that is no longer served. They stay on the disk, like its images. */
export function forgetRetainedVersions(node: NodeState, key: string): void {
  for (const path of node.history.retained.keys())
    if (keyOf(path) === key) setRetainedVersions(node.history, path, []);
}

/**
 * Frees disk space by deleting spare trees, or else trees in their grace period, or else the older half of the retained
 * versions, or else trees that programs have locked. Returns false if there is nothing to delete.
 *
 * @param root Null for the database, which may share a disk with any directory.
 */
export function freeDiskSpace(node: NodeState, root: RootName | null): boolean {
  return freeUnretained(node, root) || evictOlderHalf(node, root) || evictLockedTrees(node, root);
}

/**
 * Frees disk space by deleting spare trees or, if there are none, replaced trees still in their grace period. Returns
 * false if there is neither.
 */
export function freeUnretained(node: NodeState, root: RootName | null): boolean {
  return (
    discardRecyclingRecords(node, (directory) => isInRoot(directory, root)) ||
    endGracePeriod(node, ({ directory }) => isInRoot(directory, root))
  );
}

/** Returns the retained versions under `root` that may be evicted, in eviction order. */
export function evictableVersions(node: NodeState, root: RootName | null): readonly RetainedVersionAtPath[] {
  // A rollback that needs space for copies must not evict the version that it is restoring.
  const isRestored = ({ path, version }: RetainedVersionAtPath): boolean =>
    node.downloads.running.get(path)?.pending.image === version.image;
  return listRetained(node, (each) => isInRoot(each.directory, root) && !isRestored(each));
}

/** Evicts the older half of the retained versions under `root`. Returns false if there is nothing to delete. */
export function evictOlderHalf(node: NodeState, root: RootName | null): boolean {
  const retained = evictableVersions(node, root);
  const count = Math.ceil(retained.length / 2);
  for (const { path, version } of retained.slice(0, count))
    logEvent(node, "version_evicted", { path, image: version.image, timestamp: version.timestamp });
  dropFirst(node, retained, count);
  return endGracePeriod(node, ({ directory }) => isInRoot(directory, root));
}

function isInRoot(directory: DirectoryConfig, root: RootName | null): boolean {
  return root === null || directory.root === root;
}

type RetainedVersionAtPath = RetainedVersion & { readonly path: VPath };

/**
 * Returns the matching versions that may be dropped, in eviction order: those of removed paths, rolled-back ones, then the oldest.
 * That order decides whose turn it is, but a path gives up the last versions of its builds only after all others.
 */
function listRetained(
  node: NodeState,
  matches: (retained: RetainedVersionAtPath) => boolean,
): readonly RetainedVersionAtPath[] {
  const isServed = ({ path }: RetainedVersionAtPath): number =>
    Number(headOf(getEntry(node.catalog, path)) !== null);
  const sorted = [...node.history.retained]
    .flatMap(([path, versions]) => {
      const lost = findLostRelease(node, path)?.retained;
      return versions
        .filter((each) => each !== lost)
        .map((each): RetainedVersionAtPath => ({ path, ...each }));
    })
    .filter((each) => matches(each) && !isRollbackTarget(node, each.path, each.version.image))
    .toSorted((a, b) => isServed(a) - isServed(b) || compareRetained(b, a) || compareVPath(a.path, b.path));
  const queues = new Map<VPath, RetainedVersionAtPath[]>();
  for (const each of sorted) queues.set(each.path, [...(queues.get(each.path) ?? []), each]);
  for (const [path, queue] of queues) {
    if (queue.length === 1) continue;
    const { committed: live } = getEntry(node.catalog, path);
    const retained = retainedAt(node.history, path);
    const builds = selectLastOfBuilds(node, path, { live, retained }, versionsMax(node, path, live));
    const rankOf = ({ stage }: RetainedVersion): number =>
      Number(builds.some((each) => each.stage === stage));
    queue.sort((a, b) => rankOf(a) - rankOf(b));
  }
  return sorted.flatMap(({ path }) => queues.get(path)?.shift() ?? []);
}

/** Orders retained versions by priority. The result is negative if `a` should be retained longer than `b`. */
function compareRetained(a: RetainedVersion, b: RetainedVersion): number {
  return Number(a.isTakenBack) - Number(b.isTakenBack) || compareVersions(b.version, a.version);
}

function dropFirst(node: NodeState, retained: readonly RetainedVersionAtPath[], count: number): void {
  for (const { path, stage } of retained.slice(0, Math.max(0, count)))
    dropRetainedVersions(node, path, (each) => each.stage === stage);
}

function setSorted(node: NodeState, path: VPath, versions: readonly RetainedVersion[]): void {
  setRetainedVersions(
    node.history,
    path,
    versions.toSorted((a, b) => compareVersions(b.version, a.version)),
  );
}

/** Drops a path's retained versions beyond its limit. `live` is the version that is live or about to become live. */
function enforcePathLimit(node: NodeState, path: VPath, live: Version | null): void {
  const max = versionsMax(node, path, live);
  if (max === 0 && node.now.mono < node.history.enforceLimitsFrom) return;
  const known = [
    ...(live === null ? [] : [live]),
    ...retainedAt(node.history, path).map(({ version }) => version),
  ];
  const roleOf = (version: Version): VersionRole => roleAt(logAt(node.records, path), path, version);
  // An expiring image cannot stand in for a permanent one, which must be restorable after the expiry. Nor can an interim
  // image stand in for a rollback: if its key is revoked, the release must keep its place in the history.
  const supersedes = (other: Version, version: Version): boolean =>
    supersedesInRelease(other, version) &&
    !(roleOf(other) === "assets" && roleOf(version) === "restore") &&
    (wasPermanent(node, path, other) || !wasPermanent(node, path, version));
  const all = retainedAt(node.history, path)
    .filter(({ version }) => !known.some((other) => supersedes(other, version)))
    .toSorted(compareRetained);
  const liveRelease = live?.release === undefined ? null : live.release.id;
  const others = new Set(all.map(({ version }) => releaseIdOf(version)).filter((id) => id !== liveRelease));
  const releases = max === 0 ? [] : [liveRelease, ...[...others].slice(0, max)];
  const withinLimit = all.filter(({ version }) => releases.includes(releaseIdOf(version)));
  const lastRolledBack = all.find(({ isTakenBack }) => isTakenBack);
  const deployedAt = (live?.first ?? live)?.timestamp ?? 0;
  // However many expiring versions follow a permanent one, it must still be there when the last of them expires.
  const lastPermanent =
    max > 0 && live !== null && !wasPermanent(node, path, live)
      ? all.find((each) => outlivesRemoval(node, { path, cause: "path_expired" }, each))
      : undefined;
  const lost = findLostRelease(node, path, live)?.retained;
  // Keep the latest rolled-back version until a newer upload arrives, so that it can be released again.
  const shouldRetain = (each: RetainedVersion): boolean =>
    withinLimit.includes(each) ||
    each === lastPermanent ||
    each === lost ||
    isRollbackTarget(node, path, each.version.image) ||
    (each === lastRolledBack && each.version.timestamp > deployedAt);
  if (retainedAt(node.history, path).every(shouldRetain)) return;
  const builds = selectLastOfBuilds(node, path, { live, retained: all }, max);
  // The records that show a root may have arrived after its version was retained.
  const learnt = builds.flatMap((each) => {
    const root = each.root === undefined ? derivedRootOf(node, path, each.version) : undefined;
    return root === undefined ? [] : { ...each, root };
  });
  dropRetainedVersions(node, path, (each) => !shouldRetain(each) && !builds.includes(each));
  for (const each of learnt) storeRetained(node, path, each);
}

/**
 * Returns true if `version` need not be kept beside `other`. A release keeps the newest image from its author, for that
 * signature, and the newest derived image after it, which a rollback can restore without breaking open pages.
 */
function supersedesInRelease(other: Version, version: Version): boolean {
  if (other.image === version.image || releaseIdOf(other) !== releaseIdOf(version)) return false;
  const isDerived = ({ release }: Version): boolean => release?.isDerived === true;
  return compareVersions(other, version) > 0 && (isDerived(version) || !isDerived(other));
}

/**
 * Returns how many versions to retain. A canary release allows one extra, so that rolling it back loses no older
 * version.
 */
function versionsMax(node: NodeState, path: VPath, live: VersionRank | null): number {
  const { keepVersions } = settingsOf(node.config.settings, keyOf(path));
  if (keepVersions === 0 || live === null) return keepVersions;
  return canaryOf(node, path, live) === null ? keepVersions : keepVersions + 1;
}
