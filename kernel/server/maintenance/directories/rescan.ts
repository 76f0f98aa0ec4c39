/**
 * Scans a partly read directory again, without taking it out of service.
 *
 *   partly_read -> readable and idle -> rescanning -> the result is merged into the catalog
 *
 * Readers and watchers notice nothing. Uploads, repairs, removals and writes of the log check `isRescanning`, and wait.
 */
import { basesOf, getEntry, isMissingAt, setTreeState } from "../../../reconciliation/catalog.ts";
import { discardRecyclingRecords } from "../gc/tree-recycling.ts";
import type { Download } from "../../../block-scheduling/download-state.ts";
import type { DirectoryConfig } from "../../../boundary/config.ts";
import { type MonoMs, type VPath, keyOf } from "../../../core/model/ids.ts";
import { emitDomainEvent } from "../../dispatch/domain-events.ts";
import { resumeDirectory } from "./after-scan.ts";
import { evaluateQueuedUploads } from "../../replication/admission/admission.ts";
import { isRescanning, type DirectoryState } from "../../state/maintenance/directories.ts";
import { clearScanProblems } from "../../monitoring/problems/image-problems.ts";
import { openLog } from "../../records/log-store.ts";
import { loadInventories } from "./startup-recovery.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { FoundImage, DirectoryInventory } from "../../../storage/disk-results.ts";
import { resolveMissing } from "../scrub/missing-paths.ts";
import { compareVersions } from "../../../reconciliation/version.ts";
import { nextRescanAt } from "./reload.ts";
import { pathStateAt } from "../../state/path-state.ts";

/** @param unread describes the first part that the directory's scan could not read */
export function recordCompleteness(
  { directories: { states }, now }: NodeState,
  key: string,
  unread: string | undefined,
  since: MonoMs,
  isReadable = false,
): void {
  if (unread === undefined) states.delete(key);
  else
    states.set(key, { kind: "partly_read", since, unread, dueAt: nextRescanAt(since, now.mono), isReadable });
}

/** Begins a rescan that is due. A directory with known paths must be readable and idle. Called once per gossip round. */
export function rescanPartlyRead(node: NodeState): void {
  const { states } = node.directories;
  // Uploads would wait for the other directory's scan too.
  if (
    states.size === 0 ||
    [...states.values()].some(({ kind }) => kind !== "partly_read" && kind !== "unusable")
  )
    return;
  for (const directory of node.config.directories) {
    const { key } = directory;
    const state = states.get(key);
    if (state?.kind !== "partly_read" || node.now.mono < state.dueAt || isBusy(node, key)) continue;
    const isInUse = basesOf(node.catalog).some((base) => keyOf(base) === key);
    if (isInUse && (!state.isReadable || !isIdle(node, key))) continue;
    // The scan would delete the spare trees, which can be slow.
    if (discardRecyclingRecords(node, (each) => each.key === key)) continue;
    const knownStages = new Set(
      [...node.history.retained].flatMap(([path, versions]) =>
        versions.map(({ stage }) => `${path} ${stage}`),
      ),
    );
    states.set(key, { kind: "rescanning", since: state.since, unread: state.unread, knownStages });
    return emitDomainEvent(node, { kind: "rescan_started", directory });
  }
}

/** Returns true if the directory has work that a scan must wait for. During a rescan, reads continue and uploads wait for it. */
export function isBusy(node: NodeState, key: string): boolean {
  const isInDirectory = ({ path }: { readonly path: VPath }): boolean => keyOf(path) === key;
  const operations = [...node.runtime.operations.waiting.values()].filter((each) =>
    each.kind === "save_log" ? each.key === key : "path" in each && isInDirectory(each),
  );
  if (isRescanning(node.directories, key)) return operations.some(({ kind }) => kind === "cleanup");
  const work = [...node.admission.uploads.values(), ...node.retention.running.values(), ...node.gc.oldTrees];
  return operations.length > 0 || work.some(isInDirectory);
}

/**
 * Returns true if a rescan would interrupt no upload, hook or canary release. Downloads of missing images restart by
 * themselves.
 */
function isIdle({ catalog, downloads, hooks, canary }: NodeState, key: string): boolean {
  const isRestoring = ({ path, pending }: Download): boolean =>
    isMissingAt(catalog, path) && getEntry(catalog, path).committed?.image === pending.image;
  const uploads = [...downloads.running.values()].filter((each) => !isRestoring(each));
  const paths = [...uploads, ...hooks.queue, ...hooks.running.map(({ job }) => job)].map(({ path }) => path);
  return canary.running.size === 0 && paths.every((path) => keyOf(path) !== key);
}

/** Merges a rescan into the catalog. `inventory` is undefined if the scan has failed. */
export function applyRescan(
  node: NodeState,
  directory: DirectoryConfig,
  { since, unread, knownStages }: Extract<DirectoryState, { kind: "rescanning" }>,
  inventory: DirectoryInventory | undefined,
): void {
  const { key } = directory;
  if (inventory !== undefined) recordCompleteness(node, key, inventory.unread[0]?.what, since);
  else recordCompleteness(node, key, unread, since, true); // The check that has passed does not run again.
  if (node.runtime.phase !== "running") return;
  if (inventory !== undefined) {
    clearScanProblems(node, directory);
    if (node.records.directories.get(key)?.isReadable !== true) openLog(node, key, inventory.log);
    for (const found of inventory.found) forgetOutdatedVersion(node, directory, found);
    // A known version may have been dropped during the scan.
    const kept = inventory.kept.filter(({ path, stage }) => !knownStages.has(`${path} ${stage}`));
    const images = loadInventories(node, [{ directory, inventory: { ...inventory, kept } }]);
    resumeDirectory(node, directory, images);
  }
  evaluateQueuedUploads(node);
}

/** The earlier scan may have taken an unreadable tree for missing or unidentified, or overlooked a removal that this one has completed. */
function forgetOutdatedVersion(
  node: NodeState,
  directory: DirectoryConfig,
  { path, committed, floor, isOther }: FoundImage,
): void {
  const version = getEntry(node.catalog, path).committed;
  if (version === null) return;
  if (committed === null && floor !== null && compareVersions(version, floor) <= 0)
    emitDomainEvent(node, { kind: "removed", removal: { path, directory, version } });
  else if (committed !== null && isMissingAt(node.catalog, path)) resolveMissing(node, path);
  else if (!isOther && pathStateAt(node, path).kind === "unidentified")
    setTreeState(node.catalog, path, "as_recorded");
}
