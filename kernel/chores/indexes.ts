/**
 * Collection of index files that no image needs any more.
 *
 *   due -> which folders there are -> one is listed -> what nothing refers to is dropped, a few at a time -> the next -> done
 *
 * References to an index are looked up when it is to be dropped. A download that needs it later fetches it again,
 * since drop, store and load of one index exclude each other on the disk.
 *
 * Several paths may have the same image, so an index cannot simply go with its path.
 */
import type { ImageId, MonoMs } from "../ids.ts";
import { dropCached } from "../index/cache.ts";
import { disk, type NodeState, trace, type Waiting } from "../node/state.ts";
import type { DiskResult } from "../storage/request.ts";
import type { CollectState } from "./state.ts";

const DROPS_AT_ONCE = 16;
/** 0.6.12's: so many images gone bring the next turn forward, and so many downloads hold it back. */
const GONE_MAX = 100;
const DOWNLOADS_MAX = 5;
/** A turn lists all indexes, so each image puts it off by so many bytes: its cost for an upload does not grow with their number. */
const BYTES_FOR_IMAGE = 1_024;

/** Once a round: begins a turn that is due. */
export function collectIndexes(node: NodeState): void {
  const { collect: state, unservedKeys } = node.chores;
  if (state === null || unservedKeys.size > 0 || state.open > 0 || state.folders !== null) return;
  const bytesMax = node.config.limits.indexCollectBytes + node.catalog.uses.size * BYTES_FOR_IMAGE;
  const isDue = node.now.mono >= state.nextAt || state.gone > GONE_MAX || state.storedBytes > bytesMax;
  if (!isDue || node.downloads.running.size >= DOWNLOADS_MAX) return;
  state.gone = 0;
  state.storedBytes = 0;
  state.nextAt = (node.now.mono + node.config.limits.indexCollectMs) as MonoMs;
  state.folders = [];
  state.open = 1;
  disk(node, { kind: "list_index_folders" }, { kind: "list_index_folders" });
}

/** Nothing is dropped from a folder that could not be read. */
export function collected(
  node: NodeState,
  waiting: Extract<Waiting, { kind: "list_index_folders" | "list_indexes" | "drop_index" }>,
  result: DiskResult,
): void {
  const { collect: state } = node.chores;
  if (state === null) return;
  state.open -= 1;
  if (!result.ok)
    trace(node, "disk_failed", { what: waiting.kind, code: result.code, detail: result.detail });
  else if (waiting.kind === "drop_index") trace(node, "index_dropped", { image: waiting.image });
  else if (result.value.kind === "folders") state.folders = result.value.folders.toReversed();
  else if (result.value.kind === "images")
    for (const image of result.value.images) if (!isNeeded(node, image)) state.waiting.push(image);
  goOn(node, state);
}

/** Drops the indexes that wait; when none does, lists the next folder. */
function goOn(node: NodeState, state: CollectState): void {
  while (state.open < DROPS_AT_ONCE) {
    const image = state.waiting.pop();
    if (image === undefined) break;
    if (isNeeded(node, image)) continue;
    state.open += 1;
    dropCached(node.serving.indexes, image);
    disk(node, { kind: "drop_index", image }, { kind: "drop_index", image });
  }
  if (state.open > 0) return;
  const folder = state.folders?.pop();
  if (folder === undefined) state.folders = null;
  else {
    state.open = 1;
    disk(node, { kind: "list_indexes" }, { kind: "list_indexes", folder });
  }
}

function isNeeded(node: NodeState, image: ImageId): boolean {
  return (
    node.chores.unservedKeys.size > 0 ||
    node.history.uses.has(image) ||
    node.catalog.uses.has(image) ||
    node.serving.indexWaiters.has(image) ||
    [...node.chores.perhapsHere.values()].includes(image) ||
    isComing(node, image) ||
    isCompared(node, image)
  );
}

/** A command `after` is told what has changed since this version. */
function isCompared({ hooks }: NodeState, image: ImageId): boolean {
  const dues = [...hooks.due, ...Array.from(hooks.running.values(), ({ due }) => due)];
  return dues.some((due) => due.kind === "after" && due.old === image);
}

/** Its upload is judged, or its download has ended its catalog entry and not its work. */
function isComing(node: NodeState, image: ImageId): boolean {
  for (const { version } of node.publish.uploads.values()) if (version.image === image) return true;
  for (const { promised } of node.downloads.running.values()) if (promised.image === image) return true;
  return false;
}
