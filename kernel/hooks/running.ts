/**
 * The hook queue. It treats all kinds of hook alike, and delegates the specifics to `HANDLERS`.
 *
 *   queued -> changed files are listed -> process runs -> finished
 *
 * Pending hooks and rejections are persisted, so that a restart reruns interrupted hooks but not finished ones.
 * Receipts for a version are sent only after its hooks have finished.
 */
import { getEntry } from "../catalog/catalog.ts";
import { directoryAt } from "../config.ts";
import type { HookRun } from "../effect.ts";
import type { HookEvent } from "../hook-events.ts";
import { type HookEnd, NO_REPORT } from "../hook-report.ts";
import { compareVPath, keyOf, type OpId } from "../ids.ts";
import { type NodeState, type Waiting, disk, trace } from "../node/state.ts";
import { operation } from "../operations.ts";
import { problem } from "../problems/state.ts";
import type { DiskResult } from "../storage/request.ts";
import { AFTER, tellEnd } from "./after.ts";
import { CHECK, downloadOf, giveUp } from "./check.ts";
import type { Handler } from "./handler.ts";
import {
  areMarksKnown,
  hasHooks,
  hooksAt,
  isOwing,
  isSame,
  keepReport,
  refusalOf,
  remember,
} from "./owed.ts";
import type { Due } from "./state.ts";
import { tellHooks } from "./telling.ts";
import { tellTrouble } from "./trouble.ts";

const HANDLERS: { readonly [Event in HookEvent]: Handler<Event> } = { check: CHECK, after: AFTER };

/** Maximum number of concurrent hooks. Each may occupy a CPU core, and some servers have few. */
const AT_ONCE_MAX = 4;

/** Loads the persisted hook state of directories for which it is not yet known. Called once per gossip round. */
export function readMarks(node: NodeState): void {
  for (const { key } of node.config.directories) {
    if (!hasHooks(node, key) || node.hooks.loadStatus.has(key)) continue;
    node.hooks.loadStatus.set(key, "asked");
    disk(node, { kind: "hook_marks", key }, { kind: "read_marks", key });
  }
}

export function marksRead(
  node: NodeState,
  { key }: Extract<Waiting, { kind: "hook_marks" }>,
  result: DiskResult,
): void {
  if (!node.hooks.loadStatus.has(key)) return; // the directory is no longer served
  const about = `hooks of /${key}` as const;
  if (!result.ok || result.value.kind !== "marks") {
    node.hooks.loadStatus.delete(key); // retry in the next gossip round
    const why = result.ok ? "" : `: ${result.detail}`;
    return problem(
      node,
      about,
      `cannot read the hook results from the database, so new versions are on hold${why}`,
    );
  }
  problem(node, about, null);
  node.hooks.loadStatus.set(key, "known");
  for (const { path, mark } of result.value.marks) {
    if (node.hooks.persisted.has(path)) continue; // newer state was written since the read
    remember(node, path, mark);
    tellTrouble(node, path);
    const { failed } = mark;
    const report = { ...NO_REPORT, after: "failed", how: failed?.why ?? "" } as const;
    if (failed !== null) keepReport(node, path, failed, report); // for clients that upload the version again
    const owed = mark.owed.find((each) => isSame(getEntry(node.catalog, path).committed, each));
    if (owed !== undefined) node.hooks.queue.push({ kind: "after", path, ...owed });
  }
  tellWaiting(node, key);
}

/** Sends the receipts that were withheld from clients while the directory's hook state was loading. */
function tellWaiting(node: NodeState, key: string): void {
  for (const path of [...node.receipts.paths.keys()].toSorted(compareVPath)) {
    const { committed } = getEntry(node.catalog, path);
    if (keyOf(path) === key && committed !== null && !isOwing(node, path, committed.image))
      tellHooks(node, path, committed.image);
  }
}

/** Starts every queued hook that is allowed to run now. */
export function runHooks(node: NodeState): void {
  const { hooks } = node;
  if (hooks.queue.length === 0) return;
  for (const due of hooks.queue.splice(0)) {
    const isFree = hooks.running.size < AT_ONCE_MAX && !hooks.running.has(due.path);
    if (isFree && areMarksKnown(node, due.path) && handlerOf(due).mustWait?.(node, due) !== true)
      begin(node, due);
    else hooks.queue.push(due);
  }
}

function handlerOf({ kind: event }: Due): Handler<HookEvent> {
  return HANDLERS[event];
}

function begin(node: NodeState, due: Due): void {
  const subject = subjectOf(node, due);
  if (subject === null) return; // the version was replaced while the hook was queued
  if (handlerOf(due).tryResolve?.(node, due) === true) return;
  if (hooksAt(node, due.path)[due.kind] === null) return handlerOf(due).onFinish(node, due, null);
  node.hooks.running.set(due.path, { job: due, op: null, isCancelled: false });
  const { image, old: before } = subject;
  disk(node, { kind: "hook_changes", job: due }, { kind: "list_changes", image, before });
}

/** Returns the location and versions to run the hook on, or null if the hook is no longer needed. */
function subjectOf(node: NodeState, due: Due): Omit<HookRun, "event" | "hook" | "changes"> | null {
  const root = directoryAt(node.config, due.path)?.root;
  const subject = handlerOf(due).targetOf(node, due);
  return root === undefined || subject === null ? null : { place: { path: due.path, root }, ...subject };
}

export function changesListed(
  node: NodeState,
  { job: due }: Extract<Waiting, { kind: "hook_changes" }>,
  result: DiskResult,
): void {
  const { path, kind: event } = due;
  const running = node.hooks.running.get(path);
  if (running?.job !== due) return;
  if (running.isCancelled) return void node.hooks.running.delete(path);
  const subject = subjectOf(node, due);
  const hook = hooksAt(node, path)[event];
  if (subject === null || hook === null) {
    node.hooks.running.delete(path);
    node.hooks.queue.push(due); // requeue it, since the hook may no longer be configured
    return;
  }
  handlerOf(due).onStart?.(node, due);
  const op = operation(node.runtime.operations, { kind: "hook", job: due });
  running.op = op;
  const changes = result.ok && result.value.kind === "bytes" ? result.value.bytes : new Uint8Array();
  const { place, stage, image, old } = subject;
  node.effects.push({ kind: "run_hook", op, event, hook, place, stage, image, old, changes });
}

export function hookEnded(
  node: NodeState,
  op: OpId,
  { job: due }: Extract<Waiting, { kind: "hook" }>,
  end: HookEnd,
): void {
  const { path } = due;
  const running = node.hooks.running.get(path);
  if (running?.op !== op) return;
  node.hooks.running.delete(path);
  if (running.isCancelled) return;
  handlerOf(due).onFinish(node, due, end);
}

/** Reports a hook's result once it is persisted, so that a restart will not run the hook again. */
export function marked(
  node: NodeState,
  { path, image, stage }: Extract<Waiting, { kind: "hook_marked" }>,
  result: DiskResult,
): void {
  if (!result.ok)
    trace(node, "disk_failed", { what: "put_mark", path, code: result.code, detail: result.detail });
  if (stage === null) return tellEnd(node, path, image);
  const download = downloadOf(node, { path, stage });
  if (download !== null) giveUp(node, download, refusalOf(download));
}
