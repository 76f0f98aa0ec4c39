/**
 * Decides which replaced versions are retained on the disk for rollbacks (`keep-versions`).
 *
 *   committed -> replaced, and retained with a record on the disk -> dropped, and deleted (`chores/old-trees.ts`)
 *   held for a canary release -> rolled back, and retained so that it can be released again
 *
 * A path retains the configured number of newest versions, and each image at most once. Rolled-back versions are
 * dropped first and never displace others; the latest one is retained in addition until a newer upload arrives. With
 * `auto-clean`, retained versions count towards their base directory's limit and are dropped before any live image.
 * They are also evicted when disk space runs low.
 */
import { getEntry } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import { hasFailed } from "../hooks/owed.ts";
import { canaryOf } from "../canary/plans.ts";
import {
  compareVersions,
  type Rank,
  stateOf,
  takesBack,
  type Version,
  versionOf,
} from "../catalog/version.ts";
import { endGrace, keepOldTree } from "../chores/old-trees.ts";
import { forgetLineages } from "../chores/spares.ts";
import { directoryAt, type DirectoryConfig, settingsOf } from "../config.ts";
import type { Download } from "../fetch/state.ts";
import { compareVPath, keyOf, levelOf, parentOf, type VPath } from "../ids.ts";
import { type NodeState, disk, trace } from "../node/state.ts";
import { scrubFirst } from "../scrub/state.ts";
import type { RootName } from "../storage/call.ts";
import type { DiskResult, KeptTree } from "../storage/request.ts";
import { type HistoryWaiting, type KeptVersion, keptAt, putKept } from "./state.ts";

/** Retains the version that a commit has just replaced. Must be called while the catalog still holds that version. */
export function keepReplaced(node: NodeState, { path, directory, pending: promised }: Download): void {
  const isBack = ({ version }: KeptVersion): boolean => version.image === promised.image;
  const comesBack = keptAt(node.history, path).some(isBack);
  if (comesBack) {
    scrubFirst(node.scrub, [path]); // it was linked without verification
    dropVersions(node, path, isBack);
  }
  const { committed } = getEntry(node.catalog, path);
  // The replaced tree may hold a different image: one whose commit failed after the switch, or one restored from a
  // backup.
  const isSure = !node.gc.uncertainCommits.has(path) && !node.scrub.unidentified.has(path);
  const isThere = committed !== null && !rareAt(node.catalog.sparse, path).isMissing;
  if (isThere && isSure && committed.image !== promised.image) {
    // A failed canary version counts as rolled back even if a newer upload, and not the pre-signed rollback, replaces
    // it.
    const isGivenUp = (canaryOf(node, path, committed)?.failed ?? null) !== null;
    const isTakenBack = isGivenUp || (comesBack && takesBack(promised, committed));
    const trouble = hasFailed(node, path, committed) ? ({ hasFailed: true } as const) : {};
    const { stage } = promised;
    keep(node, path, { version: committed, directory, stage, isTakenBack, ...trouble });
  }
  limit(node, path, promised);
}

/**
 * Retains a version that was rolled back while held for a canary release, or rejected by the `check` hook. Its tree is
 * complete and unmodified, so it can be released again without its uploader.
 */
export function keepUnreleased(node: NodeState, { path, directory, pending: promised, phase }: Download): void {
  const { committed } = getEntry(node.catalog, path);
  if (phase.kind !== "held" || phase.isTouched || committed?.image === promised.image) return;
  const { stage, mode: _, ...version } = promised;
  dropVersions(node, path, (each) => each.version.image === version.image);
  keep(node, path, { version, directory, stage, isTakenBack: true });
  limit(node, path, committed);
}

/**
 * Retains a version after the `check` hook rejected it or failed. If the upload was a rollback, the existing retained
 * version is left unchanged. Flagging it as rolled back would make it the first to be deleted, and hide it from the
 * next rollback.
 */
export function keepAfterCheck(node: NodeState, download: Download): void {
  const isRollback = keptAt(node.history, download.path).some(
    ({ version, isTakenBack }) => version.image === download.pending.image && !isTakenBack,
  );
  if (!isRollback) keepUnreleased(node, download);
}

