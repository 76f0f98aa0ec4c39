/**
 * Garbage collection of index files that no image refers to.
 *
 *   pass is due -> list the index directories -> list one -> delete its unused indexes in batches -> list the next
 *
 * Several paths may share an image, so an index cannot simply be deleted with its path. References are checked again
 * just before each deletion. Deleting, storing and loading the same index are mutually exclusive on the disk, so a
 * download that needs it later simply fetches it again.
 */
import type { ImageId, MonoMs } from "../../../core/model/ids.ts";
import { evictIndex } from "../../../core/index/cache.ts";
import {
  requestDisk,
  type NodeState,
  logEvent,
  type PendingOperation,
  logDiskFailure,
} from "../../state/node-state.ts";
import type { IndexGcState } from "../../state/maintenance/gc.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

export const CONCURRENT_DELETES_MAX = 16;
/**
 * As in 0.6.12, more than `REMOVED_IMAGES_MAX` removed images trigger an early collection, and `DOWNLOADS_MAX` running downloads
 * postpone it.
 */
const REMOVED_IMAGES_MAX = 100;
const DOWNLOADS_MAX = 5;
/**
 * Each stored image raises the collection threshold by this many bytes. A pass lists all indexes, so this keeps the
 * cost per upload constant.
 */
const BYTES_PER_IMAGE = 1_024;
/** Tiny indexes would take 16,000 versions to reach the size threshold, and also stay cached in memory until they are deleted. */
const STORED_INDEXES_MAX = 1_000;

/** Starts an index garbage collection pass if one is due. Called once per gossip round. */
export function collectIndexes(node: NodeState): void {
  const { indexGc: state, unservedKeys } = node.gc;
  if (state === null || unservedKeys.size > 0 || state.inFlight > 0 || state.directories !== null) return;
  const bytesMax = node.config.limits.indexCollectBytes + node.catalog.refCounts.size * BYTES_PER_IMAGE;
  const isDue =
    node.now.mono >= state.nextAt ||
    state.removedImages > REMOVED_IMAGES_MAX ||
    state.storedBytes > bytesMax ||
    state.storedIndexes > STORED_INDEXES_MAX + node.catalog.refCounts.size;
  if (!isDue || node.downloads.running.size >= DOWNLOADS_MAX) return;
  state.removedImages = 0;
  state.storedBytes = 0;
  state.storedIndexes = 0;
  state.nextAt = (node.now.mono + node.config.limits.indexCollectMs) as MonoMs;
  state.directories = [];
  state.inFlight = 1;
  requestDisk(node, { kind: "list_index_folders" }, { kind: "list_index_folders" });
}

/**
 * Handles the result of a disk request made by index garbage collection. Nothing is deleted from a directory that could
 * not be listed.
 */
export function handleIndexGcResult(
  node: NodeState,
  waiting: Extract<PendingOperation, { kind: "list_index_folders" | "list_indexes" | "drop_index" }>,
  result: DiskResult,
): void {
  const { indexGc: state } = node.gc;
  if (state === null) return;
  state.inFlight -= 1;
  if (!result.ok) logDiskFailure(node, waiting.kind, result);
  else if (waiting.kind === "drop_index") logEvent(node, "index_dropped", { image: waiting.image });
  else if (result.value.kind === "folders") state.directories = result.value.folders.toReversed();
  else if (result.value.kind === "images")
    for (const image of result.value.images) if (!isNeeded(node, image)) state.waiting.push(image);
  continueCollection(node, state);
}

/** Deletes the queued indexes, and lists the next index directory when the queue is empty. */
function continueCollection(node: NodeState, state: IndexGcState): void {
  while (state.inFlight < CONCURRENT_DELETES_MAX) {
    const image = state.waiting.pop();
    if (image === undefined) break;
    if (isNeeded(node, image)) continue;
    state.inFlight += 1;
    evictIndex(node.serving.indexes, image);
    requestDisk(node, { kind: "drop_index", image }, { kind: "drop_index", image });
  }
  if (state.inFlight > 0) return;
  const directory = state.directories?.pop();
  if (directory === undefined) state.directories = null;
  else {
    state.inFlight = 1;
    requestDisk(node, { kind: "list_indexes" }, { kind: "list_indexes", folder: directory });
  }
}

function isNeeded(node: NodeState, image: ImageId): boolean {
  return (
    node.gc.unservedKeys.size > 0 ||
    node.history.uses.has(image) ||
    node.catalog.refCounts.has(image) ||
    node.serving.indexWaiters.has(image) ||
    isInFlight(node, image) ||
    isNeededByHook(node, image)
  );
}

/** Returns true if a queued, running or future `after` hook needs this image's index to compute its list of changed files. */
function isNeededByHook({ hooks }: NodeState, image: ImageId): boolean {
  const jobs = [...hooks.queue, ...hooks.running.map(({ job }) => job)];
  return (
    jobs.some((due) => due.kind === "after" && due.old === image) ||
    hooks.running.some(({ subject, request }) => request !== null && subject.image === image) ||
    [...hooks.persisted.values()].some(({ notified }) => notified === image)
  );
}

/** Returns true if an upload of the image is being admitted or downloaded. A download can outlive its catalog entry. */
function isInFlight(node: NodeState, image: ImageId): boolean {
  for (const { version } of node.admission.uploads.values()) if (version.image === image) return true;
  for (const { pending } of node.downloads.running.values()) if (pending.image === image) return true;
  return false;
}
