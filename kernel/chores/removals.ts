/** Between retention and the rest of the node: the disk, the catalog, and what others are told. */
import { unreachable } from "../assert.ts";
import { setHidden, setWork } from "../catalog/catalog.ts";
import { type ImageId, type VPath, keyOf } from "../ids.ts";
import { dropCached } from "../index/cache.ts";
import type { KeepFile, ListPlace } from "../keep-list.ts";
import { next } from "../prng.ts";
import { judgeNext } from "../publish/publish.ts";
import { forgetContainedOf } from "../reconcile/state.ts";
import {
  type CollectOut,
  type CollectView,
  collect,
  foldersListed,
  indexDropped,
  indexesListed,
} from "../retention/indexes.ts";
import {
  type Removal,
  type RetentionOut,
  type RetentionView,
  keepListRead,
  listTrouble,
  look,
  removalEnded,
  removalFound,
  removalStuck,
} from "../retention/retention.ts";
import type { DiskResult } from "../storage/request.ts";
import { wordsOfDisk } from "../storage/words.ts";
import { againAt } from "./cleaning.ts";
import { keepOldTree } from "./old-trees.ts";
import { removalsOver } from "../problems/texts.ts";
import { happened } from "../node/facts.ts";
import { type NodeState, type Waiting, disk, trace } from "../node/state.ts";
import { problem } from "../problems/state.ts";

export function retain(node: NodeState): void {
  retentionOuts(node, look(node.retention, retentionView(node)));
  removalsOver(node);
}

function retentionView(node: NodeState): RetentionView {
  return {
    config: node.config,
    catalog: node.catalog,
    now: node.now,
    hasUpload: (path) => node.publish.turns.has(path),
  };
}

function retentionOuts(node: NodeState, outs: readonly RetentionOut[]): void {
  for (const each of outs) {
    switch (each.kind) {
      case "hide":
        setHidden(node.catalog, each.path, each.hidden);
        break;
      case "problem":
        problem(node, each.about, each.what);
        break;
      case "remove": {
        const stage = next(node.life.prng).toString(16);
        setWork(node.catalog, each.removal.path, "removing");
        askRemove(node, { kind: "remove", ...each.removal, stage, tries: 0 });
        break;
      }
      default:
        unreachable(each);
    }
  }
}

type Removing = Extract<Waiting, { kind: "remove" }>;

function askRemove(node: NodeState, waiting: Removing): void {
  const { path, directory, stage, version } = waiting;
  const floor = { timestamp: version.timestamp, image: version.image };
  disk(node, waiting, { kind: "remove", place: { path, root: directory.root }, floor, stage });
}

/**
 * The image is gone, or the disk has said why not. While it still stands at its name it is judged again; what is out of
 * sight is decided, so that it is tried until it is gone.
 */
export function removed(node: NodeState, waiting: Removing, result: DiskResult): void {
  const { path, directory, stage, tries } = waiting;
  const hasBegun = !result.ok && result.code === "removal_begun";
  // Also after a failure the tree may have that name already; the next removal of the path has another one.
  if (tries === 0) keepOldTree(node, { path, directory, stage });
  if (!result.ok && tries === 0) {
    const { code, detail } = result;
    trace(node, "disk_failed", { what: "remove", path, code, detail });
  }
  const told = result.ok || result.code === "state_changed" ? null : wordsOfDisk(result);
  problem(node, `removal of ${path}`, told);
  if (hasBegun) {
    node.chores.unremoved.push({ waiting: { ...waiting, tries: tries + 1 }, at: againAt(tries, node.now) });
    return retentionOuts(node, removalStuck(node.retention, path, retentionView(node)));
  }
  if (result.ok) happened(node, { kind: "removed", removal: waiting });
  removalOver(node, path);
}

function removalOver(node: NodeState, path: VPath): void {
  setWork(node.catalog, path, "none");
  const outs = removalEnded(node.retention, path, retentionView(node));
  retentionOuts(node, outs);
  judgeNext(node, path);
}

