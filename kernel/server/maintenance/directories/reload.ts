/**
 * Applies configuration changes to the set of served directories while the server runs.
 *
 *   new configuration -> drop removed directories, update the others -> wait until a new directory has no pending I/O
 *                     -> scan it (with retries) -> serve it, or report a problem and scan it again later
 *
 * Startup is a reload from an empty configuration, with two differences: it serves all directories at once or fails,
 * and after a clean shutdown it does not scrub their images.
 *
 * A directory whose root or depth changes is removed and added again. Removing a directory aborts its downloads, but
 * leaves its images and state files on the disk, just as starting without it would.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { scheduleTreeDeletion } from "../gc/deferred-deletion.ts";
import { basesOf, getEntry, setHidden, isMissingAt } from "../../../reconciliation/catalog.ts";
import { discardLineages } from "../gc/tree-recycling.ts";
import type { Download } from "../../../block-scheduling/download-state.ts";
import type { DirectoryConfig, KeyRing } from "../../../boundary/config.ts";
import { invalidateTruncatedConfigs } from "../../../gossip/peer-table.ts";
import { type MonoMs, type Now, type VPath, keyOf } from "../../../core/model/ids.ts";
import { resumeIndexGc } from "../../state/maintenance/gc.ts";
import { loadRetainedVersions } from "../../releases/history/retained-versions.ts";
import { resumeAfterHooks } from "../../releases/hooks/queue.ts";
import { resumeReceipts } from "../../releases/hooks/report-results.ts";
import { emitDomainEvent } from "../../dispatch/domain-events.ts";
import { evaluateNextUpload } from "../../replication/admission/admission.ts";
import { forgetUnsignedVersions } from "../../state/replication/catch-up.ts";
import { setInSyncMessage, scheduleRoundNow } from "../../../gossip/state.ts";
import {
  invalidateAllReconciled,
  invalidateReconciledDirectory,
} from "../../state/replication/anti-entropy.ts";
import { forgetKeepList, resetRetentionDecisions } from "../../state/maintenance/retention.ts";
import { rescheduleScrub, scrubBases } from "../../state/maintenance/scrub.ts";
import { setUserKeys } from "../../state/cluster/auth.ts";
import type { RetainedTree } from "../../../storage/disk-requests.ts";
import { digestOfConfigList } from "../../../core/wire/files/state-file.ts";
import { cancelUnservedCleanups } from "../gc/delete-queue.ts";
import { nextScanAt, mergeScans, SCAN_RETRIES_MAX, reportScanProblems } from "./retry-scan.ts";
import { SCAN_FINISHED } from "../../state/maintenance/directories.ts";
import { forgetDamage, clearDirectoryProblems } from "../../monitoring/problems/image-problems.ts";
import { clearExpiringProblem } from "../../monitoring/problems/expiring-problems.ts";
import { logProblemChanges } from "../../monitoring/problems/logging.ts";
import { closeLog, noteLoggedPaths, openLog } from "../../records/log-store.ts";
import { nextUint32 } from "../../../core/base/prng.ts";
import { diskFailureOf, failStartup, loadFoundImages } from "./startup-recovery.ts";
import {
  type NodeState,
  requestDisk,
  enterPhase,
  schedulePoll,
  scheduleSweep,
  logEvent,
} from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import type { DiskResult, FoundImage, DirectoryInventory } from "../../../storage/disk-results.ts";

export function reloadDirectories(node: NodeState, wanted: readonly DirectoryConfig[]): void {
  if (node.runtime.phase === "stopping" || node.runtime.phase === "failed") return;
  const { directories } = node;
  forgetKeepLists(node, directories.wanted ?? node.config.directories, wanted);
  for (const key of directories.failures.keys()) setProblem(node, directorySubject(key), null);
  directories.failures.clear();
  directories.wanted = wanted;
  if (node.runtime.phase === "running") applyDirectories(node, wanted); // during startup, `finishStartup` applies the change later
}

/**
 * Discards the keep lists of changed directories, which suspends removals until the new lists are read. This must
 * happen immediately, even during startup, because the file reader reports each list only once.
 */
