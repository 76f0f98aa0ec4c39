/**
 * Garbage collection of index files that no image refers to.
 *
 *   pass is due -> list the index directories -> list one -> delete its unused indexes in batches -> list the next
 *
 * Several paths may share an image, so an index cannot simply be deleted with its path. References are checked again
 * just before each deletion. Deleting, storing and loading the same index are mutually exclusive on the disk, so a
 * download that needs it later simply fetches it again.
 */
import type { ImageId, MonoMs } from "../ids.ts";
import { dropCached } from "../index/cache.ts";
import { disk, type NodeState, trace, type Waiting } from "../node/state.ts";
import type { DiskResult } from "../storage/request.ts";
import type { CollectState } from "./state.ts";

const DROPS_AT_ONCE = 16;
/**
 * As in 0.6.12, more than `GONE_MAX` removed images trigger an early collection, and `DOWNLOADS_MAX` running downloads
 * postpone it.
 */
const GONE_MAX = 100;
const DOWNLOADS_MAX = 5;
/**
 * Each stored image raises the collection threshold by this many bytes. A pass lists all indexes, so this keeps the
 * cost per upload constant.
 */
const BYTES_FOR_IMAGE = 1_024;

/** Starts an index garbage collection pass if one is due. Called once per gossip round. */
export function collectIndexes(node: NodeState): void {
  const { indexGc: state, unservedKeys } = node.gc;
  if (state === null || unservedKeys.size > 0 || state.inFlight > 0 || state.directories !== null) return;
  const bytesMax = node.config.limits.indexCollectBytes + node.catalog.refCounts.size * BYTES_FOR_IMAGE;
  const isDue = node.now.mono >= state.nextAt || state.removedImages > GONE_MAX || state.storedBytes > bytesMax;
  if (!isDue || node.downloads.running.size >= DOWNLOADS_MAX) return;
  state.removedImages = 0;
  state.storedBytes = 0;
  state.nextAt = (node.now.mono + node.config.limits.indexCollectMs) as MonoMs;
  state.directories = [];
  state.inFlight = 1;
  disk(node, { kind: "list_index_folders" }, { kind: "list_index_folders" });
}

/** Handles a disk result of index collection. Nothing is deleted from a directory that could not be listed. */
export function collected(
  node: NodeState,
  waiting: Extract<Waiting, { kind: "list_index_folders" | "list_indexes" | "drop_index" }>,
  result: DiskResult,
): void {
  const { indexGc: state } = node.gc;
  if (state === null) return;
  state.inFlight -= 1;
  if (!result.ok)
    trace(node, "disk_failed", { what: waiting.kind, code: result.code, detail: result.detail });
  else if (waiting.kind === "drop_index") trace(node, "index_dropped", { image: waiting.image });
  else if (result.value.kind === "folders") state.directories = result.value.folders.toReversed();
  else if (result.value.kind === "images")
    for (const image of result.value.images) if (!isNeeded(node, image)) state.waiting.push(image);
  goOn(node, state);
}

/** Deletes the queued indexes, and lists the next index directory when the queue is empty. */
function goOn(node: NodeState, state: CollectState): void {
  while (state.inFlight < DROPS_AT_ONCE) {
    const image = state.waiting.pop();
    if (image === undefined) break;
    if (isNeeded(node, image)) continue;
    state.inFlight += 1;
    dropCached(node.serving.indexes, image);
    disk(node, { kind: "drop_index", image }, { kind: "drop_index", image });
  }
  if (state.inFlight > 0) return;
  const folder = state.directories?.pop();
  if (folder === undefined) state.directories = null;
  else {
    state.inFlight = 1;
    disk(node, { kind: "list_indexes" }, { kind: "list_indexes", folder });
  }
}

function isNeeded(node: NodeState, image: ImageId): boolean {
  return (
    node.gc.unservedKeys.size > 0 ||
    node.history.uses.has(image) ||
    node.catalog.refCounts.has(image) ||
    node.serving.indexWaiters.has(image) ||
    [...node.gc.uncertainCommits.values()].includes(image) ||
    isComing(node, image) ||
    isCompared(node, image)
  );
}

/** Returns true if a queued or running `after` hook needs this image's index to compute its list of changed files. */
function isCompared({ hooks }: NodeState, image: ImageId): boolean {
  const dues = [...hooks.queue, ...Array.from(hooks.running.values(), ({ job: due }) => due)];
  return dues.some((due) => due.kind === "after" && due.old === image);
}

/** Returns true if an upload of the image is being admitted or downloaded. A download can outlive its catalog entry. */
function isComing(node: NodeState, image: ImageId): boolean {
  for (const { version } of node.admission.uploads.values()) if (version.image === image) return true;
  for (const { pending: promised } of node.downloads.running.values()) if (promised.image === image) return true;
  return false;
}