function keep(node: NodeState, path: VPath, kept: KeptVersion): void {
  const isKnown = keptAt(node.history, path).some(({ version }) => version.image === kept.version.image);
  if (isKnown || versionsMax(node, path, null) === 0) return;
  const { version, directory, ...record } = kept;
  put(node, path, [...keptAt(node.history, path), kept]);
  const place = { path, root: directory.root };
  const request = { kind: "keep_version", place, state: stateOf(version), ...record } as const;
  disk(node, { kind: "keep_version", path, stage: record.stage }, request);
}

/**
 * Drops a retained version if its record could not be written, because the next startup would not recognise its tree.
 */
export function versionKept(
  node: NodeState,
  { path, stage }: Extract<HistoryWaiting, { kind: "keep_version" }>,
  result: DiskResult,
): void {
  if (result.ok) return;
  trace(node, "disk_failed", { what: "keep_version", path, code: result.code, detail: result.detail });
  dropVersions(node, path, (each) => each.stage === stage);
}

/**
 * Loads the retained versions found at startup. Trees from a configuration with a different depth are left untouched,
 * like its images.
 */
export function takeKept(node: NodeState, trees: readonly KeptTree[]): void {
  for (const { path, state, ...record } of trees) {
    const directory = directoryAt(node.config, path);
    const version = versionOf(state);
    if (directory === undefined || directory.numLevels !== levelOf(path) || version === null) continue;
    put(node, path, [...keptAt(node.history, path), { version, directory, ...record }]);
  }
  for (const path of new Set(trees.map((each) => each.path))) {
    const { committed } = getEntry(node.catalog, path);
    const images = keptAt(node.history, path).map(({ version }) => version.image);
    // A power failure can resurrect a deleted record, which then duplicates the live version or another retained
    // version.
    const isAgain = (each: KeptVersion, at: number): boolean =>
      each.version.image === committed?.image || images.indexOf(each.version.image) < at;
    dropVersions(node, path, isAgain);
  }
}

/**
 * Enforces the limits on retained versions once per gossip round, since the settings or the number of images may have
 * changed.
 */
export function limitVersions(node: NodeState): void {
  const paths = [...node.history.retained.keys()].toSorted(compareVPath);
  const mayLower = node.now.mono >= node.history.enforceLimitsFrom;
  for (const path of mayLower ? paths : []) limit(node, path, getEntry(node.catalog, path).committed);
  for (const directory of node.config.directories) if (directory.autoClean) limitBases(node, directory);
}

/**
 * With `auto-clean`, drops retained versions until they and the live images of each base directory fit within
 * `keepMax`.
 */
function limitBases(node: NodeState, { key, keepMax }: DirectoryConfig): void {
  const bases = new Map<VPath, Placed[]>();
  for (const each of placedIn(node, ({ path }) => keyOf(path) === key)) {
    const base = parentOf(each.path) ?? each.path;
    bases.set(base, [...(bases.get(base) ?? []), each]);
  }
  for (const [base, kept] of bases) {
    const images = node.catalog.bases.get(base)?.entries.size ?? 0;
    dropFirst(node, kept, images + kept.length - keepMax);
  }
}

export function dropVersions(
  node: NodeState,
  path: VPath,
  isMeant: (kept: KeptVersion, at: number) => boolean,
): void {
  const before = keptAt(node.history, path);
  const dropped = before.filter(isMeant);
  if (dropped.length === 0) return;
  putKept(
    node.history,
    path,
    before.filter((each) => !dropped.includes(each)),
  );
  for (const { directory, stage } of dropped) {
    const place = { path, root: directory.root };
    disk(node, { kind: "forget_version" }, { kind: "forget_version", place, stage });
    keepOldTree(node, { path, directory, stage });
  }
}

/** Forgets the retained versions of a directory that is no longer served. They stay on the disk, like its images. */
export function forgetVersions(node: NodeState, key: string): void {
  for (const path of node.history.retained.keys()) if (keyOf(path) === key) putKept(node.history, path, []);
}

/**
 * Frees disk space by deleting spare trees, or else trees in their grace period, or else the older half of the retained
 * versions. Returns false if there is nothing to delete.
 *
 * @param root Null for the database, which may share a disk with any directory.
 */
