/** Tracks the canary plan of each version and its progress, and decides when this server may commit the version. */
import { dropOldest, setNewest } from "../../../core/base/bounded-map.ts";
import { type VersionRank, versionOf, compareVersions } from "../../../reconciliation/version.ts";
import {
  type ImageId,
  joinVPath,
  type MachineId,
  nameOf,
  parentOf,
  type VPath,
} from "../../../core/model/ids.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import type { CanaryPlan } from "../../../core/model/canary-plan.ts";
import type { CanaryPlansByName } from "../../../core/wire/messages/message-types.ts";
import type { Listing } from "../../../core/wire/signed-state.ts";
import { isHalted } from "../../state/releases/halted-rollouts.ts";
import type { CanaryRelease } from "../../state/releases/canary.ts";

/** Reason code for a version that is aborted because it failed on another server of its canary release. */
export const CANARY_FAILED = "canary_failed";
/**
 * Limit on remembered plans of offered or failed versions. It far exceeds the number of concurrent releases in a
 * cluster.
 */
export const REMEMBERED_PLANS_MAX = 1_000;

export function versionKey(path: VPath, { image, timestamp }: VersionRank): string {
  return `${path} ${image} ${timestamp}`;
}

/** Remembers the canary plan that a peer sent with a version, for use if the version is admitted. */
export function rememberOfferedPlan(
  { canary }: NodeState,
  path: VPath,
  version: VersionRank,
  plan: CanaryPlan,
): void {
  const { offered } = canary;
  setNewest(offered, versionKey(path, version), plan, REMEMBERED_PLANS_MAX);
}

/** Records the canary plans in a peer's listing. A version listed without a plan has completed its release. */
export function recordListedPlans(
  node: NodeState,
  base: VPath,
  listing: Listing,
  canaries: CanaryPlansByName,
): void {
  for (const [name, state] of listing) {
    const plan = canaries.get(name);
    const [path, version] = [joinVPath(base, name), versionOf(state)];
    if (path === null || version === null) continue;
    if (plan !== undefined) rememberOfferedPlan(node, path, version, plan);
    else markCanaryComplete(canaryOf(node, path, version));
  }
}

/** Records that a version failed on `machine` and has no previous version to roll back to. */
export function recordFailedRelease(
  { canary }: NodeState,
  path: VPath,
  version: VersionRank,
  machine: MachineId,
): void {
  const { ended } = canary;
  ended.set(versionKey(path, version), machine);
  dropOldest(ended, REMEMBERED_PLANS_MAX);
}

/** Returns the server on which the version's canary release failed, or null if the version may still be accepted. */
export function failedServerOf({ canary }: NodeState, path: VPath, version: VersionRank): MachineId | null {
  return canary.ended.get(versionKey(path, version)) ?? null;
}

/** Returns the canary plan that a peer sent with this version, if any. */
export function offeredPlan(
  { canary }: NodeState,
  path: VPath,
  version: VersionRank,
): CanaryPlan | undefined {
  return canary.offered.get(versionKey(path, version)) ?? canaryOf({ canary }, path, version)?.plan;
}

/** Starts tracking a canary release. From now on the version is held until the earlier steps have succeeded. */
export function beginCanary(node: NodeState, path: VPath, version: VersionRank, plan: CanaryPlan): void {
  const { canary, runtime } = node;
  const key = versionKey(path, version);
  canary.offered.delete(key);
  if (canary.running.has(key)) return;
  const { image, timestamp } = version;
  const initial = { done: new Set<MachineId>(), failed: null, rollbackAt: null, hasUpdate: true };
  const since = runtime.clock.mono;
  const release = { path, version: { image, timestamp }, plan, since, ...initial };
  canary.running.set(key, release);
  // A canary that has kept a later signature of these files never reports on this one, so the rollout would wait forever.
  const failed = plan.retreat === null ? failedServerOfLaterSignature(node, path, version) : null;
  if (failed !== null) recordCanaryFailure(node, release, failed);
}

function failedServerOfLaterSignature(
  { canary }: NodeState,
  path: VPath,
  version: VersionRank,
): MachineId | null {
  for (const [key, machine] of canary.ended) {
    const timestamp = Number(key.slice(key.lastIndexOf(" ") + 1));
    if (timestamp > version.timestamp && key === versionKey(path, { ...version, timestamp })) return machine;
  }
  return null;
}

/**
 * Returns the version's running canary release, or null. An image that is re-signed without a plan is a different
 * version.
 */
export function canaryOf(
  { canary }: Pick<NodeState, "canary">,
  path: VPath,
  version: VersionRank,
): CanaryRelease | null {
  return canary.running.get(versionKey(path, version)) ?? null;
}

/** Returns true if this server has not seen the version's rollout finish. A rollout of the live image changes nothing. */
export function isUnverified(node: NodeState, path: VPath, version: VersionRank): boolean {
  const canary = canaryOf(node, path, version);
  return (canary !== null && canary.plan.retreat?.image !== version.image) || isHalted(node, path, version);
}

