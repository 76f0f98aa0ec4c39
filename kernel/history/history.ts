/**
 * Which replaced versions stay.
 *
 *   committed -> replaced, and kept with a record on the disk -> dropped: an old tree like any other (`chores/old-trees.ts`)
 *   complete, and waiting for others -> taken back, and kept as well: it can be released again
 *
 * A path keeps as many as its operator has set, the newest ones, and each image once. Versions that were taken back go first, and push
 * none out: the last of them stays beside the others until a newer upload comes. With `auto-clean` kept versions count as images of
 * their base directory, and go before any of these. They also go when room gets short.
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

/** An image is visible, and the catalog still has the version that it has replaced. */
export function keepReplaced(node: NodeState, { path, directory, promised }: Download): void {
  const isBack = ({ version }: KeptVersion): boolean => version.image === promised.image;
  const comesBack = keptAt(node.history, path).some(isBack);
  if (comesBack) {
    scrubFirst(node.scrub, [path]); // it was linked without being read
    dropVersions(node, path, isBack);
  }
  const { committed } = getEntry(node.catalog, path);
  // The displaced tree may hold another image: one whose commit failed after the swap, or one from before a restore.
  const isSure = !node.chores.perhapsHere.has(path) && !node.scrub.unidentified.has(path);
  const isThere = committed !== null && !rareAt(node.catalog.rare, path).isMissing;
  if (isThere && isSure && committed.image !== promised.image) {
    // What comes in its place may be newer than the way back.
    const isGivenUp = (canaryOf(node, path, committed)?.failed ?? null) !== null;
    const isTakenBack = isGivenUp || (comesBack && takesBack(promised, committed));
    const trouble = hasFailed(node, path, committed) ? ({ hasFailed: true } as const) : {};
    const { stage } = promised;
    keep(node, path, { version: committed, directory, stage, isTakenBack, ...trouble });
  }
  limit(node, path, promised);
}

/**
 * A version that has waited for others is taken back, or a check has refused it. Its tree is complete, and nothing was written there: it
 * stays, so that it can be released again without its uploader.
 */
export function keepUnreleased(node: NodeState, { path, directory, promised, phase }: Download): void {
  const { committed } = getEntry(node.catalog, path);
  if (phase.kind !== "held" || phase.isTouched || committed?.image === promised.image) return;
  const { stage, mode: _, ...version } = promised;
  dropVersions(node, path, (each) => each.version.image === version.image);
  keep(node, path, { version, directory, stage, isTakenBack: true });
  limit(node, path, committed);
}

/**
 * The `check` hook has refused a version, or failed. If this was a rollback, the kept version stays as it is: no user or canary has taken it
 * back, and that mark would make it the first to be deleted and hide it from the next rollback.
 */
export function keepAfterCheck(node: NodeState, download: Download): void {
  const isRollback = keptAt(node.history, download.path).some(
    ({ version, isTakenBack }) => version.image === download.promised.image && !isTakenBack,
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

/** Without a record the next start would not know the version, so it goes now. */
export function versionKept(
  node: NodeState,
  { path, stage }: Extract<HistoryWaiting, { kind: "keep_version" }>,
  result: DiskResult,
): void {
  if (result.ok) return;
  trace(node, "disk_failed", { what: "keep_version", path, code: result.code, detail: result.detail });
  dropVersions(node, path, (each) => each.stage === stage);
}

/** What a start has found. The trees of a directory with other levels stay, as its images do. */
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
    // Of a record that came back with a power cut, the version is here or kept already.
    const isAgain = (each: KeptVersion, at: number): boolean =>
      each.version.image === committed?.image || images.indexOf(each.version.image) < at;
    dropVersions(node, path, isAgain);
  }
}

/** Once a round: bounds may have changed, and so may the number of images beside them. */
export function limitVersions(node: NodeState): void {
  const paths = [...node.history.kept.keys()].toSorted(compareVPath);
  const mayLower = node.now.mono >= node.history.lowerFrom;
  for (const path of mayLower ? paths : []) limit(node, path, getEntry(node.catalog, path).committed);
  for (const directory of node.config.directories) if (directory.autoClean) limitBases(node, directory);
}

/** With `auto-clean` images and kept versions of a base directory together are at most as many as it may keep. */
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

/** A directory is not served any more: its kept versions stay on the disk, as its images do. */
export function forgetVersions(node: NodeState, key: string): void {
  for (const path of node.history.kept.keys()) if (keyOf(path) === key) putKept(node.history, path, []);
}

/**
 * Deletes the spares, or else trees that are kept for their readers alone, or else the oldest half of the kept versions. False when there
 * is none of these.
 * @param root  null for the database, which may be on the disk of any directory
 */
export function makeRoom(node: NodeState, root: RootName | null): boolean {
  return freeUnretained(node, root) || evictOlderHalf(node, root);
}

/** Deletes the spares, or else the trees that stay only for their readers. False if there are none. */
export function freeUnretained(node: NodeState, root: RootName | null): boolean {
  return (
    forgetLineages(node, (directory) => isInRoot(directory, root)) ||
    endGrace(node, ({ directory }) => isInRoot(directory, root))
  );
}

/** In the order of eviction. */
export function evictableVersions(node: NodeState, root: RootName | null): readonly Placed[] {
  // A rollback that needs space for copies must not delete the version that it restores.
  const isRestored = ({ path, version }: Placed): boolean =>
    node.downloads.running.get(path)?.promised.image === version.image;
  return placedIn(node, (each) => isInRoot(each.directory, root) && !isRestored(each));
}

/** False if there is no version to evict. */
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

/** Those that were taken back first, then the oldest. */
function placedIn({ history }: NodeState, isMeant: (kept: Placed) => boolean): readonly Placed[] {
  return [...history.kept]
    .flatMap(([path, versions]) => versions.map((each): Placed => ({ path, ...each })))
    .filter(isMeant)
    .toSorted((a, b) => compareKept(b, a) || compareVPath(a.path, b.path));
}

/** Negative when the first one stays longer. */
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

/** @param present  the version that is here, or is about to be */
function limit(
  node: NodeState,
  path: VPath,
  present: Pick<Version, "timestamp" | "image" | "first"> | null,
): void {
  const max = versionsMax(node, path, present);
  if (max === 0 && node.now.mono < node.history.lowerFrom) return;
  const all = keptAt(node.history, path).toSorted(compareKept);
  const staying = all.slice(0, max);
  const lastBack = all.find(({ isTakenBack }) => isTakenBack);
  const cameAt = (present?.first ?? present)?.timestamp ?? 0;
  // It can be released again until a newer upload comes.
  const stays = (each: KeptVersion): boolean =>
    staying.includes(each) || (each === lastBack && each.version.timestamp > cameAt);
  dropVersions(node, path, (each) => !stays(each));
}

/** While the present version is tried, one more stays: if it is taken back, it has pushed none out. */
function versionsMax(node: NodeState, path: VPath, present: Rank | null): number {
  const { keepVersions } = settingsOf(node.config.settings, keyOf(path));
  if (keepVersions === 0 || present === null) return keepVersions;
  return canaryOf(node, path, present) === null ? keepVersions : keepVersions + 1;
}
