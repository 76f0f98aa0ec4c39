/**
 * Retention (`auto-clean`): removes the images that a directory's policy does not keep.
 *
 *   kept -> not kept (hidden from listings) -> still not kept in the next pass -> removing -> removed, leaving a tombstone
 *
 * Each pass evaluates some base directories in turn. Nothing is removed while the wall clock is untrusted, or while the
 * directory's keep list has an error.
 *
 * The tombstone rejects the removed version and all older ones from any source, except that the removed version may
 * return if the keep list names it. The high-water mark rejects older versions even if the state file is lost.
 * `docs/dev/architecture.md` lists the steps of a removal.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import {
  basesOf,
  type Catalog,
  entriesOf,
  getEntry,
  headOf,
  setHidden,
  setPathActivity,
  pathsIn,
} from "../../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { compareVersions, rankOf } from "../../../reconciliation/version.ts";
import { imageFor } from "../../state/path-state.ts";
import { nextRetryAt } from "../gc/delete-queue.ts";
import { deferTreeDeletion } from "../gc/deferred-deletion.ts";
import {
  scheduleRemovalRetry,
  type RemovalOperation,
  takeFailedRemovals,
} from "../../state/maintenance/gc.ts";
import { directoryAt, type DirectoryConfig } from "../../../boundary/config.ts";
import { joinVPath, keyOf, levelOf, type MonoMs, type VPath } from "../../../core/model/ids.ts";
import type { ImageLookup, KeepFile, KeepListDirectory } from "../../../core/model/keep-list.ts";
import { emitDomainEvent } from "../../dispatch/domain-events.ts";
import { requestDisk, type NodeState, logDiskFailure } from "../../state/node-state.ts";
import { nextUint32 } from "../../../core/base/prng.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { reportForeignTree } from "../../monitoring/problems/image-problems.ts";
import { evaluateNextUpload } from "../../replication/admission/admission.ts";
import { invalidateReconciledDirectory } from "../../state/replication/anti-entropy.ts";
import { checkClock } from "../../state/maintenance/retention-clock.ts";
import {
  createKeepListState,
  hasListedNames,
  delistAmbiguousNames,
  evaluateKeepList,
  type KeepListState,
  startGracePeriod,
  updateKeepList,
} from "../../state/maintenance/retention-keep-list.ts";
import {
  committedImageAges,
  isInKeepList,
  keepListProblemOf,
  RETENTION_INTERVAL_MS,
  type ImageRemoval,
  type RetentionState,
  applyRetentionPolicy,
} from "../../state/maintenance/retention.ts";
import { retainDeleted } from "../../releases/history/retained-versions.ts";
import { isOnUnmountedVolume } from "../scrub/unmounted-volumes.ts";
import { checkPresenceSoon } from "../../state/maintenance/presence.ts";
import { type DiskResult, oldTreeFateOf } from "../../../storage/disk-results.ts";
import { isRescanning } from "../../state/maintenance/directories.ts";

/**
 * Maximum number of images evaluated per retention pass. A base directory is always evaluated whole, even if it is
 * larger.
 */
const IMAGES_PER_PASS_MAX = 10_000;
const REMOVALS_RUNNING_MAX = 4;
/**
 * Up to this many stuck removals do not count towards the concurrency limit. One disk may be broken while the others
 * are full.
 */
export const REMOVALS_STUCK_MAX = 64;
/**
 * Maximum number of tombstones per server, equal to the image limit. Each takes about 200 bytes. At the limit, removals
 * stop.
 */
const TOMBSTONES_MAX = 1_000_000;

/** Runs a retention pass if one is due. Called once per gossip round. */
export function runRetention(node: NodeState): void {
  if (node.now.mono >= node.retention.nextAt) runPass(node);
  updateRemovalProblems(node);
}

