/**
 * One action on one unit. It succeeds only if the unit runs the live version and has stayed up for the settling time.
 *
 *   restart:  show -> reset-failed -> restart ----------------------> show until settled
 *   reload:   show -> reload                                       /
 *                  \-> (crashed) persist -> reset-failed -> start /
 *
 * systemd counts manual and automatic starts towards one limit, and only `reset-failed` clears the count. It also makes a failed
 * unit look stopped, and `reload` must not start a stopped unit, so the intent to start is on the disk before the reset.
 *
 * An older polkit rule permits only the listed verb. A refused reset therefore changes nothing but the pace of our starts.
 * Each such start is on the disk before it runs, because systemd still counts it after a restart of this server.
 */
import type { SystemctlRequest, SystemctlResult, UnitStatus } from "../../../boundary/systemd.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { unreachable } from "../../../core/base/assert.ts";
import { HOOK_SUCCESS, type HookOutcome } from "../../../core/model/hook-report.ts";
import type { MonoMs } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import {
  type ActionStep,
  type ExpectedRun,
  markServicesChanged,
  type PlannedStart,
  type RunningAction,
  type Unit,
  type UnitRequest,
} from "../../state/releases/services.ts";
import {
  describeStatus,
  hasCrashed,
  isInCrashLoop,
  isInTransition,
  isOwedStart,
  isUp,
  journalCommandOf,
} from "./unit-status.ts";

/** The interval between queries while a unit starts or stops. */
const TRANSITION_POLL_MS = 250;
/** A long settling time is checked at this interval, so that a crash is reported early. */
const SETTLE_POLL_MS = 2_000;
/** A unit that systemd has restarted repeatedly within this time may be in a crash loop that is slower than the settling time. */
const SLOW_LOOP_MS = 60_000;
/** `show` and `reset-failed` wait for no job, so only an unresponsive systemd reaches this limit. */
const QUERY_TIMEOUT_MS = 30_000;
/** The response of systemd to a reload of a unit that is not running. */
const NOT_ACTIVE = "is not active, cannot reload";
/** The response of systemd to a start that a stop has replaced. */
const JOB_CANCELLED = /^Job for \S+ canceled/m;

type StepOf<Kind extends ActionStep["kind"]> = Extract<ActionStep, { kind: Kind }>;
type Context = { readonly node: NodeState; readonly unit: Unit; readonly action: RunningAction };

/** Starts one action for all of these requests. A restart also serves the requests for a reload. */
export function beginAction(
  node: NodeState,
  unit: Unit,
  requests: readonly UnitRequest[],
  wasDown: boolean,
): void {
  for (const request of requests) request.isStarted = true;
  const required = requests.filter(({ isOnlyIfCrashed }) => !isOnlyIfCrashed);
  unit.action = {
    requests,
    verb: (required.length > 0 ? required : requests).some(({ verb }) => verb === "restart")
      ? "restart"
      : "reload",
    timeoutMs: requests.reduce((ms, { timeoutMs }) => Math.max(ms, timeoutMs), 0),
    settleMs: requests.reduce((ms, { settleMs }) => Math.max(ms, settleMs), 0),
    wasDown,
    step: { kind: "inspect", invocation: null, since: node.now.mono, upSince: null },
    mayRecover: requests.some(({ isRollback }) => isRollback),
    denied: [],
  };
  runSystemctl(node, unit, "show");
}

export function runSystemctl(
  node: NodeState,
  unit: Unit,
  command: SystemctlRequest["command"],
  timeoutMs = QUERY_TIMEOUT_MS,
): void {
  unit.wakeAt = null;
  if (command === "show") unit.queriedAt = node.now.mono;
  unit.op = registerOperation(node.runtime.operations, { kind: "systemctl", unit: unit.name });
  node.effects.push({ kind: "systemctl", op: unit.op, command, unit: unit.name, timeoutMs });
}

/** Continues an action whose wait has ended, and ends one that no hook waits for. */
export function advanceAction(node: NodeState, unit: Unit, action: RunningAction): void {
  const context = { node, unit, action };
  const { step } = action;
  if (step.kind !== "cancel" && action.requests.every(({ isCancelled }) => isCancelled)) {
    if (unit.op === null) return endAction(context, null);
    action.step = { kind: "cancel" };
    return void node.effects.push({ kind: "end_hook", op: unit.op });
  }
  // If the write has failed, the unit is still started: that matters more than surviving a crash at this moment.
  const isWritten = node.services.file === "saved" || node.services.file === "failed";
  if (step.kind === "persist" && isWritten) return resetUnit(context, step);
  if (step.kind === "record" && isWritten) return startUnit(context, step, false);
  if (unit.wakeAt === null || node.now.mono < unit.wakeAt) return;
  if (step.kind === "pace") recordStart(context, step);
  else runSystemctl(node, unit, "show");
}

