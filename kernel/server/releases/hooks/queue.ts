/**
 * The hook queue. It treats all kinds of hook alike, and delegates the specifics to `HANDLERS`.
 *
 *   queued -> its tree is located -> each service is restarted or reloaded -> changed files are listed -> process runs -> finished
 *
 * Pending hooks and rejections are persisted, so that a restart reruns interrupted hooks but not finished ones.
 * Receipts for a version are sent only after its hooks have finished.
 */
import { DEFAULT_SETTLE_MS, directoryAt, type UnitAction } from "../../../boundary/config.ts";
import type { HookEvent } from "../../../core/model/hook-events.ts";
import { HOOK_SUCCESS, type HookOutcome } from "../../../core/model/hook-report.ts";
import type { OpId, VPath } from "../../../core/model/ids.ts";
import {
  type NodeState,
  type PendingOperation,
  requestDisk,
  logDiskFailure,
  logEvent,
} from "../../state/node-state.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { versionAnnotationsOf } from "../../records/version-records.ts";
import { requestUnitAction } from "../services/scheduler.ts";
import { AFTER_HOOK_HANDLER } from "./after-hook.ts";
import { removeRunningHook } from "./cancellation.ts";
import { CHECK_HOOK_HANDLER, downloadAwaitingCheck } from "./check-hook.ts";
import type { HookHandler } from "./handler-interface.ts";
import { isRollbackAt } from "./rollbacks.ts";
import {
  holdsHookSlot,
  type HookJob,
  hookSettingsAt,
  type HookSubject,
  isHookStateLoaded,
  type RunningHook,
} from "../../state/releases/hooks.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { noteEndedHook } from "../../state/releases/services.ts";
import { finishServiceChecks } from "./service-checks.ts";
import { expectedVersionAt, pathStateAt } from "../../state/path-state.ts";

const HANDLERS: { readonly [Event in HookEvent]: HookHandler<Event> } = {
  check: CHECK_HOOK_HANDLER,
  after: AFTER_HOOK_HANDLER,
};

/** Maximum number of concurrent hooks. Each may occupy a CPU core, and some servers have few. */
export const CONCURRENT_HOOKS_MAX = 4;

/** Advances the hooks that wait for services, and starts every hook that is allowed to run now. */
export function runHooks(node: NodeState): void {
  const { hooks } = node;
  finishServiceChecks(node);
  for (const running of hooks.running) {
    const outcome = running.phase === "services" ? (running.request?.outcome ?? null) : null;
    // A running commit may already have switched the tree, and only its result tells whether it has overtaken the hook.
    if (outcome === null || pathStateAt(node, running.job.path).activity === "committing") continue;
    running.hasActed = true;
    if (outcome.kind === "ok") proceed(node, running);
    else if (running.wasRepaired && !running.isOvertaken) {
      removeRunningHook(node, running);
      hooks.queue.unshift(running.job);
    } else finishHook(node, running, outcome);
  }
  if (hooks.queue.length === 0 && !hooks.running.some(({ phase }) => phase === "ready")) return;
  const slots = hooks.running.filter(holdsHookSlot);
  const byPath = new Map<VPath, readonly RunningHook[]>();
  const track = (running: RunningHook): void =>
    void byPath.set(running.job.path, [...(byPath.get(running.job.path) ?? []), running]);
  for (const running of hooks.running) {
    if (running.phase === "ready" && !byPath.has(running.job.path) && slots.length < CONCURRENT_HOOKS_MAX) {
      if (!locateTree(node, running)) listChanges(node, running);
      slots.push(running);
    }
    track(running);
  }
  for (const job of hooks.queue.splice(0)) {
    const isFree = mayStart(node, job, byPath.get(job.path) ?? [], slots);
    if (!isFree || !isHookStateLoaded(node, job.path) || handlerOf(job).mustWait?.(node, job) === true) {
      hooks.queue.push(job);
      continue;
    }
    const running = startHook(node, job, byPath.has(job.path));
    if (running !== null) track(running);
    if (running !== null && holdsHookSlot(running)) slots.push(running);
  }
}