/** Derives the problems `removal of PATH` from the errors of the removals that are still wanted. */
function updateRemovalProblems(node: NodeState, paths: Iterable<VPath> = node.retention.errors.keys()): void {
  const { catalog, retention } = node;
  for (const path of paths) {
    if (!sparseMetadataAt(catalog.sparse, path).isHidden && getEntry(catalog, path).work !== "removing")
      retention.errors.delete(path);
    setProblem(node, `removal of ${path}`, retention.errors.get(path) ?? null);
  }
}

/** Evaluates the retention policy for the next base directories in the queue, and starts the resulting removals. */
function runPass(node: NodeState): void {
  const state = node.retention;
  state.nextAt = (node.now.mono + RETENTION_INTERVAL_MS) as MonoMs;
  evaluateKeepLists(node);
  if (!isClockSteady(node) || state.waiting.length > 0) return;
  if (state.queue.length === 0) state.queue = basesToClean(node);
  let images = 0;
  while (images < IMAGES_PER_PASS_MAX) {
    const base = state.queue.shift();
    if (base === undefined) break;
    images += node.catalog.bases.get(base)?.entries.size ?? 0;
    evaluateBase(node, base);
  }
  startRemovals(node);
}

/**
 * Applies a changed keep list. A listed image is unmarked for removal immediately, even if it is listed only briefly.
 */
export function handleKeepListChange(node: NodeState, location: KeepListDirectory, file: KeepFile): void {
  const { retention: state, catalog, now } = node;
  const { key } = location;
  const keepList = state.keepLists.get(key) ?? createKeepListState(location);
  state.keepLists.set(key, keepList);
  delistAmbiguousNames(keepList, imagesIn(catalog), now.mono);
  updateKeepList(keepList, location, file);
  if (hasListedNames(keepList) && !state.hadNames.has(key)) {
    state.hadNames.add(key);
    state.clock.saveAt = now.mono; // persist this now, for the next startup
  }
  refreshKeepList(node, keepList);
  for (const path of state.markedForRemoval.keys())
    if (isInKeepList(state, path)) state.markedForRemoval.delete(path);
  state.waiting = state.waiting.filter(({ path }) => !isInKeepList(state, path));
  invalidateReconciledDirectory(node.antiEntropy, key); // a rejected offer may now be wanted
  const directory = node.config.directories.find((each) => each.key === key);
  // Do not report keep list errors until startup has scanned the disk, because the meaning of a line in the list
  // depends on which images exist.
  if (node.runtime.phase !== "running" || directory === undefined) return;
  setProblem(node, `keep list of ${key}`, keepListProblemOf(node.retention, directory));
}

function refreshKeepList(node: NodeState, keepList: KeepListState): void {
  const { retention: state, catalog, now } = node;
  const { key } = keepList.location;
  // The evaluation forgets delisted paths that have no image, so wait until the directory has been scanned.
  if (node.runtime.phase === "running" && node.config.directories.some((each) => each.key === key)) {
    startGracePeriod(keepList, state.inherited.get(key) ?? [], now.mono);
    state.inherited.delete(key);
  } else {
    // The server is starting, or a reload is moving the directory. Its images will return.
    const paths = [...(state.inherited.get(key) ?? []), ...keepList.named, ...keepList.delisted.keys()];
    state.inherited.set(key, [...new Set(paths)]);
  }
  evaluateKeepList(keepList, imagesIn(catalog), state.hadNames.has(key), now.mono);
  state.mayBeUnsaved = true;
}

function imagesIn(catalog: Catalog): ImageLookup {
  return {
    has: (path) => headOf(getEntry(catalog, path)) !== null,
    in: (base) => pathsIn(catalog, base),
  };
}

/** Re-evaluates all keep lists, because a line may refer to a different image as images come and go. */
function evaluateKeepLists(node: NodeState): void {
  const { retention: state, config } = node;
  for (const directory of config.directories) {
    const { key, autoClean, keepListFile } = directory;
    if (!autoClean || keepListFile === null) continue;
    const keepList = state.keepLists.get(key);
    if (keepList !== undefined) refreshKeepList(node, keepList);
    setProblem(node, `keep list of ${key}`, keepListProblemOf(state, directory));
  }
}