function forgetKeepLists(
  node: NodeState,
  before: readonly DirectoryConfig[],
  wanted: readonly DirectoryConfig[],
): void {
  for (const old of before) {
    const isSame = wanted.some((each) => isSameLocation(each, old) && each.keepListFile === old.keepListFile);
    if (isSame) continue;
    forgetKeepList(node.retention, old.key, !wanted.some(({ key }) => key === old.key));
  }
}

function applyDirectories(node: NodeState, wanted: readonly DirectoryConfig[]): void {
  const before = new Map(node.config.directories.map((each) => [each.key, each]));
  const unchanged = wanted.filter((each) => isSameLocation(each, before.get(each.key)));
  const unchangedKeys = new Set(unchanged.map(({ key }) => key));
  const { scans, partlyRead } = node.directories;
  let removed = before.size - unchanged.length;
  for (const [key, { directory }] of scans) {
    if (wanted.some((each) => isSameLocation(each, directory))) continue;
    scans.delete(key);
    if (partlyRead.delete(key)) removed += 1; // it was only out of service for a rescan
  }
  setDirectories(node, unchanged);
  for (const each of before.values()) if (!unchangedKeys.has(each.key)) dropDirectory(node, each);
  // A directory that has moved may have taken its damaged files along, so `recheckDamage` decides after its scan.
  for (const key of new Set([...node.scrub.damaged.keys()].map(keyOf)))
    if (!wanted.some((each) => each.key === key)) forgetDamage(node, key);
  cancelUnservedCleanups(node);
  for (const each of unchanged) {
    const old = before.get(each.key);
    if (old !== undefined && JSON.stringify(old) !== JSON.stringify(each)) applyNewRules(node, each);
  }
  logEvent(node, "config_changed", {
    directories: wanted.length,
    added: wanted.length - unchanged.length,
    removed,
  });
}

function isSameLocation(a: DirectoryConfig, b: DirectoryConfig | undefined): boolean {
  return a.key === b?.key && a.root === b.root && a.numLevels === b.numLevels;
}

function setDirectories(node: NodeState, directories: readonly DirectoryConfig[]): void {
  const paths = directories.map(({ key }) => `/${key}` as VPath);
  node.config = { ...node.config, directories };
  node.directories.paths = new Set(paths);
  node.directories.digest = digestOfConfigList(paths);
  node.directories.areKeysChecked = false;
  setInSyncMessage(node.gossip, null);
  invalidateTruncatedConfigs(node.gossip.view);
}

function dropDirectory(node: NodeState, directory: DirectoryConfig): void {
  emitDomainEvent(node, { kind: "directory_gone", directory });
  for (const path of node.admission.queues.keys())
    if (keyOf(path) === directory.key) evaluateNextUpload(node, path);
}

function applyNewRules(node: NodeState, { key, ...rules }: DirectoryConfig): void {
  resetRetentionDecisions(node.retention, key);
  clearExpiringProblem(node, uploadKeysSubject(key));
  forgetUnsignedVersions(node.antiEntropy.catchUp, key);
  invalidateReconciledDirectory(node.antiEntropy, key);
  if (rules.autoClean && rules.keepListFile !== null) return;
  setProblem(node, `keep list of ${key}`, null);
  if (rules.autoClean) return;
  for (const path of node.catalog.sparse.keys())
    if (keyOf(path) === key) setHidden(node.catalog, path, false);
}

