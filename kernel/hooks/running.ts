/**
 * The queue of the operator's commands. It is the same for every event; `HANDLERS` names the file that has the rest.
 *
 *   due -> its changes are listed -> the command runs -> ended
 *
 * What is owed and what is refused is written down, so that a start runs what was cut off, and nothing that has ended. A version
 * counts as received when its hooks have ended.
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

/** Commands at once: each may take a processor, and some servers have few. */
const AT_ONCE_MAX = 4;

/** Once a round: directories with hooks whose marks are not known. */
export function readMarks(node: NodeState): void {
  for (const { key } of node.config.directories) {
    if (!hasHooks(node, key) || node.hooks.keys.has(key)) continue;
    node.hooks.keys.set(key, "asked");
    disk(node, { kind: "hook_marks", key }, { kind: "read_marks", key });
  }
}

export function marksRead(
  node: NodeState,
  { key }: Extract<Waiting, { kind: "hook_marks" }>,
  result: DiskResult,
): void {
  if (!node.hooks.keys.has(key)) return; // the directory has gone
  const about = `hooks of /${key}` as const;
  if (!result.ok || result.value.kind !== "marks") {
    node.hooks.keys.delete(key); // the next round asks again
    const why = result.ok ? "" : `: ${result.detail}`;
    return problem(
      node,
      about,
      `cannot read the hook results from the database, so new versions are on hold${why}`,
    );
  }
  problem(node, about, null);
  node.hooks.keys.set(key, "known");
  for (const { path, mark } of result.value.marks) {
    if (node.hooks.marks.has(path)) continue; // it was written since
    remember(node, path, mark);
    tellTrouble(node, path);
    const { failed } = mark;
    const report = { ...NO_REPORT, after: "failed", how: failed?.why ?? "" } as const;
    if (failed !== null) keepReport(node, path, failed, report); // for clients that upload it again
    const owed = mark.owed.find((each) => isSame(getEntry(node.catalog, path).committed, each));
    if (owed !== undefined) node.hooks.due.push({ kind: "after", path, ...owed });
  }
  tellWaiting(node, key);
}

/** Clients that have uploaded since the start what was here already. */
function tellWaiting(node: NodeState, key: string): void {
  for (const path of [...node.watch.paths.keys()].toSorted(compareVPath)) {
    const { committed } = getEntry(node.catalog, path);
    if (keyOf(path) === key && committed !== null && !isOwing(node, path, committed.image))
      tellHooks(node, path, committed.image);
  }
}

/** Begins what may run now. */
export function runHooks(node: NodeState): void {
  const { hooks } = node;
  if (hooks.due.length === 0) return;
  for (const due of hooks.due.splice(0)) {
    const isFree = hooks.running.size < AT_ONCE_MAX && !hooks.running.has(due.path);
    if (isFree && areMarksKnown(node, due.path) && handlerOf(due).mustWait?.(node, due) !== true)
      begin(node, due);
    else hooks.due.push(due);
  }
}

function handlerOf({ kind: event }: Due): Handler<HookEvent> {
  return HANDLERS[event];
}

function begin(node: NodeState, due: Due): void {
  const subject = subjectOf(node, due);
  if (subject === null) return; // it was replaced before its turn came
  if (handlerOf(due).settle?.(node, due) === true) return;
  if (hooksAt(node, due.path)[due.kind] === null) return handlerOf(due).ended(node, due, null);
  node.hooks.running.set(due.path, { due, op: null, isForgotten: false });
  const { image, old: before } = subject;
  disk(node, { kind: "hook_changes", due }, { kind: "list_changes", image, before });
}

/** Null when nothing waits for the hook any more. */
function subjectOf(node: NodeState, due: Due): Omit<HookRun, "event" | "hook" | "changes"> | null {
  const root = directoryAt(node.config, due.path)?.root;
  const subject = handlerOf(due).subjectOf(node, due);
  return root === undefined || subject === null ? null : { place: { path: due.path, root }, ...subject };
}

export function changesListed(
  node: NodeState,
  { due }: Extract<Waiting, { kind: "hook_changes" }>,
  result: DiskResult,
): void {
  const { path, kind: event } = due;
  const running = node.hooks.running.get(path);
  if (running?.due !== due) return;
  if (running.isForgotten) return void node.hooks.running.delete(path);
  const subject = subjectOf(node, due);
  const hook = hooksAt(node, path)[event];
  if (subject === null || hook === null) {
    node.hooks.running.delete(path);
    node.hooks.due.push(due); // judged again: there may be no such hook any more
    return;
  }
  handlerOf(due).begins?.(node, due);
  const op = operation(node.life.operations, { kind: "hook", due });
  running.op = op;
  const changes = result.ok && result.value.kind === "bytes" ? result.value.bytes : new Uint8Array();
  const { place, stage, image, old } = subject;
  node.out.push({ kind: "run_hook", op, event, hook, place, stage, image, old, changes });
}

export function hookEnded(
  node: NodeState,
  op: OpId,
  { due }: Extract<Waiting, { kind: "hook" }>,
  end: HookEnd,
): void {
  const { path } = due;
  const running = node.hooks.running.get(path);
  if (running?.op !== op) return;
  node.hooks.running.delete(path);
  if (running.isForgotten) return;
  handlerOf(due).ended(node, due, end);
}

/** What a hook has said is on the disk: a start will not run it again. */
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
