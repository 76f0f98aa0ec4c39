/**
 * Restores the database to match the catalog after a failed write of an upload record or state file.
 *
 *   write fails -> upload rejected, catalog unchanged -> `revert_records`, with backoff until it succeeds
 *
 * A failed write may have been applied partly or fully, since a sync can fail after the rename. Left in place, it could
 * prevent a running download from committing, because its upload record was overwritten. The signature of a rejected
 * upload could also block versions that the catalog accepts.
 *
 * Each attempt is built from the current catalog. It must not start while a write is in flight that the catalog does
 * not reflect yet, or it would undo that write. Later writes queue behind it on the path's lock.
 */
import { canaryFieldOf } from "../../releases/canary/commit-gate.ts";
import { getEntry, isChangingTree } from "../../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { stateOf, newestOf } from "../../../reconciliation/version.ts";
import { nextRetryAt } from "../../maintenance/gc/delete-queue.ts";
import { directoryFor } from "../../../boundary/config.ts";
import type { ImageId, VPath } from "../../../core/model/ids.ts";
import { requestDisk, type NodeState, logDiskFailure } from "../../state/node-state.ts";
import type { DiskRequest, ImageLocation } from "../../../storage/disk-requests.ts";
import type { DiskFailure, PendingRevert } from "../../state/replication/admission.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { isRescanning } from "../../state/maintenance/directories.ts";

/**
 * Maximum number of paths whose database files await a revert after a failed write. Any further paths are corrected at
 * the next startup.
 */
export const PENDING_REVERTS_MAX = 10_000;
/**
 * Limit, per path, on each of the two lists that a pending revert keeps: stages of rejected uploads, and images with
 * rejected signatures.
 */
const REJECTED_PER_PATH_MAX = 64;
/** Error codes that a storage routine returns before writing anything, so that there is nothing to revert. */
const CODES_WITHOUT_WRITE: readonly string[] = [
  "already_exists",
  "older_than_present",
  "images_of_other_levels",
];

/**
 * The write that failed: a new download's upload record, or additional signatures of a committed or downloading image.
 */
export type FailedWrite = { readonly stage: string } | { readonly resignedImage: ImageId };

export function scheduleRevert(
  node: NodeState,
  path: VPath,
  write: FailedWrite,
  failure: DiskFailure | null,
): void {
  const { reverts } = node.admission;
  const before = reverts.get(path);
  if (failure !== null && CODES_WITHOUT_WRITE.includes(failure.code)) return;
  if (before === undefined && reverts.size >= PENDING_REVERTS_MAX) return;
  const revert = before ?? createRevert(node, failure);
  if ("stage" in write) addBounded(revert.refusedStages, write.stage);
  else addBounded(revert.resignedImages, write.resignedImage);
  revert.isOutdated = revert.isRunning;
  revert.retryAt = node.now.mono;
  reverts.set(path, revert);
  startRevert(node, path, revert);
}

function createRevert({ now }: NodeState, failure: DiskFailure | null): PendingRevert {
  const progress = { failure, attempts: 0, retryAt: now.mono, isRunning: false, isOutdated: false };
  return { refusedStages: [], resignedImages: [], ...progress };
}

function addBounded<Item>(items: Item[], item: Item): void {
  if (!items.includes(item)) items.push(item);
  if (items.length > REJECTED_PER_PATH_MAX) items.shift();
}

/** Retries the pending reverts whose backoff has expired. Called once per gossip round. */
export function retryReverts(node: NodeState): void {
  for (const [path, revert] of node.admission.reverts) startRevert(node, path, revert);
}

function startRevert(node: NodeState, path: VPath, revert: PendingRevert): void {
  if (revert.isRunning || revert.retryAt > node.now.mono || isWriteInFlight(node, path)) return;
  const directory = directoryFor(node.config, path);
  if (typeof directory === "string") {
    // The directory is no longer served. If it returns, its catalog entries are loaded from the database anyway.
    node.admission.reverts.delete(path);
    return;
  }
  if (isRescanning(node.directories, directory.key)) return;
  revert.isRunning = true;
  const request = buildRequest(node, { path, root: directory.root }, revert);
  requestDisk(node, { kind: "revert_records", path }, request);
}

function isWriteInFlight({ catalog, admission }: NodeState, path: VPath): boolean {
  const [ticket] = admission.queues.get(path) ?? [];
  return isChangingTree(getEntry(catalog, path)) || (ticket !== undefined && admission.storing.has(ticket));
}

function buildRequest(node: NodeState, location: ImageLocation, revert: PendingRevert): DiskRequest {
  const { path } = location;
  const { committed, pending } = getEntry(node.catalog, path);
  const { published, floor } = sparseMetadataAt(node.catalog.sparse, path);
  return {
    kind: "revert_records",
    place: location,
    committed: committed && { state: stateOf(committed), ...canaryFieldOf(node, path, committed) },
    pending: pending && {
      state: stateOf(pending),
      stage: pending.stage,
      mode: pending.mode,
      ...canaryFieldOf(node, path, pending),
    },
    published: newestOf([committed, published, floor]),
    refusedStages: [...revert.refusedStages],
    resignedImages: [...revert.resignedImages],
  };
}

export function handleRevertResult(node: NodeState, path: VPath, result: DiskResult): void {
  const revert = node.admission.reverts.get(path);
  if (revert === undefined) return;
  const { isOutdated } = revert;
  revert.isRunning = false;
  revert.isOutdated = false;
  if (!result.ok) {
    if (revert.attempts === 0) logDiskFailure(node, "revert_records", result, path);
    revert.failure = result;
    revert.retryAt = nextRetryAt(revert.attempts++, node.now);
  } else if (isOutdated) startRevert(node, path, revert);
  else node.admission.reverts.delete(path);
}

/**
 * Replaces a commit's `stage_incomplete` error with the underlying disk error while a revert is pending. A commit
 * returns `stage_incomplete` if its upload record is missing, and a few of those abort the download, whereas a disk
 * error is retried indefinitely.
 */
export function attributeToPendingRevert(node: NodeState, path: VPath, result: DiskResult): DiskResult {
  const revert =
    result.ok || result.code !== "stage_incomplete" ? undefined : node.admission.reverts.get(path);
  if (revert === undefined) return result;
  revert.retryAt = node.now.mono;
  return revert.failure === null ? result : { ...revert.failure, isBeforeSwitch: true };
}