/** Starts scanning the next directory that is waiting to be served, once it has no pending work. */
export function scanNextDirectory(node: NodeState): void {
  const { failures, scans } = node.directories;
  const unserved = unservedDirectories(node).filter(
    ({ key }) => node.now.mono >= (failures.get(key)?.rescanAt ?? 0),
  );
  if (unserved.length === 0 && failures.size === 0 && node.runtime.phase === "running")
    node.directories.wanted = null;
  // Scan one directory at a time. Each scan tests whether the file system supports atomic exchange, and two such tests
  // in the same directory would conflict.
  if (unserved.length === 0 || isScanning(node)) return;
  const isDue = (key: string): boolean => node.now.mono >= (scans.get(key)?.at ?? 0);
  const directory = unserved.find(({ key }) => isDue(key) && !isBusy(node, key));
  if (directory === undefined) return;
  const { key, root, numLevels } = directory;
  const tag = nextUint32(node.runtime.prng).toString(16);
  requestDisk(
    node,
    { kind: "adopt", directory },
    { kind: "adopt", key, root, numLevels, tag, leftEntriesMin: node.config.limits.spareEntriesMin },
  );
}

export function isScanning({ runtime }: NodeState): boolean {
  for (const { kind } of runtime.operations.waiting.values())
    if (kind === "adopt" || kind === "recover") return true;
  return false;
}

/**
 * Returns the directories that are configured but not yet served. During startup, that is the initial configuration.
 */
function unservedDirectories({
  config,
  directories: { paths, wanted },
  runtime,
}: NodeState): readonly DirectoryConfig[] {
  if (runtime.phase === "starting") return config.directories;
  return wanted?.filter(({ key }) => !paths.has(`/${key}` as VPath)) ?? [];
}

/** Returns true if the directory has disk operations, uploads, removals or deletions pending. */
function isBusy(node: NodeState, key: string): boolean {
  const isInDirectory = ({ path }: { readonly path: VPath }): boolean => keyOf(path) === key;
  for (const each of node.runtime.operations.waiting.values())
    if (each.kind === "save_log" ? each.key === key : "path" in each && isInDirectory(each)) return true;
  for (const upload of node.admission.uploads.values()) if (isInDirectory(upload)) return true;
  for (const removal of node.retention.running.values()) if (isInDirectory(removal)) return true;
  return node.gc.oldTrees.some(isInDirectory);
}

export function handleDirectoryScan(node: NodeState, requested: DirectoryConfig, result: DiskResult): void {
  const { wanted, failures, scans, paths } = node.directories;
  const directory = unservedDirectories(node).find((each) => isSameLocation(each, requested));
  if (directory === undefined) return; // the configuration changed again during the scan
  const { key, root } = directory;
  const before = scans.get(key);
  const after = result.ok && result.value.kind === "adopted" ? result.value : before?.inventory;
  if (after === undefined) {
    const failure = diskFailureOf(result);
    const isStarting = node.runtime.phase === "starting";
    const since = failures.get(key)?.since ?? node.now.mono;
    const rescanAt = isStarting ? SCAN_FINISHED : nextRescanAt(since, node.now.mono);
    failures.set(key, { ...failure, since, rescanAt });
    if (isStarting) return finishStartup(node);
    const fields = { place: root, error: failure.code, detail: failure.detail };
    return setProblem(node, directorySubject(key), problemOf("directory_unusable", fields));
  }
  if (failures.delete(key)) setProblem(node, directorySubject(key), null);
  const inventory = before === undefined ? after : mergeScans(before.inventory, after);
  const count = before?.scans ?? 0;
  const at = nextScanAt(node, inventory, count);
  scans.set(key, { directory, inventory, scans: count + 1, at });
  if (node.runtime.phase === "starting") return finishStartup(node);
  if (at !== SCAN_FINISHED || wanted === null) return;
  const isServed = ({ key: each }: DirectoryConfig): boolean =>
    each === key || paths.has(`/${each}` as VPath);
  setDirectories(node, wanted.filter(isServed));
  const images = startServing(node, [directory]);
  resumeIndexGc(node.gc, directory);
  // Scrub the images, since other processes may have copied or modified them while the directory was not served.
  scrubBases(
    node.scrub,
    basesOf(node.catalog).filter((base) => keyOf(base) === key),
  );
  recheckDamage(node, key);
  resumeAfterHooks(node, key);
  resumeReceipts(node, key);
  logEvent(node, "directory_added", { directory: key, images });
}