/** Returns true if a canary release at this path has failed or can still fail, and would then restore `image`. */
export function isRollbackTarget({ canary }: NodeState, path: VPath, image: ImageId): boolean {
  for (const { path: at, plan, done, failed } of canary.running.values()) {
    if (at !== path || plan.retreat?.image !== image) continue;
    if (failed !== null || plan.steps.flat().some((machine) => !done.has(machine))) return true;
  }
  return false;
}

/**
 * Returns the `canary` field for the version's upload record. The plan still applies after another signature with the
 * same timestamp, or a second download.
 */
export function canaryFieldOf(
  node: Pick<NodeState, "canary">,
  path: VPath,
  version: VersionRank,
): { readonly canary?: CanaryPlan } {
  const canary = canaryOf(node, path, version)?.plan;
  return canary === undefined ? {} : { canary };
}

/**
 * Marks all steps as done. Called when a peer lists the version without its plan, which means that the release is
 * complete.
 */
function markCanaryComplete(canary: CanaryRelease | null): void {
  if (canary !== null) for (const machine of canary.plan.steps.flat()) recordCanarySuccess(canary, machine);
}

/** Records that `machine` has committed the version and passed its hooks. */
export function recordCanarySuccess(canary: CanaryRelease, machine: MachineId): void {
  if (canary.done.has(machine)) return;
  canary.done.add(machine);
  canary.hasUpdate = true;
}

/**
 * Returns true if this server may commit: every server in the earlier canary steps has the version and passed its
 * hooks.
 */
export function canaryAllowsCommit(node: NodeState, path: VPath, version: VersionRank): boolean {
  const canary = canaryOf(node, path, version);
  return canary === null || (canary.failed === null && awaitedServers(node, canary).length === 0);
}

/** Returns the servers in earlier canary steps that have not yet reported success. */
export function awaitedServers(
  { config }: NodeState,
  { plan: { steps }, done }: CanaryRelease,
): readonly MachineId[] {
  const own = steps.findIndex((machines) => machines.includes(config.machine));
  const before = own < 0 ? steps : steps.slice(0, own);
  return before.flat().filter((machine) => !done.has(machine));
}

/**
 * Returns the current step (from 1) and the number of steps. The implicit last step consists of all servers outside the
 * plan.
 */
export function canaryStepOf({ plan: { steps }, done }: CanaryRelease): {
  readonly step: number;
  readonly steps: number;
} {
  const current = steps.findIndex((machines) => machines.some((machine) => !done.has(machine)));
  return { step: (current < 0 ? steps.length : current) + 1, steps: steps.length + 1 };
}

/** Returns the canary plans to include in the listing of a base directory. */
export function canariesIn({ canary, catalog }: NodeState, base: VPath): CanaryPlansByName {
  const entries = catalog.bases.get(base)?.entries;
  const found = new Map<string, CanaryPlan>();
  for (const { path, version, plan } of canary.running.values()) {
    if (parentOf(path) !== base) continue;
    const entry = entries?.get(nameOf(path));
    const head = entry?.pending ?? entry?.committed ?? null;
    if (head !== null && compareVersions(head, version) === 0) found.set(nameOf(path), plan);
  }
  return found;
}

/** Records that the release failed on `machine`, which prevents all later steps. */
export function recordCanaryFailure(node: NodeState, canary: CanaryRelease, machine: MachineId): void {
  if (canary.failed !== null || canary.done.has(machine)) return;
  canary.failed = machine;
  canary.hasUpdate = true;
  logEvent(node, "canary_failed", { path: canary.path, image: canary.version.image, machine });
}

/**
 * Reports a canary failure again when a peer offers a version that our `check` hook rejected. The peer may have missed
 * the first report.
 */
export function reportRejectedCanary(node: NodeState, path: VPath, version: VersionRank): void {
  const plan = offeredPlan(node, path, version);
  if (plan === undefined || !plan.steps.flat().includes(node.config.machine)) return;
  beginCanary(node, path, version, plan);
  failCanaryOnAbort(node, path, version);
}

/**
 * Fails the canary release because this server aborted the version. An abort on a server outside the plan has no
 * effect.
 */
export function failCanaryOnAbort(node: NodeState, path: VPath, version: VersionRank): void {
  const canary = canaryOf(node, path, version);
  const { machine } = node.config;
  if (canary !== null && canary.plan.steps.flat().includes(machine))
    recordCanaryFailure(node, canary, machine);
}

/**
 * Returns true if a release in `base` has run so long that we may be missing gossip about it, because no peer may list
 * this server.
 */
export function hasOverdueCanary({ canary, now }: NodeState, base: VPath): boolean {
  for (const { path, since } of canary.running.values())
    if (now.mono - since > OVERDUE_MS && parentOf(path) === base) return true;
  return false;
}
const OVERDUE_MS = 30_000;