export function handleActionResult(
  node: NodeState,
  unit: Unit,
  action: RunningAction,
  result: SystemctlResult,
): void {
  const context = { node, unit, action };
  const { step } = action;
  const status = result.status ?? null;
  switch (step.kind) {
    case "inspect":
      if (isUnnecessary(context, status)) return endAction(context, HOOK_SUCCESS);
      if (action.verb === "restart") return resetUnit(context, { command: "restart", before: status });
      return status === null ? reloadUnit(context, null) : inspectForReload(context, step, status);
    case "persist":
    case "pace":
    case "record":
      return; // These steps run no command.
    case "reset":
      if (result.kind === "ok") unit.starts = [];
      if (result.kind === "ok" && node.services.pacedStarts.delete(unit.name))
        markServicesChanged(node.services);
      if (result.isDenied !== true) return startUnit(context, step, result.kind === "ok");
      action.denied.push("reset-failed");
      return paceStart(context, step);
    case "command": {
      if (result.isDenied === true) action.denied.push(step.command);
      // Once systemd has taken our start, an inactive unit is one that an operator has stopped.
      const wasTaken =
        step.command === "start" && (result.kind === "ok" || JOB_CANCELLED.test(result.output));
      if (wasTaken && node.services.starting.delete(unit.name)) markServicesChanged(node.services);
      const { invocation, restartsMax } = step;
      if (result.kind === "ok") return beginSettling(context, { invocation, restartsMax });
      // The process has died between our query and the reload, so it has never loaded the new build.
      if (step.command === "reload" && result.output.includes(NOT_ACTIVE)) action.mayRecover = true;
      action.step = { kind: "explain", failure: result, invocation, restartsMax };
      return runSystemctl(node, unit, "show");
    }
    case "settle":
      if (status !== null) return checkSettling(context, step, status);
      // A substitute for `systemctl` reports no state, so its exit status is the only evidence.
      if (result.kind === "ok") return endAction(context, HOOK_SUCCESS);
      return failAction(context, { ...result, how: `cannot query its state: ${result.how}` }, null);
    case "explain":
      if (status === null || !tryRecovery(context, step, status)) failAction(context, step.failure, status);
      return;
    case "cancel":
      return endAction(context, null);
    default:
      return unreachable(step);
  }
}

function isUnnecessary({ node, unit, action }: Context, status: UnitStatus | null): boolean {
  if (!action.requests.every(({ isOnlyIfCrashed }) => isOnlyIfCrashed)) return false;
  if (status === null) return true;
  return !(
    hasCrashed(status) ||
    isInCrashLoop(status, action.settleMs) ||
    isOwedStart(node.services, unit.name, status)
  );
}

/** A unit in a crash loop is active for a part of each cycle, so only one that has been up for the settling time is reloaded. */
function inspectForReload(context: Context, step: StepOf<"inspect">, status: UnitStatus): void {
  const { node, unit, action } = context;
  if (hasCrashed(status) || isOwedStart(node.services, unit.name, status)) {
    node.services.starting.set(unit.name, status.invocation);
    markServicesChanged(node.services);
    action.step = { kind: "persist", command: "start", before: status };
    action.mayRecover = false;
    return;
  }
  const invocation = step.invocation ?? status.invocation;
  const upSince = isUp(status) ? (step.upSince ?? node.now.mono) : null;
  action.step = { ...step, invocation, upSince };
  if (isInTransition(status)) {
    if (node.now.mono - step.since < action.timeoutMs) return waitFor(context, TRANSITION_POLL_MS);
    const how = `timed out after ${action.timeoutMs / 1_000} s`;
    return failAction(context, { kind: "failed", how, output: "" }, status);
  }
  // systemd explains why it cannot reload an inactive unit, unless a start is already queued.
  if (upSince === null) return reloadUnit(context, null);
  if (status.invocation !== invocation) {
    // This process has started since the switch, so it has loaded the live version.
    action.mayRecover = false;
    return beginSettling(context, { invocation: status.invocation, restartsMax: null });
  }
  const remainingMs = status.isOneshot
    ? 0
    : action.settleMs - Math.max(status.uptimeMs, node.now.mono - upSince);
  if (remainingMs > 0) return waitFor(context, Math.min(remainingMs, SETTLE_POLL_MS));
  action.mayRecover ||= status.restarts > 1 && status.uptimeMs < SLOW_LOOP_MS;
  reloadUnit(context, invocation);
}

function reloadUnit({ node, unit, action }: Context, invocation: string | null): void {
  action.step = { kind: "command", command: "reload", invocation, restartsMax: null };
  runSystemctl(node, unit, "reload", action.timeoutMs);
}

function resetUnit({ node, unit, action }: Context, { command, before }: PlannedStart): void {
  action.step = { kind: "reset", command, before };
  runSystemctl(node, unit, "reset-failed");
}

/** Delays a start that would exceed the limit, because systemd would stop the unit and then refuse to start it. */
function paceStart(context: Context, { command, before }: PlannedStart): void {
  const { node, unit, action } = context;
  const { burst = 1, intervalMs = 0 } = before?.startLimit ?? {};
  // One start is left for systemd or an operator, whose starts we do not see. Our previous process may have used all of them.
  const oldest = unit.starts.at(-Math.max(1, burst - 1)) ?? node.runtime.startedAt;
  const delayMs = oldest + intervalMs + TRANSITION_POLL_MS - node.now.mono;
  if (intervalMs === 0) return startUnit(context, { command, before }, false);
  if (delayMs <= 0) return recordStart(context, { command, before });
  if (delayMs <= action.timeoutMs) {
    action.step = { kind: "pace", command, before };
    return waitFor(context, delayMs);
  }
  if (countRecentStarts(context, intervalMs) < burst) return recordStart(context, { command, before });
  failAction(context, { kind: "refused", how: "it would exceed the start limit", output: "" }, before);
}