/**
 * The hooks of a path run one at a time. The `after` hook of a faulty build may hang, so a rollback's `check` and its actions on
 * services wait neither for that hook nor for its slot.
 */
function mayStart(
  node: NodeState,
  job: HookJob,
  atPath: readonly RunningHook[],
  slots: readonly RunningHook[],
): boolean {
  const hasUnits = hookSettingsAt(node, job.path)[job.kind]?.units !== undefined;
  if (atPath.length === 0 && (hasUnits || slots.length < CONCURRENT_HOOKS_MAX)) return true;
  if (atPath.some((each) => each.job.kind === "check")) return false;
  if (job.kind === "after") return hasUnits && job.isRollback === true;
  const download = downloadAwaitingCheck(node, job);
  const checks = slots.filter((each) => each.job.kind === "check").length;
  return download !== null && checks < CONCURRENT_HOOKS_MAX && isRollbackAt(node, job.path, download.pending);
}

function handlerOf({ kind: event }: HookJob): HookHandler<HookEvent> {
  return HANDLERS[event];
}

/** Returns null if the job has ended at once. */
function startHook(node: NodeState, job: HookJob, isOverlapping: boolean): RunningHook | null {
  const subject = hookSubjectOf(node, job);
  // Without a subject, the version was replaced while the hook was queued.
  if (subject === null || handlerOf(job).tryResolve?.(node, job) === true) return null;
  const hook = hookSettingsAt(node, job.path)[job.kind];
  if (hook === null) {
    handlerOf(job).onFinish(node, job, null);
    return null;
  }
  const running: RunningHook = {
    job,
    phase: "locating",
    units: hook.units ?? [],
    request: null,
    hasActed: false,
    isOvertaken: false,
    subject,
    versionName: undefined,
    op: null,
    isCancelled: false,
  };
  node.hooks.running = [...node.hooks.running, running];
  // A path has one pin for a running `after` hook, so a rollback leaves it to the earlier hook until that has ended.
  if ((isOverlapping && job.kind === "after") || !locateTree(node, running)) proceed(node, running);
  return running;
}

/** Requests the tree's real path. Returns false if it has none, or if that is already known. */
function locateTree(node: NodeState, running: RunningHook): boolean {
  const { place, stage } = running.subject;
  if (running.versionName !== undefined || !node.directories.linked.has(place.root)) return false;
  running.phase = "locating";
  requestDisk(node, { kind: "hook_tree", job: running.job }, { kind: "locate_tree", place, stage });
  return true;
}

/** If the disk fails, an `after` hook still runs, on the deployed path. */
export function handleTreeLocated(
  node: NodeState,
  { job }: Extract<PendingOperation, { kind: "hook_tree" }>,
  result: DiskResult,
): void {
  const running = resumeHook(node, job);
  if (running === null) return;
  if (hookSubjectOf(node, job) === null) return removeRunningHook(node, running); // The tree is another version's.
  if (!result.ok) logDiskFailure(node, "locate_tree", result, job.path);
  running.versionName = result.ok && result.value.kind === "located" ? result.value.entry : null;
  proceed(node, running);
}

/** Requests the action on the next service or, after the last one, prepares the command. */
function proceed(node: NodeState, running: RunningHook): void {
  const { job, units } = running;
  const hook = hookSettingsAt(node, job.path)[job.kind];
  // A reload of the configuration may have removed a service since the hook began.
  const isListed = ({ unit, verb }: UnitAction): boolean =>
    hook?.units?.some((each) => each.unit === unit && each.verb === verb) === true;
  const [next, ...rest] = units.filter(isListed);
  running.units = rest;
  if (hook !== null && next !== undefined) {
    const { timeoutMs, settleMs = DEFAULT_SETTLE_MS } = hook;
    const isRollback = job.kind === "after" && job.isRollback === true;
    running.phase = "services";
    running.request = requestUnitAction(node, { ...next, timeoutMs, settleMs, isRollback });
  } else if (running.hasActed && !hook?.command.length) finishHook(node, running, HOOK_SUCCESS);
  else if (running.hasActed || units.length > 0) running.phase = "ready";
  else listChanges(node, running);
}

