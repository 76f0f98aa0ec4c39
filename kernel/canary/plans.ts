/** Which plan a version has, and whether this server may take it yet. */
import { dropOldest, setNewest } from "../bounded.ts";
import { type Rank, versionOf } from "../catalog/version.ts";
import { joinVPath, type MachineId, nameOf, parentOf, type VPath } from "../ids.ts";
import { type NodeState, trace } from "../node/state.ts";
import type { CanaryPlan } from "../canary-plan.ts";
import type { Canaries } from "../wire/message.ts";
import type { Listing } from "../wire/signed-state.ts";
import type { Canary } from "./state.ts";

/** Why a version is given up that another server has had trouble with. */
export const CANARY_FAILED = "canary_failed";
/** Of versions that are not taken, or not taken yet: far more than a cluster tries at once. */
const OFFERED_MAX = 1_000;

function keyOfVersion(path: VPath, { image, timestamp }: Rank): string {
  return `${path} ${image} ${timestamp}`;
}

/** Another server names a version with its plan. */
export function planOffered({ canary }: NodeState, path: VPath, version: Rank, plan: CanaryPlan): void {
  const { offered } = canary;
  setNewest(offered, keyOfVersion(path, version), plan, OFFERED_MAX);
}

/** Another server lists versions with their plans. */
export function plansListed(node: NodeState, base: VPath, listing: Listing, canaries: Canaries): void {
  for (const [name, state] of listing) {
    const plan = canaries.get(name);
    const [path, version] = [joinVPath(base, name), versionOf(state)];
    if (path === null || version === null) continue;
    if (plan !== undefined) planOffered(node, path, version, plan);
    else canaryOver(canaryOf(node, path, version));
  }
}

/** A server has had trouble with a version, and none was before. */
export function canaryEnded({ canary }: NodeState, path: VPath, version: Rank, machine: MachineId): void {
  const { ended } = canary;
  ended.set(keyOfVersion(path, version), machine);
  dropOldest(ended, OFFERED_MAX);
}

/** The server that has had trouble with it; null while it may be taken. */
export function endedBy({ canary }: NodeState, path: VPath, version: Rank): MachineId | null {
  return canary.ended.get(keyOfVersion(path, version)) ?? null;
}

/** What came with a version of another server. */
export function offeredPlan({ canary }: NodeState, path: VPath, version: Rank): CanaryPlan | undefined {
  return canary.offered.get(keyOfVersion(path, version)) ?? canaryOf({ canary }, path, version)?.plan;
}

/** From here on the version waits for its turn. */
export function beginCanary({ canary, life }: NodeState, path: VPath, version: Rank, plan: CanaryPlan): void {
  const key = keyOfVersion(path, version);
  canary.offered.delete(key);
  if (canary.running.has(key)) return;
  const { image, timestamp } = version;
  const none = { done: new Set<MachineId>(), failed: null, retreatAt: null, isNews: true };
  const since = life.clock.mono;
  canary.running.set(key, { path, version: { image, timestamp }, plan, since, ...none });
}

/** Null for a version without a plan. Signed again without one, it is another version. */
export function canaryOf({ canary }: Pick<NodeState, "canary">, path: VPath, version: Rank): Canary | null {
  return canary.running.get(keyOfVersion(path, version)) ?? null;
}

/** What a record of a version says of its plan: signed once more at the same time, or fetched again, it is still the same version. */
export function planOf(
  node: Pick<NodeState, "canary">,
  path: VPath,
  version: Rank,
): { readonly canary?: CanaryPlan } {
  const canary = canaryOf(node, path, version)?.plan;
  return canary === undefined ? {} : { canary };
}

/** Another server has the version, and no plan for it any more. */
export function canaryOver(canary: Canary | null): void {
  for (const machine of canary?.plan.steps.flat() ?? []) if (canary !== null) canaryDone(canary, machine);
}

/** A server has the version, and is content. */
export function canaryDone(canary: Canary, machine: MachineId): void {
  if (canary.done.has(machine)) return;
  canary.done.add(machine);
  canary.isNews = true;
}

/** Whether a version may take its name here: all servers of the steps before have it, and are content. */
export function mayTake(node: NodeState, path: VPath, version: Rank): boolean {
  const canary = canaryOf(node, path, version);
  return canary === null || (canary.failed === null && awaited(node, canary).length === 0);
}

/** Servers of the steps before that are not content yet. */
export function awaited({ config }: NodeState, { plan: { steps }, done }: Canary): readonly MachineId[] {
  const own = steps.findIndex((machines) => machines.includes(config.machine));
  const before = own < 0 ? steps : steps.slice(0, own);
  return before.flat().filter((machine) => !done.has(machine));
}

/** The step that goes on now, and how many there are: the last one is of all other servers. */
export function stepOf({ plan: { steps }, done }: Canary): { readonly step: number; readonly steps: number } {
  const open = steps.findIndex((machines) => machines.some((machine) => !done.has(machine)));
  return { step: (open < 0 ? steps.length : open) + 1, steps: steps.length + 1 };
}

/** Plans of a base directory's versions, for its listing. */
export function canariesIn({ canary, catalog }: NodeState, base: VPath): Canaries {
  const entries = catalog.bases.get(base)?.entries;
  const found = new Map<string, CanaryPlan>();
  for (const { path, version, plan } of canary.running.values()) {
    if (parentOf(path) !== base) continue;
    const entry = entries?.get(nameOf(path));
    const head = entry?.promised ?? entry?.committed ?? null;
    if (head !== null && head.image === version.image && head.timestamp === version.timestamp)
      found.set(nameOf(path), plan);
  }
  return found;
}

/** A server of the plan has had trouble: no further step begins. */
export function canaryFailed(node: NodeState, canary: Canary, machine: MachineId): void {
  if (canary.failed !== null || canary.done.has(machine)) return;
  canary.failed = machine;
  canary.isNews = true;
  trace(node, "canary_failed", { path: canary.path, image: canary.version.image, machine });
}

/** Another server offers a version that the check of this one has refused: the others may not have heard of that, or of its end. */
export function refusedOffered(node: NodeState, path: VPath, version: Rank): void {
  const plan = offeredPlan(node, path, version);
  if (plan === undefined || !plan.steps.flat().includes(node.config.machine)) return;
  beginCanary(node, path, version, plan);
  canaryGivenUp(node, path, version);
}

/** This server has given a version up. Of the last step that stops nothing. */
export function canaryGivenUp(node: NodeState, path: VPath, version: Rank): void {
  const canary = canaryOf(node, path, version);
  const { machine } = node.config;
  if (canary !== null && canary.plan.steps.flat().includes(machine)) canaryFailed(node, canary, machine);
}

/** Whether a version has waited there for so long that this server may not hear of the others: no peer may list it. */
export function hasWaited({ canary, now }: NodeState, base: VPath): boolean {
  for (const { path, since } of canary.running.values())
    if (now.mono - since > WAITED_MS && parentOf(path) === base) return true;
  return false;
}
const WAITED_MS = 30_000;