/** The wall clock can jump, so it counts only while the starts of an earlier process may be within the interval. */
function countRecentStarts({ node: { now, runtime, services }, unit }: Context, intervalMs: number): number {
  const own = unit.starts.filter((at) => now.mono - at <= intervalMs).length;
  if (now.mono - runtime.startedAt > intervalMs) return own;
  const recorded = services.pacedStarts.get(unit.name) ?? [];
  return Math.max(own, recorded.filter((at) => now.wall - at <= intervalMs + TRANSITION_POLL_MS).length);
}

function recordStart(
  { node: { now, services }, unit, action }: Context,
  { command, before }: PlannedStart,
): void {
  const times = [...(services.pacedStarts.get(unit.name) ?? []), Math.floor(now.wall)];
  services.pacedStarts.set(unit.name, times.slice(-(before?.startLimit?.burst ?? 1)));
  markServicesChanged(services);
  action.step = { kind: "record", command, before };
  unit.wakeAt = null;
}

function startUnit(
  { node, unit, action }: Context,
  { command, before }: PlannedStart,
  wasReset: boolean,
): void {
  unit.starts = [...unit.starts, node.now.mono].slice(-(before?.startLimit?.burst ?? 1));
  // The counter reveals a crash before our first query, unless the previous build may still have raised it.
  const isCounted = before !== null && !isInCrashLoop(before, action.settleMs);
  const restartsMax = isCounted ? (wasReset ? 0 : before.restarts) : null;
  action.step = { kind: "command", command, invocation: null, restartsMax };
  action.mayRecover = false;
  runSystemctl(node, unit, command, action.timeoutMs);
}

function beginSettling({ node, unit, action }: Context, expected: ExpectedRun): void {
  action.step = { kind: "settle", until: (node.now.mono + action.settleMs) as MonoMs, ...expected };
  runSystemctl(node, unit, "show");
}

function checkSettling(context: Context, step: StepOf<"settle">, status: UnitStatus): void {
  const { node, action } = context;
  if (status.isOneshot && !hasCrashed(status)) return endAction(context, HOOK_SUCCESS);
  const invocation = step.invocation ?? status.invocation;
  const wasRestarted = status.invocation !== invocation || status.restarts > (step.restartsMax ?? Infinity);
  if (!isUp(status) || wasRestarted) {
    const how = isUp(status) ? "the service exited and was started again" : "the service did not stay up";
    if (!tryRecovery(context, step, status))
      failAction(context, { kind: "refused", how, output: "" }, status);
    return;
  }
  // A response describes the moment of its request, so the last request must not precede the end of the settling time.
  if (context.unit.queriedAt >= step.until) return endAction(context, HOOK_SUCCESS);
  action.step = { ...step, invocation };
  waitFor(context, Math.min(step.until - node.now.mono, SETTLE_POLL_MS));
}

/** Starts the second attempt if the reloaded process has gone. It may have died of the build that it ran before. */
function tryRecovery(context: Context, { invocation }: ExpectedRun, status: UnitStatus): boolean {
  const { node, action } = context;
  const isUnaffected = isUp(status) && status.invocation === invocation;
  if (!action.mayRecover || invocation === null || isUnaffected || status.state === "inactive") return false;
  action.mayRecover = false;
  inspectForReload(context, { kind: "inspect", invocation, since: node.now.mono, upSince: null }, status);
  return true;
}

function waitFor({ node, unit }: Context, delayMs: number): void {
  unit.wakeAt = (node.now.mono + Math.max(0, delayMs)) as MonoMs;
}

/** The last two lines of the output also appear in the problem, so they carry the remedies. */
function failAction(context: Context, { kind, how, output }: HookOutcome, status: UnitStatus | null): void {
  const { unit, action } = context;
  const permissions = action.denied.map((command) => `"${command} ${unit.name}"`).join(" and ");
  const state = status === null ? "" : `${unit.name} was ${describeStatus(status)}. `;
  const lines = [
    output.trim(),
    permissions && `polkit does not allow ${permissions}: run \`ciruela setup\`, or update the rule by hand`,
    `${state}To see its log, run \`${journalCommandOf(unit.name)}\` on the server`,
  ];
  const text = lines.filter((line) => line !== "").join("\n");
  endAction(context, { kind, how: `${action.verb} of ${unit.name}: ${how}`, output: text });
}

function endAction({ unit, action }: Context, outcome: HookOutcome | null): void {
  for (const request of action.requests) request.outcome = outcome;
  unit.action = null;
  unit.wakeAt = null;
  if (outcome === null) unit.status = undefined; // The last query may precede a command.
}