function basesToClean({ config, catalog }: NodeState): VPath[] {
  const autoCleanKeys = new Set(
    config.directories.filter(({ autoClean }) => autoClean).map(({ key }) => key),
  );
  return autoCleanKeys.size === 0 ? [] : basesOf(catalog).filter((base) => autoCleanKeys.has(keyOf(base)));
}

function isClockSteady(node: NodeState): boolean {
  const state = node.retention;
  const status = checkClock(state.clock, node.now);
  if (status.kind === "set") {
    state.markedForRemoval.clear();
    state.waiting = [];
  }
  const problem = status.kind === "steady" ? null : status.problem;
  if (status.kind === "steady" || problem !== null) setProblem(node, "clock", problem);
  return status.kind === "steady";
}

function evaluateBase(node: NodeState, base: VPath): void {
  const { retention: state, catalog } = node;
  const directory = directoryAt(node.config, base);
  if (directory === undefined || levelOf(base) !== directory.numLevels - 1) return;
  // While the keep list has an error, nothing is removed: images that were hidden for removal reappear in listings.
  const mayClean = keepListProblemOf(state, directory) === null && !isOnUnmountedVolume(node, base);
  const survivors = mayClean ? survivorsOf(node, base, directory) : null;
  for (const [name, { committed }] of entriesOf(catalog, base)) {
    const path = joinVPath(base, name);
    if (path === null || committed === null) continue;
    // An image that recently dropped off the keep list is still kept, and does not count towards the retention policy's
    // limits.
    const shouldRemove = survivors !== null && !survivors.has(name) && !isInKeepList(state, path);
    setHidden(catalog, path, shouldRemove);
    const before = state.markedForRemoval.get(path);
    if (shouldRemove && before !== undefined && compareVersions(before, committed) === 0)
      state.waiting.push({ path, directory, version: committed });
    // Before the next pass removes this image, check that the ones that displace it still exist.
    if (shouldRemove && before === undefined) checkPresenceSoon(node.presence, base);
    if (shouldRemove) state.markedForRemoval.set(path, committed);
    else state.markedForRemoval.delete(path);
  }
}

/** A damaged path displaces no intact one, and a missing path no damaged one. Each stays at least as long as if all were intact. */
function survivorsOf(node: NodeState, base: VPath, directory: DirectoryConfig): ReadonlySet<string> {
  const { retention, catalog, presence, now } = node;
  const all = committedImageAges(catalog, base);
  const usableFor = (use: "hold" | "count"): typeof all =>
    all.filter(({ name }) => {
      const path = `${base}/${name}` as VPath;
      return imageFor(node, path, use) !== null && !presence.suspected.has(path);
    });
  const intact = usableFor("count");
  const views = intact.length === all.length ? [all] : [all, usableFor("hold"), intact];
  return new Set(
    views.flatMap((images) => [...applyRetentionPolicy(retention, base, images, directory, now)]),
  );
}

function startRemovals(node: NodeState): void {
  const { retention: state, catalog, admission } = node;
  while (state.running.size - state.stuck.size < REMOVALS_RUNNING_MAX) {
    const removal = state.waiting.shift();
    if (removal === undefined) return;
    const { path } = removal;
    if (
      state.running.has(path) ||
      admission.queues.has(path) ||
      isRescanning(node.directories, removal.directory.key) ||
      !isRemovalStillValid(state, removal, catalog)
    )
      continue;
    const { sparse } = catalog;
    if (sparse.size >= TOMBSTONES_MAX && sparseMetadataAt(sparse, path).floor === null) continue;
    requestRemoval(node, beginRemoval(node, removal));
  }
}

/** Starts the removal of a deleted or expired path, unless the path or the disk is busy. */
export function startRemovalNow(node: NodeState, removal: ImageRemoval): void {
  const { retention: state, catalog, admission } = node;
  const { path } = removal;
  const { pending, work } = getEntry(catalog, path);
  const isBusy = work !== "none" || pending !== null || state.running.has(path) || admission.queues.has(path);
  if (isRescanning(node.directories, removal.directory.key)) return;
  if (isBusy || state.running.size - state.stuck.size >= REMOVALS_RUNNING_MAX) return;
  requestRemoval(node, beginRemoval(node, removal));
}

