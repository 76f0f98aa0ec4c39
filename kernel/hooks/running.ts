/**
 * Hooks of a directory. `check` sees the complete tree of a version before that takes its name, and can refuse it; `after` runs once
 * for each version that has taken its name and is still there.
 *
 *   held -> check -> committing                 owed (on the disk before the version is visible) -> after -> reported
 *               \-> refused (on the disk) -> given up
 *
 * What is owed and what is refused is written down, so that a start runs what was cut off, and nothing that has ended. A version
 * counts as received when its hooks have ended.
 */
import { assert } from "../assert.ts";
import { getEntry } from "../catalog/catalog.ts";
import { mayTake } from "../canary/plans.ts";
import type { DirectoryConfig } from "../config.ts";
import { fetchOuts, fetchView } from "../downloads/downloads.ts";
import { letGo } from "../fetch/download.ts";
import type { Download } from "../fetch/state.ts";
import { compareVPath, type ImageId, keyOf, type OpId, type VPath } from "../ids.ts";
import { happened } from "../node/facts.ts";
import { type NodeState, type Waiting, disk, trace } from "../node/state.ts";
import { operation } from "../operations.ts";
import { problem } from "../problems/state.ts";
import type { DiskResult } from "../storage/request.ts";
import { NO_MARK } from "../wire/hook-file.ts";
import {
  areMarksKnown,
  findWritten,
  hooksAt,
  isOwing,
  isRefused,
  isSame,
  keepReport,
  putMark,
  refusalOf,
  remember,
  reportOf,
} from "./owed.ts";
import { CHECK_FAILED, CHECK_REFUSED, type HookEnd } from "../hook-report.ts";
import type { Due } from "./state.ts";
import { tellHooks, tellRefusals } from "./telling.ts";
import { refusedSentence, tellTrouble } from "./trouble.ts";

/** Commands at once: each may take a processor, and some servers have few. */
const AT_ONCE_MAX = 4;

/** Of what a command has printed, in a problem; the log and clients have more. */
const LINES_TOLD = 2;
const CHARACTERS_TOLD = 300;

type Check = Extract<Due, { kind: "check" }>;
type After = Extract<Due, { kind: "after" }>;
/** What a hook is run for. */
type Subject = {
  readonly directory: DirectoryConfig;
  readonly image: ImageId;
  readonly old: ImageId | null;
  readonly stage: string | null;
};

/** Once a round: directories with hooks whose marks are not known. */
export function readMarks(node: NodeState): void {
  for (const { key } of node.config.directories) {
    const { check, after } = hooksAt(node, `/${key}` as VPath);
    if ((check === null && after === null) || node.hooks.keys.has(key)) continue;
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
    return problem(node, about, `cannot read which commands have ended; new versions wait${why}`);
  }
  problem(node, about, null);
  node.hooks.keys.set(key, "known");
  for (const { path, mark } of result.value.marks) {
    if (node.hooks.marks.has(path)) continue; // it was written since
    remember(node, path, mark);
    tellTrouble(node, path);
    const { failed } = mark;
    const report = { check: null, after: "failed", how: failed?.why ?? "", output: "" } as const;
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
    if (!isFree || !areMarksKnown(node, due.path) || !isItsTurn(node, due)) hooks.due.push(due);
    else begin(node, due);
  }
}

/** A version that other servers try first waits for them, before its own check. */
function isItsTurn(node: NodeState, due: Due): boolean {
  const download = due.kind === "check" ? heldBy(node, due) : null;
  return download === null || mayTake(node, due.path, download.promised);
}

function begin(node: NodeState, due: Due): void {
  const { path, kind } = due;
  const subject = subjectOf(node, due);
  if (subject === null) return; // it was replaced before its turn came
  const download = due.kind === "check" ? heldBy(node, due) : null;
  if (download !== null && isRefused(node, path, download.promised))
    return giveUp(node, download, CHECK_REFUSED);
  if (hooksAt(node, path)[kind] === null) {
    if (download !== null) return goOn(node, download);
    return due.kind === "after" ? afterEnded(node, due, null) : undefined;
  }
  node.hooks.running.set(path, { due, op: null, isForgotten: false });
  const { image, old: before } = subject;
  disk(node, { kind: "hook_changes", due }, { kind: "list_changes", image, before });
}

/** Null when nothing waits for the hook any more. */
function subjectOf(node: NodeState, due: Due): Subject | null {
  const directory = node.config.directories.find(({ key }) => key === keyOf(due.path));
  if (directory === undefined) return null;
  const { committed } = getEntry(node.catalog, due.path);
  if (due.kind === "after") return isSame(committed, due) ? { directory, stage: null, ...due } : null;
  const image = heldBy(node, due)?.promised.image;
  return image === undefined ? null : { directory, image, old: committed?.image ?? null, stage: due.stage };
}

