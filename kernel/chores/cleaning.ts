/** What is left on a disk and not wanted any more is deleted; when the disk says no, again and again, each time later. */
import type { About } from "../about.ts";
import { type MonoMs, type Now, type VPath, keyOf } from "../ids.ts";
import type { DiskResult } from "../storage/request.ts";
import { wordsOfDisk } from "../storage/words.ts";
import type { Cleanup } from "./state.ts";
import { type NodeState, type Waiting, disk, trace } from "../node/state.ts";
import { problem } from "../problems/state.ts";

const AGAIN_MS = 1_000;
const AGAIN_MS_MAX = 60_000; // a disk that was mended is used again within a minute

/** When the disk is asked once more, after so many times. */
export function againAt(tries: number, now: Now): MonoMs {
  return (now.mono + Math.min(AGAIN_MS * 2 ** Math.min(tries, 10), AGAIN_MS_MAX)) as MonoMs;
}

/** Beyond that the next start finds it. */
const UNCLEANED_MAX = 10_000;

/** `what`: for the log. */
export function cleanUp(node: NodeState, what: string, request: Cleanup, tries = 0): void {
  disk(node, { kind: "cleanup", what, path: request.place.path, request, tries }, request);
}

export function cleaned(
  node: NodeState,
  waiting: Extract<Waiting, { kind: "cleanup" }>,
  result: DiskResult,
): void {
  const { what, path, request, tries } = waiting;
  const isMore = node.chores.uncleaned.some((each) => each.request.place.path === path);
  if (result.ok) return isMore ? undefined : problem(node, aboutCleanup(path), null);
  const { code, detail } = result;
  if (tries === 0) trace(node, "disk_failed", { what, path, code, detail }); // once: it is tried for as long as it takes
  // It belongs to an upload record, and stays.
  if (code === "stage_incomplete" && !isMore) problem(node, aboutCleanup(path), null);
  if (code === "stage_incomplete" || node.chores.uncleaned.length >= UNCLEANED_MAX) return;
  if (!isServed(node, request)) return problem(node, aboutCleanup(path), null);
  problem(node, aboutCleanup(path), `${wordsOfDisk(result)}; the server retries until it is deleted`);
  node.chores.uncleaned.push({ what, request, tries: tries + 1, at: againAt(tries, node.now) });
}

/** Once a round. */
export function cleanAgain(node: NodeState): void {
  if (node.chores.uncleaned.length === 0) return;
  for (const each of node.chores.uncleaned.splice(0)) {
    if (each.at > node.now.mono) node.chores.uncleaned.push(each);
    else cleanUp(node, each.what, each.request, each.tries);
  }
}

/** Drops the cleanups of directories that are not served any more: the next server of a directory may resume its stages. */
export function leaveCleanups(node: NodeState): void {
  for (const each of node.chores.uncleaned.splice(0)) {
    if (isServed(node, each.request)) node.chores.uncleaned.push(each);
    else problem(node, aboutCleanup(each.request.place.path), null);
  }
}

function isServed({ config }: NodeState, { place: { path, root } }: Cleanup): boolean {
  return config.directories.some((each) => each.key === keyOf(path) && each.root === root);
}

function aboutCleanup(path: VPath): About {
  return `cleanup of ${path}`;
}