export function makeRoom(node: NodeState, root: RootName | null): boolean {
  return freeUnretained(node, root) || evictOlderHalf(node, root);
}

/** Deletes the spare trees, or else the old trees in their grace period. Returns false if there are none. */
export function freeUnretained(node: NodeState, root: RootName | null): boolean {
  return (
    forgetLineages(node, (directory) => isInRoot(directory, root)) ||
    endGrace(node, ({ directory }) => isInRoot(directory, root))
  );
}

/** Returns the retained versions under `root` that may be evicted, in eviction order. */
export function evictableVersions(node: NodeState, root: RootName | null): readonly Placed[] {
  // A rollback that needs space for copies must not evict the version that it is restoring.
  const isRestored = ({ path, version }: Placed): boolean =>
    node.downloads.running.get(path)?.pending.image === version.image;
  return placedIn(node, (each) => isInRoot(each.directory, root) && !isRestored(each));
}

/** Evicts the older half of the retained versions under `root`. Returns false if there is nothing to delete. */
export function evictOlderHalf(node: NodeState, root: RootName | null): boolean {
  const kept = evictableVersions(node, root);
  const count = Math.ceil(kept.length / 2);
  for (const { path, version } of kept.slice(0, count))
    trace(node, "version_evicted", { path, image: version.image, timestamp: version.timestamp });
  dropFirst(node, kept, count);
  return endGrace(node, ({ directory }) => isInRoot(directory, root));
}

function isInRoot(directory: DirectoryConfig, root: RootName | null): boolean {
  return root === null || directory.root === root;
}

type Placed = KeptVersion & { readonly path: VPath };

/** Returns the matching retained versions in eviction order: rolled-back versions first, then the oldest. */
function placedIn({ history }: NodeState, isMeant: (kept: Placed) => boolean): readonly Placed[] {
  return [...history.retained]
    .flatMap(([path, versions]) => versions.map((each): Placed => ({ path, ...each })))
    .filter(isMeant)
    .toSorted((a, b) => compareKept(b, a) || compareVPath(a.path, b.path));
}

/** Orders retained versions by priority. The result is negative if `a` should be retained longer than `b`. */
function compareKept(a: KeptVersion, b: KeptVersion): number {
  return Number(a.isTakenBack) - Number(b.isTakenBack) || compareVersions(b.version, a.version);
}

function dropFirst(node: NodeState, kept: readonly Placed[], count: number): void {
  for (const { path, stage } of kept.slice(0, Math.max(0, count)))
    dropVersions(node, path, (each) => each.stage === stage);
}

function put(node: NodeState, path: VPath, versions: readonly KeptVersion[]): void {
  putKept(
    node.history,
    path,
    versions.toSorted((a, b) => compareVersions(b.version, a.version)),
  );
}

/** Drops a path's retained versions beyond its limit. `present` is the version that is live or about to become live. */
function limit(
  node: NodeState,
  path: VPath,
  present: Pick<Version, "timestamp" | "image" | "first"> | null,
): void {
  const max = versionsMax(node, path, present);
  if (max === 0 && node.now.mono < node.history.enforceLimitsFrom) return;
  const all = keptAt(node.history, path).toSorted(compareKept);
  const staying = all.slice(0, max);
  const lastBack = all.find(({ isTakenBack }) => isTakenBack);
  const cameAt = (present?.first ?? present)?.timestamp ?? 0;
  // Keep the latest rolled-back version until a newer upload arrives, so that it can be released again.
  const stays = (each: KeptVersion): boolean =>
    staying.includes(each) || (each === lastBack && each.version.timestamp > cameAt);
  dropVersions(node, path, (each) => !stays(each));
}

/**
 * Returns how many versions to retain. A canary release allows one extra, so that rolling it back loses no older
 * version.
 */
function versionsMax(node: NodeState, path: VPath, present: Rank | null): number {
  const { keepVersions } = settingsOf(node.config.settings, keyOf(path));
  if (keepVersions === 0 || present === null) return keepVersions;
  return canaryOf(node, path, present) === null ? keepVersions : keepVersions + 1;
}