/**
 * After a rescan, scrubs previously damaged images immediately and forgets the damage of images that no longer exist.
 */
function recheckDamage(node: NodeState, key: string): void {
  const isPartial = node.directories.partlyRead.has(key);
  forgetDamage(node, key, (path) => isPartial || getEntry(node.catalog, path).committed !== null);
  for (const path of node.scrub.damaged.keys())
    if (keyOf(path) === key) rescheduleScrub(node.scrub, path, node.now.mono);
}

/**
 * Finishes startup once every directory is scanned. All are served at once, or peers would think that the others are
 * not configured.
 */
export function finishStartup(node: NodeState): void {
  const { wasClean, wanted, failures, scans } = node.directories;
  const { directories } = node.config;
  const isScanPending = (key: string): boolean => !failures.has(key) && scans.get(key)?.at !== SCAN_FINISHED;
  if (node.runtime.phase !== "starting" || directories.some(({ key }) => isScanPending(key))) return;
  const reasons = directories.flatMap(({ key }) => failures.get(key) ?? []);
  const [first] = reasons;
  if (first !== undefined)
    return failStartup(node, { code: first.code, detail: reasons.map(({ detail }) => detail).join("; ") });
  enterPhase(node.runtime, "running");
  const images = startServing(node, directories);
  if (wasClean === false && images > 0) logEvent(node, "last_run_cut", { images });
  scheduleSweep(node.runtime, node.now.mono);
  logProblemChanges(node); // log startup problems before `recovered`
  logEvent(node, "recovered", { images: node.catalog.images, downloads: node.downloads.running.size });
  if (node.auth.quiet === null) node.effects.push({ kind: "ready" }); // a new server first queries its peers
  if (wanted !== null) applyDirectories(node, wanted); // apply a reload that arrived during startup
}

/** Loads the scan results of these directories into the catalog. Returns the number of images found. */
function startServing(node: NodeState, unserved: readonly DirectoryConfig[]): number {
  const found: FoundImage[] = [];
  const retained: RetainedTree[] = [];
  for (const directory of unserved) {
    const { key } = directory;
    const scan = node.directories.scans.get(key);
    if (scan === undefined) continue;
    node.directories.scans.delete(key);
    reportScanProblems(node, scan.inventory);
    openLog(node, key, scan.inventory.log);
    scheduleRescan(node, key, scan.inventory, node.now);
    // Use only the scan results for this directory. Other directories may have running downloads, which would make
    // their results stale.
    found.push(...scan.inventory.found.filter(({ path }) => keyOf(path) === key));
    retained.push(...scan.inventory.kept.filter(({ path }) => keyOf(path) === key));
    for (const tree of scan.inventory.left ?? []) scheduleTreeDeletion(node, { ...tree, directory });
  }
  loadFoundImages(node, found);
  loadRetainedVersions(node, retained);
  for (const { key } of unserved) noteLoggedPaths(node, key);
  scheduleRoundNow(node.gossip, node.now);
  schedulePoll(node.runtime, node.now); // peers may have images that we are missing
  return found.length;
}

function scheduleRescan(node: NodeState, key: string, { unread }: DirectoryInventory, { mono }: Now): void {
  const { partlyRead } = node.directories;
  const since = partlyRead.get(key)?.since ?? mono;
  partlyRead.delete(key);
  if (unread.length === 0) return;
  partlyRead.set(key, { since, rescanAt: nextRescanAt(since, mono), unread });
}

function nextRescanAt(failingSince: MonoMs, now: MonoMs): MonoMs {
  return (now + Math.min(Math.max(RESCAN_MIN_MS, now - failingSince), RESCAN_MAX_MS)) as MonoMs;
}
/**
 * Limits of the delay before rescanning an unreadable directory. The delay equals the duration of the failure so far.
 */
const RESCAN_MIN_MS = 8_000;
const RESCAN_MAX_MS = 600_000;