/** A start has found it decided, and could not end it. */
export function removeOn(node: NodeState, removal: Removal): void {
  setHidden(node.catalog, removal.path, true);
  setWork(node.catalog, removal.path, "removing");
  removalFound(node.retention, removal);
  const stage = next(node.life.prng).toString(16);
  node.chores.unremoved.push({ waiting: { kind: "remove", ...removal, stage, tries: 0 }, at: node.now.mono });
}

/** Once a round. Removals in a directory that is no longer configured wait for the next start that serves it. */
export function removeAgain(node: NodeState): void {
  for (const each of node.chores.unremoved.splice(0)) {
    const { path, directory } = each.waiting;
    const isServed = node.config.directories.some(
      ({ key, root }) => key === keyOf(path) && root === directory.root,
    );
    if (!isServed) removalOver(node, path);
    else if (each.at > node.now.mono) node.chores.unremoved.push(each);
    else askRemove(node, each.waiting);
  }
}

/** Indexes that nothing refers to go, now and then. */
export function collectIndexes(node: NodeState): void {
  if (node.chores.collect !== null && node.chores.unservedKeys.size === 0)
    collectOuts(node, collect(node.chores.collect, collectView(node)));
}

function collectView(node: NodeState): CollectView {
  return {
    now: node.now.mono,
    downloads: node.downloads.running.size,
    everyMs: node.config.limits.indexCollectMs,
    isNeeded: (image) =>
      node.chores.unservedKeys.size > 0 ||
      node.history.uses.has(image) ||
      node.catalog.uses.has(image) ||
      node.serving.indexWaiters.has(image) ||
      [...node.chores.perhapsHere.values()].includes(image) ||
      isComing(node, image),
  };
}

/** Its upload is judged, or its download has ended its catalog entry and not its work. */
function isComing(node: NodeState, image: ImageId): boolean {
  for (const { version } of node.publish.uploads.values()) if (version.image === image) return true;
  for (const { promised } of node.downloads.running.values()) if (promised.image === image) return true;
  return false;
}

function collectOuts(node: NodeState, outs: readonly CollectOut[]): void {
  for (const each of outs) {
    if (each.kind === "list_folders") {
      disk(node, { kind: "list_index_folders" }, { kind: "list_index_folders" });
      continue;
    }
    if (each.kind === "list") {
      disk(node, { kind: "list_indexes" }, { kind: "list_indexes", folder: each.folder });
      continue;
    }
    const { image } = each;
    dropCached(node.serving.indexes, image);
    disk(node, { kind: "drop_index", image }, { kind: "drop_index", image });
  }
}

export function collected(
  node: NodeState,
  waiting: Extract<Waiting, { kind: "list_index_folders" | "list_indexes" | "drop_index" }>,
  result: DiskResult,
): void {
  const { collect: state } = node.chores;
  if (state === null) return;
  const view = collectView(node);
  if (!result.ok)
    trace(node, "disk_failed", { what: waiting.kind, code: result.code, detail: result.detail });
  if (waiting.kind === "drop_index") {
    if (result.ok) trace(node, "index_dropped", { image: waiting.image });
    return collectOuts(node, indexDropped(state, view));
  }
  if (waiting.kind === "list_index_folders") {
    const folders = result.ok && result.value.kind === "folders" ? result.value.folders : null;
    return collectOuts(node, foldersListed(state, folders, view));
  }
  const images = result.ok && result.value.kind === "images" ? result.value.images : null;
  collectOuts(node, indexesListed(state, images, view));
}

/** What the operator wants to keep: what was refused before may be wanted now. */
export function keepListChanged(node: NodeState, place: ListPlace, file: KeepFile): void {
  const { key } = place;
  keepListRead(node.retention, place, file, { catalog: node.catalog, now: node.now });
  forgetContainedOf(node.reconcile, key);
  const directory = node.config.directories.find((each) => each.key === key);
  // Before the start has read the disk, the server does not know which images a line means.
  if (node.life.phase !== "running" || directory === undefined) return;
  problem(node, `keep list of ${key}`, listTrouble(node.retention, directory));
}
