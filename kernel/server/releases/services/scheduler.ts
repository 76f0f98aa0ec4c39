/**
 * Schedules the actions on listed services. A unit has one action at a time, and all requests that wait for it share the next one.
 *
 * A request never joins an action that has begun, because the unit may have loaded its path before the switch.
 *
 * Between actions, a unit is queried once at start-up, and then only while it is down or the server is joining.
 */
import { DEFAULT_SETTLE_MS, settingsOf } from "../../../boundary/config.ts";
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { SystemctlResult, UnitStatus } from "../../../boundary/systemd.ts";
import { keyOf, type MonoMs, type VPath } from "../../../core/model/ids.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { type NodeState, requestDisk } from "../../state/node-state.ts";
import {
  directoriesOfUnit,
  markServicesChanged,
  type Unit,
  type UnitRequest,
  unitsOfDirectory,
} from "../../state/releases/services.ts";
import { advanceAction, beginAction, handleActionResult, runSystemctl } from "./unit-action.ts";
import {
  describeStatus,
  isInCrashLoop,
  isInTransition,
  isOwedStart,
  isUp,
  journalCommandOf,
} from "./unit-status.ts";

/**
 * While more versions for a unit are in flight, its action waits until no request has arrived for `quietMs`, but for at most
 * `totalMs`. A server that is catching up waits longer, because its versions arrive one after another.
 */
const BATCHING = { quietMs: 250, totalMs: 5_000 } as const;
const CATCH_UP_BATCHING = { quietMs: 5_000, totalMs: 60_000 } as const;
const JOINING_POLL_MS = 2_000;
const DOWN_POLL_MS = 5_000;

/** Queues a request. The caller finds the result in its `outcome`. */
export function requestUnitAction(
  node: NodeState,
  fields: Pick<UnitRequest, "verb" | "unit" | "timeoutMs" | "settleMs" | "isRollback" | "isOnlyIfCrashed">,
): UnitRequest {
  const request = {
    ...fields,
    requestedAt: node.now.mono,
    isStarted: false,
    isCancelled: false,
    outcome: null,
  };
  unitNamed(node, fields.unit).waiting.push(request);
  return request;
}

function unitNamed({ services: { units }, now }: NodeState, name: string): Unit {
  const unit = units.get(name) ?? {
    name,
    waiting: [],
    action: null,
    op: null,
    wakeAt: null,
    status: undefined,
    queriedAt: now.mono,
    starts: [],
  };
  units.set(name, unit);
  return unit;
}

/** Starts every command that is due. Called in each step, after the hooks have queued their requests. */
export function runServices(node: NodeState): void {
  const { services } = node;
  for (const unit of services.units.values()) {
    if (unit.action !== null) advanceAction(node, unit, unit.action);
    if (unit.action === null && unit.op === null) planUnit(node, unit);
  }
  if (services.file !== "changed") return;
  services.file = "saving";
  const starting = Array.from(services.starting, ([unit, invocation]) => ({ unit, invocation }));
  const state = { joining: services.join !== null && !services.join.isEnding, starting };
  const paced = Array.from(services.pacedStarts, ([unit, times]) => ({ unit, times }));
  requestDisk(
    node,
    { kind: "save", what: "save_services" },
    { kind: "save_services", state: paced.length > 0 ? { ...state, paced } : state },
  );
}

export function handleServicesSaved({ services }: NodeState, succeeded: boolean): void {
  services.file = services.file === "outdated" ? "changed" : succeeded ? "saved" : "failed";
}

function planUnit(node: NodeState, unit: Unit): void {
  if (unit.waiting.some(({ isCancelled }) => isCancelled))
    unit.waiting = unit.waiting.filter(({ isCancelled }) => !isCancelled);
  const dueAt = unit.waiting.length > 0 ? actionDueAt(node, unit) : queryDueAt(node, unit);
  if (dueAt === null || node.now.mono < dueAt) unit.wakeAt = dueAt as MonoMs | null;
  else if (unit.waiting.length > 0) beginAction(node, unit, unit.waiting.splice(0), isUnitDown(node, unit));
  else runSystemctl(node, unit, "show");
}