/** The download that waits for a check; null when it does not any more. */
export function heldBy({ downloads }: NodeState, { path, stage }: Check): Download | null {
  const download = downloads.running.get(path);
  return download?.phase.kind === "held" && download.promised.stage === stage ? download : null;
}

export function changesListed(
  node: NodeState,
  { due }: Extract<Waiting, { kind: "hook_changes" }>,
  result: DiskResult,
): void {
  const { path, kind } = due;
  const running = node.hooks.running.get(path);
  if (running?.due !== due) return;
  if (running.isForgotten) return void node.hooks.running.delete(path);
  const subject = subjectOf(node, due);
  const hook = hooksAt(node, path)[kind];
  if (subject === null || hook === null) {
    node.hooks.running.delete(path);
    node.hooks.due.push(due); // judged again: there may be no such hook any more
    return;
  }
  const { directory, image, old, stage } = subject;
  const download = due.kind === "check" ? heldBy(node, due) : null;
  if (download?.phase.kind === "held") download.phase = { ...download.phase, isTouched: true };
  const op = operation(node.life.operations, { kind: "hook", due });
  running.op = op;
  const changes = result.ok && result.value.kind === "bytes" ? result.value.bytes : new Uint8Array();
  const place = { path, root: directory.root };
  node.out.push({ kind: "run_hook", op, event: kind, hook, place, stage, image, old, changes });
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
  if (due.kind === "after") return afterEnded(node, due, end);
  const download = heldBy(node, due);
  if (download !== null) findWritten(node, download, end);
}

export function checkEnded(node: NodeState, download: Download, end: HookEnd): void {
  const { path, promised, directory } = download;
  const { timestamp, image, stage } = promised;
  const { kind, how, output } = end;
  if (kind === "ok") {
    keepReport(node, path, promised, { check: "passed", after: null, how: "", output: "" });
    return goOn(node, download);
  }
  const reason = kind === "failed" ? CHECK_FAILED : refusalOf(download);
  keepReport(node, path, promised, { check: "refused", after: null, how, output }, reason);
  trace(node, "hook_failed", { hook: "check", path, image, how, output });
  const refused = { timestamp, image, why: wordsOf(end) };
  problem(node, `hooks of ${path}`, refusedSentence(refused));
  // It has not come to its end: that may pass, and the version is tried again when a server offers it.
  if (kind === "failed") return giveUp(node, download, reason);
  const mark = { ...(node.hooks.marks.get(path) ?? NO_MARK), refused };
  remember(node, path, mark);
  putMark(node, { path, image, stage }, mark, directory);
}

function goOn(node: NodeState, download: Download): void {
  fetchOuts(node, letGo(download, fetchView(node)));
}

function giveUp(node: NodeState, download: Download, reason: string): void {
  happened<"given_up">(node, { kind: "given_up", download, reason });
  tellRefusals(node, download.path);
}

/** @param end  null: the operator has taken the hook away */
function afterEnded(node: NodeState, due: After, end: HookEnd | null): void {
  const { path, image, timestamp } = due;
  const isDone = end === null || end.kind === "ok";
  const failed = isDone ? null : { timestamp, image, why: wordsOf(end) };
  if (end !== null) {
    const check = reportOf(node, path, image)?.check ?? null;
    const { how, output } = isDone ? { how: "", output: "" } : end;
    keepReport(node, path, due, { check, after: isDone ? "done" : "failed", how, output });
    if (!isDone) trace(node, "hook_failed", { hook: "after", path, image, how, output });
  }
  const { owed, refused } = node.hooks.marks.get(path) ?? NO_MARK;
  const mark = { owed: owed.filter((each) => !isSame(due, each)), refused, failed };
  const directory = node.config.directories.find(({ key }) => key === keyOf(path));
  assert(directory !== undefined, "hooks of a directory that has gone are forgotten");
  remember(node, path, mark);
  tellTrouble(node, path);
  putMark(node, { path, image, stage: null }, mark, directory);
  // The version before may be back sooner than the disk answers.
  if (failed !== null) tellEnd(node, path, image);
}

function tellEnd(node: NodeState, path: VPath, image: ImageId): void {
  if (getEntry(node.catalog, path).committed?.image === image) tellHooks(node, path, image);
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
  const download = heldBy(node, { kind: "check", path, stage });
  if (download !== null) giveUp(node, download, refusalOf(download));
}

function wordsOf({ how, output }: HookEnd): string {
  // The last line alone often says only that there were mistakes.
  const last = output.trimEnd().split("\n").slice(-LINES_TOLD).join("; ");
  return last === "" ? how : `${how}: ${last.slice(-CHARACTERS_TOLD)}`;
}