function listChanges(node: NodeState, running: RunningHook): void {
  const { image, old: before } = hookSubjectOf(node, running.job) ?? running.subject;
  running.phase = "listing";
  requestDisk(node, { kind: "hook_changes", job: running.job }, { kind: "list_changes", image, before });
}

/** Returns the location and versions to run the hook on, or null if the hook is no longer needed. */
function hookSubjectOf(node: NodeState, job: HookJob): HookSubject | null {
  const { path } = job;
  const root = directoryAt(node.config, path)?.root;
  const target = handlerOf(job).targetOf(node, job);
  if (root === undefined || target === null) return null;
  const download = target.stage === null ? undefined : node.downloads.running.get(path);
  const version = download?.pending ?? expectedVersionAt(node, path);
  const annotations = version && versionAnnotationsOf(node, path, version);
  return { place: { path, root }, ...target, ...(annotations && { annotations }) };
}

/** Returns the hook whose disk request has ended. Returns null, and removes the hook, if it is no longer needed. */
function resumeHook(node: NodeState, job: HookJob): RunningHook | null {
  const running = node.hooks.running.find((each) => each.job === job);
  if (running === undefined) return null;
  if (!running.isCancelled && (running.hasActed || hookSubjectOf(node, job) !== null)) return running;
  removeRunningHook(node, running);
  return null;
}

export function handleChangesListed(
  node: NodeState,
  { job }: Extract<PendingOperation, { kind: "hook_changes" }>,
  result: DiskResult,
): void {
  const running = resumeHook(node, job);
  // A repair may have replaced the tree since it was located.
  if (running === null || locateTree(node, running)) return;
  const hook = hookSettingsAt(node, job.path)[job.kind];
  if (hook === null || hook.command.length === 0) {
    // The configuration has changed since the hook began.
    if (running.hasActed) return finishHook(node, running, HOOK_SUCCESS);
    removeRunningHook(node, running);
    return void node.hooks.queue.push(job);
  }
  handlerOf(job).onStart?.(node, job);
  const op = registerOperation(node.runtime.operations, { kind: "hook", job });
  running.phase = "process";
  running.op = op;
  const changes = result.ok && result.value.kind === "bytes" ? result.value.bytes : new Uint8Array();
  const { annotations, ...subject } = hookSubjectOf(node, job) ?? running.subject;
  const { versionName: name } = running;
  const versions = node.directories.linked.get(subject.place.root)?.versions;
  node.effects.push({
    kind: "run_hook",
    op,
    event: job.kind,
    hook,
    ...subject,
    changes,
    ...(versions && name && { realPath: { root: versions.root, name } }),
    ...(annotations && { annotations }),
    ...(job.kind === "after" && job.repair !== undefined && { isRepair: true }),
  });
}

export function handleHookExit(node: NodeState, op: OpId, outcome: HookOutcome): void {
  const running = node.hooks.running.find((each) => each.op === op);
  if (running !== undefined) finishHook(node, running, outcome);
}

function finishHook(node: NodeState, running: RunningHook, outcome: HookOutcome): void {
  removeRunningHook(node, running);
  const { job, phase, subject } = running;
  if (running.isCancelled) return;
  const { place } = subject;
  if (job.kind === "after" && outcome.kind === "ok" && running.versionName !== undefined)
    requestDisk(node, { kind: "confirm_pin", path: job.path }, { kind: "confirm_pin", place });
  if (!running.isOvertaken) return handlerOf(job).onFinish(node, job, outcome);
  noteEndedHook(node.services, job.path);
  const { how, output } = outcome;
  if (phase === "process" && outcome.kind !== "ok")
    logEvent(node, "hook_failed", { hook: job.kind, path: job.path, image: subject.image, how, output });
}