function actionDueAt(node: NodeState, { name, waiting }: Unit): number {
  const { config, downloads, hooks, antiEntropy } = node;
  const keys = directoriesOfUnit(config, name);
  const isListed = ({ path }: { readonly path: VPath }): boolean => keys.includes(keyOf(path));
  const expectsMore =
    [...downloads.running.values()].some(isListed) ||
    antiEntropy.backlog.some(isListed) ||
    hooks.running.some(({ job, phase }) => phase === "locating" && isListed(job));
  if (!expectsMore) return node.now.mono;
  const { quietMs, totalMs } = antiEntropy.catchUp.isDone ? BATCHING : CATCH_UP_BATCHING;
  return Math.min((waiting.at(-1)?.requestedAt ?? 0) + quietMs, (waiting[0]?.requestedAt ?? 0) + totalMs);
}

function queryDueAt(node: NodeState, unit: Unit): number | null {
  const { status, queriedAt } = unit;
  if (status === undefined) return node.now.mono;
  if (node.services.join !== null) return queriedAt + JOINING_POLL_MS;
  return status !== null && (isInTransition(status) || isUnitDown(node, unit))
    ? queriedAt + DOWN_POLL_MS
    : null;
}

export function handleSystemctlResult(node: NodeState, name: string, result: SystemctlResult): void {
  const unit = unitNamed(node, name);
  const { action } = unit;
  unit.op = null;
  const isQuery = action === null || ["inspect", "settle", "explain"].includes(action.step.kind);
  // A failed query is no evidence that a unit has recovered.
  if (isQuery) unit.status = result.status ?? (result.kind === "ok" ? null : (unit.status ?? null));
  if (result.status !== undefined) forgetFinishedStart(node, name, result.status);
  if (action !== null) handleActionResult(node, unit, action, result);
  // A client that has just repaired the service must not find its problem.
  if (unit.action === null && !isUnitDown(node, unit)) setProblem(node, `service ${name}`, null);
}

/** Any other state shows that the reset has not happened, or that the unit has started since. */
function forgetFinishedStart({ services }: NodeState, name: string, status: UnitStatus): void {
  if (!isOwedStart(services, name, status) && services.starting.delete(name)) markServicesChanged(services);
}

/** Returns true if the unit had failed, or was in a crash loop, at its last query. A stopped unit is not down. */
export function isUnitDown({ services, config }: NodeState, { name, status }: Unit): boolean {
  if (status === null || status === undefined) return false;
  if (status.state === "failed" || isOwedStart(services, name, status)) return true;
  return directoriesOfUnit(config, name).some((key) =>
    isInCrashLoop(status, settingsOf(config.settings, key).after?.settleMs ?? DEFAULT_SETTLE_MS),
  );
}

/** Follows the configuration's list of units, reports those that are down, and retries a failed write. Called once per gossip round. */
export function reviewServices(node: NodeState): void {
  const { config, services } = node;
  if (services.file === "failed") services.file = "changed";
  for (const { key } of config.directories)
    for (const { unit } of unitsOfDirectory(config, key)) unitNamed(node, unit);
  for (const unit of services.units.values()) {
    if (unit.action !== null || unit.waiting.length > 0) continue;
    const { name, status } = unit;
    const keys = directoriesOfUnit(config, name);
    if (keys.length === 0 && unit.op === null) services.units.delete(name);
    const isReported = status && keys.length > 0 && isUnitDown(node, unit);
    const fields = status && {
      service: name,
      detail: isUp(status) ? "in a crash loop" : describeStatus(status),
      command: journalCommandOf(name),
    };
    setProblem(node, `service ${name}`, isReported && fields ? problemOf("service_down", fields) : null);
  }
  // The settings decide, because a base directory may be out of service for a moment between the reset and the start.
  const { everywhere, directories } = config.settings;
  for (const name of [...services.starting.keys(), ...services.pacedStarts.keys()]) {
    const isListed = [everywhere, ...directories.values()].some(({ after }) =>
      after?.units?.some(({ unit }) => unit === name),
    );
    if (!isListed && services.starting.delete(name)) markServicesChanged(services);
    if (!isListed && services.pacedStarts.delete(name)) markServicesChanged(services);
  }
}