/**
 * Returns true if a removal is still valid: the version is unchanged, no upload is pending, and the keep list does not
 * protect it.
 */
function isRemovalStillValid(
  state: RetentionState,
  { path, directory, version }: ImageRemoval,
  catalog: Catalog,
): boolean {
  const { committed, pending, work } = getEntry(catalog, path);
  if (work !== "none" || pending !== null || committed === null) return false;
  if (compareVersions(committed, version) !== 0) return false;
  return keepListProblemOf(state, directory) === null && !isInKeepList(state, path);
}

function beginRemoval(node: NodeState, removal: ImageRemoval): RemovalOperation {
  node.retention.running.set(removal.path, removal);
  setPathActivity(node.catalog, removal.path, "removing");
  return { kind: "remove", ...removal, stage: nextUint32(node.runtime.prng).toString(16), tries: 0 };
}

function requestRemoval(node: NodeState, waiting: RemovalOperation): void {
  const { path, directory, stage, version } = waiting;
  const floor = rankOf(version);
  requestDisk(node, waiting, { kind: "remove", place: { path, root: directory.root }, floor, stage });
}

/**
 * Handles the result of a removal or of its recovery. If the image is still at its path, a later pass decides again. If
 * storage cannot tell, the path is recovered with backoff until it can.
 */
export function handleRemovalResult(node: NodeState, waiting: RemovalOperation, result: DiskResult): void {
  const { path, directory, stage, tries } = waiting;
  const isUnknown = !result.ok && (result.code === "removal_begun" || tries > 0);
  const isRemoved = result.ok && result.value.kind === "done";
  if (isRemoved && !retainDeleted(node, waiting, stage, oldTreeFateOf(result.value)))
    deferTreeDeletion(node, { path, directory, stage });
  if (!result.ok && tries === 0) logDiskFailure(node, "remove", result, path);
  if (result.ok || result.code === "state_changed") node.retention.errors.delete(path);
  else
    node.retention.errors.set(
      path,
      problemOf("removal_failed", { error: result.code, detail: result.detail }),
    );
  updateRemovalProblems(node, [path]);
  if (isUnknown) {
    scheduleRemovalRetry(node.gc, { ...waiting, tries: tries + 1 }, nextRetryAt(tries, node.now));
    if (node.retention.stuck.size < REMOVALS_STUCK_MAX) node.retention.stuck.add(path);
    return startRemovals(node);
  }
  reportForeignTree(node, { path, root: directory.root }, result);
  if (isRemoved) emitDomainEvent(node, { kind: "removed", removal: waiting });
  finishRemoval(node, path);
}

function finishRemoval(node: NodeState, path: VPath): void {
  setPathActivity(node.catalog, path, "none");
  node.retention.running.delete(path);
  node.retention.stuck.delete(path);
  node.retention.markedForRemoval.delete(path);
  startRemovals(node);
  evaluateNextUpload(node, path);
}

/** Resumes a removal that startup found in progress and could not finish. */
export function resumeRemoval(node: NodeState, removal: ImageRemoval): void {
  setHidden(node.catalog, removal.path, true);
  scheduleRemovalRetry(node.gc, { ...beginRemoval(node, removal), tries: 1 }, node.now.mono);
}

/**
 * Recovers failed removals once per gossip round. Those in directories that are no longer configured are left to a later
 * startup.
 */
export function retryRemovals(node: NodeState): void {
  for (const { waiting, at } of takeFailedRemovals(node.gc)) {
    const { path, directory, stage } = waiting;
    const place = { path, root: directory.root };
    if (directoryAt(node.config, path)?.root !== directory.root) finishRemoval(node, path);
    else if (at > node.now.mono) scheduleRemovalRetry(node.gc, waiting, at);
    else requestDisk(node, waiting, { kind: "recover_path", place, image: null, stage });
  }
}
