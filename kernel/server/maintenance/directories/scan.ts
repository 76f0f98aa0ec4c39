/**
 * Scans directories, one at a time, and loads the results into the catalog. `state/maintenance/directories.ts` has the
 * states.
 *
 * A scan completes interrupted commits and deletes every stage that it does not recognise, so nothing may change a path
 * of the directory while it runs.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { type DirectoryConfig, settingsOf } from "../../../boundary/config.ts";
import type { VPath } from "../../../core/model/ids.ts";
import { resumeDirectory } from "./after-scan.ts";
import { nextScanAt, mergeScans } from "./retry-scan.ts";
import { SCAN_FINISHED, scanDueAt } from "../../state/maintenance/directories.ts";
import { logProblemChanges } from "../../monitoring/problems/logging.ts";
import { openLog } from "../../records/log-store.ts";
import { nextUint32 } from "../../../core/base/prng.ts";
import { diskFailureOf, failStartup, loadInventories } from "./startup-recovery.ts";
import { type NodeState, requestDisk, enterPhase, scheduleSweep, logEvent } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import {
  applyDirectories,
  directorySubject,
  isSameLocation,
  setDirectories,
  nextRescanAt,
} from "./reload.ts";
import { applyRescan, isBusy, recordCompleteness } from "./rescan.ts";
import { beginJoinAfterReload, beginJoinIfEmpty } from "../../replication/anti-entropy/join.ts";

/** Starts the next scan that is due, once its directory has no pending work. */
export function scanNextDirectory(node: NodeState): void {
  const { states, wanted, paths } = node.directories;
  if (node.runtime.phase === "running" && wanted?.length === paths.size) node.directories.wanted = null;
  const due = configuredDirectories(node).filter(({ key }) => node.now.mono >= scanDueAt(states.get(key)));
  // Each scan tests whether the file system supports atomic exchange, and two such tests in the same directory would conflict.
  if (due.length === 0 || isScanning(node)) return;
  const directory = due.find(({ key }) => !isBusy(node, key));
  if (directory === undefined) return;
  const { key, root, numLevels } = directory;
  if (directory.versions === undefined) node.directories.linked.delete(root);
  else node.directories.linked.set(root, directory);
  const tag = nextUint32(node.runtime.prng).toString(16);
  const { mtimeStepMs } = settingsOf(node.config.settings, key);
  const step = mtimeStepMs === undefined ? {} : { mtimeStepMs };
  requestDisk(
    node,
    { kind: "adopt", directory },
    { kind: "adopt", key, root, numLevels, tag, leftEntriesMin: node.config.limits.spareEntriesMin, ...step },
  );
}

export function isScanning({ runtime }: NodeState): boolean {
  for (const { kind } of runtime.operations.waiting.values())
    if (kind === "adopt" || kind === "recover") return true;
  return false;
}

/** A reload that arrives during startup takes effect only afterwards. */
function configuredDirectories({ config, directories, runtime }: NodeState): readonly DirectoryConfig[] {
  return runtime.phase === "starting" ? config.directories : (directories.wanted ?? config.directories);
}

export function handleDirectoryScan(node: NodeState, requested: DirectoryConfig, result: DiskResult): void {
  const { states } = node.directories;
  const directory = configuredDirectories(node).find((each) => isSameLocation(each, requested));
  const [{ key, root }, state] = [requested, states.get(requested.key)];
  if (directory === undefined || state === undefined) return; // The configuration has changed during the scan.
  const scanned = result.ok && result.value.kind === "adopted" ? result.value : undefined;
  if (state.kind === "rescanning") return applyRescan(node, directory, state, scanned);
  const isStarting = node.runtime.phase === "starting";
  const before = state.kind === "retrying" ? state : undefined;
  const after = scanned ?? before?.inventory;
  if (after === undefined) {
    const failure = diskFailureOf(result);
    const since = state.kind === "unusable" ? state.since : node.now.mono;
    const dueAt = isStarting ? SCAN_FINISHED : nextRescanAt(since, node.now.mono);
    states.set(key, { kind: "unusable", ...failure, since, dueAt });
    if (isStarting) return finishStartup(node);
    const fields = { place: root, error: failure.code, detail: failure.detail };
    return setProblem(node, directorySubject(key), problemOf("directory_unusable", fields));
  }
  if (state.kind === "unusable") setProblem(node, directorySubject(key), null);
  const inventory = before === undefined ? after : mergeScans(before.inventory, after);
  const attempts = before?.attempts ?? 0;
  const dueAt = nextScanAt(node, inventory, attempts);
  states.set(key, { kind: "retrying", directory, inventory, attempts: attempts + 1, dueAt });
  if (isStarting) return finishStartup(node);
  if (dueAt !== SCAN_FINISHED) return;
  const isServed = (each: DirectoryConfig): boolean =>
    each.key === key || node.directories.paths.has(`/${each.key}` as VPath);
  setDirectories(node, configuredDirectories(node).filter(isServed));
  const images = startServing(node, [directory]);
  beginJoinAfterReload(node);
  resumeDirectory(node, directory, images);
}

/**
 * Finishes startup once every directory is scanned. All are served at once, or peers would think that the others are
 * not configured.
 */
export function finishStartup(node: NodeState): void {
  const { wasClean, wanted } = node.directories;
  const { directories } = node.config;
  const states = [...node.directories.states.values()];
  if (node.runtime.phase !== "starting" || states.some((each) => scanDueAt(each) !== SCAN_FINISHED)) return;
  const reasons = states.filter((each) => each.kind === "unusable");
  const [first] = reasons;
  if (first !== undefined)
    return failStartup(node, { code: first.code, detail: reasons.map(({ detail }) => detail).join("; ") });
  enterPhase(node.runtime, "running");
  const images = startServing(node, directories);
  beginJoinIfEmpty(node);
  if (wasClean === false && images > 0) logEvent(node, "last_run_cut", { images });
  scheduleSweep(node.runtime, node.now.mono);
  logProblemChanges(node); // log startup problems before `recovered`
  logEvent(node, "recovered", { images: node.catalog.images, downloads: node.downloads.running.size });
  node.effects.push({ kind: "ready" });
  if (wanted !== null) applyDirectories(node, wanted); // apply a reload that arrived during startup
}

/** Loads the finished scans of these directories. Returns the number of images found. */
function startServing(node: NodeState, directories: readonly DirectoryConfig[]): number {
  const scans = directories.flatMap((directory) => {
    const state = node.directories.states.get(directory.key);
    return state?.kind === "retrying" ? { directory, inventory: state.inventory } : [];
  });
  for (const { directory, inventory } of scans) {
    recordCompleteness(node, directory.key, inventory.unread[0]?.what, node.now.mono);
    openLog(node, directory.key, inventory.log);
  }
  return loadInventories(node, scans);
}