/**
 * Takes a partly read directory out of service so that it is scanned again. Scanning a directory in use would mistake
 * its stages for leftovers. If some of its images are being served, this waits until the directory is readable and
 * idle. Called once per gossip round.
 */
export function rescanPartlyRead(node: NodeState): void {
  const { partlyRead, scans, failures } = node.directories;
  if (partlyRead.size === 0 || unservedDirectories(node).some(({ key }) => !failures.has(key))) return;
  const { directories } = node.config;
  for (const directory of directories) {
    const { key } = directory;
    const known = partlyRead.get(key);
    if (known === undefined || node.now.mono < known.rescanAt || isBusy(node, key)) continue;
    const isInUse = basesOf(node.catalog).some((base) => keyOf(base) === key);
    if (isInUse && (known.isReadable !== true || !isIdle(node, key))) continue;
    // Delete spare trees before the rescan. Deletion can be slow, and the directory is out of service during the
    // rescan.
    if (discardLineages(node, (each) => each.key === key)) continue;
    clearDirectoryProblems(node, key);
    node.directories.wanted ??= directories;
    const inventory = { found: [], kept: [], problems: [], unread: known.unread, complete: true };
    scans.set(key, { directory, inventory, scans: SCAN_RETRIES_MAX, at: node.now.mono });
    setDirectories(
      node,
      directories.filter((each) => each !== directory),
    );
    // The scan opens the log again. Left open, it would never be closed if a reload removed the directory meanwhile.
    if (!isInUse) return void closeLog(node, key);
    dropDirectory(node, directory);
    return cancelUnservedCleanups(node);
  }
}

/**
 * Returns true if a rescan would interrupt no upload, hook or canary release. Downloads of missing images restart by
 * themselves.
 */
function isIdle({ catalog, downloads, hooks, canary }: NodeState, key: string): boolean {
  const isRestoring = ({ path, pending }: Download): boolean =>
    isMissingAt(catalog, path) && getEntry(catalog, path).committed?.image === pending.image;
  const uploads = [...downloads.running.values()].filter((each) => !isRestoring(each));
  const paths = [...[...uploads, ...hooks.queue].map(({ path }) => path), ...hooks.running.keys()];
  return canary.running.size === 0 && paths.every((path) => keyOf(path) !== key);
}

function directorySubject(key: string): ProblemSubject {
  return `directory ${key}`;
}

export function reloadKeys(node: NodeState, keys: KeyRing): void {
  setUserKeys(node.auth, keys);
  node.directories.areKeysChecked = false;
  // Signatures that were rejected as unknown may be valid with the new keys.
  for (const { key } of node.config.directories) clearExpiringProblem(node, uploadKeysSubject(key));
  forgetUnsignedVersions(node.antiEntropy.catchUp);
  invalidateAllReconciled(node.antiEntropy);
}

/**
 * Reports names in `upload-keys` that have no key file. Like 0.6.12, we keep running without them. Runs only after a
 * change.
 */
export function checkKeyNames(node: NodeState): void {
  if (node.directories.areKeysChecked) return;
  node.directories.areKeysChecked = true;
  for (const { key, uploadKeys } of node.config.directories) {
    const absent = uploadKeys.filter(
      (name) => !node.auth.keys.named.has(name) && !node.auth.keys.ending.some((each) => each.name === name),
    );
    const subject = uploadKeysSubject(key);
    if (absent.length > 0) setProblem(node, subject, missingKeyProblem(key, absent));
    else if (!node.problems.expiring.has(subject)) setProblem(node, subject, null);
  }
}

function uploadKeysSubject(key: string): ProblemSubject {
  return `upload-keys of ${key}`;
}

function missingKeyProblem(directory: string, absent: readonly string[]): Problem {
  const withExtension = absent.filter((name) => name.endsWith(".key"));
  return withExtension.length > 0
    ? problemOf("key_name_has_extension", { directory, names: withExtension })
    : problemOf("key_file_missing", { directory, names: absent });
}
