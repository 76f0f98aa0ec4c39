/**
 * Decides whether the `after` hook runs again when a repair or a restore replaces the live version's tree.
 *
 * A hook or a service may itself cause the damage by writing into the tree, so background repairs run it only once for each version.
 * Later ones still replace the tree, because it may have bit rot, and leave a `stale` record that is reported as a problem.
 */
import type { VPath } from "../../../core/model/ids.ts";
import {
  EMPTY_HOOK_STATE,
  type PendingAfterHook,
  type PersistedHookState,
} from "../../../core/wire/files/hook-file.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { NodeState } from "../../state/node-state.ts";

type RepairRecords = Pick<PersistedHookState, "repaired" | "stale">;

export function repairRecordsOf({ repaired, stale }: RepairRecords): RepairRecords {
  return { ...(repaired && { repaired }), ...(stale && { stale }) };
}

/**
 * Returns the part of the hook state that the commit of a repair changes.
 */
export function hookStateForRepair(
  { hooks }: NodeState,
  path: VPath,
  { timestamp, image }: VersionRank,
  owed: readonly PendingAfterHook[],
): RepairRecords & Pick<PersistedHookState, "owed"> {
  const { repaired } = hooks.persisted.get(path) ?? EMPTY_HOOK_STATE;
  const version = { timestamp, image };
  const isBackground = !hooks.awaitedRepairs.has(path);
  if (isBackground && repaired?.image === image && repaired.timestamp === timestamp)
    return { owed, repaired, stale: version };
  return {
    owed: withRepairHook(owed, version),
    ...(isBackground ? { repaired: version } : repaired && { repaired }),
  };
}

/** The replaced tree may have held anything, so the hook receives every file as added. */
export function withRepairHook(
  owed: readonly PendingAfterHook[],
  version: VersionRank,
): readonly PendingAfterHook[] {
  const repair = 1 + Math.max(0, ...owed.map((each) => each.repair ?? 0));
  return [...owed, { ...version, old: null, repair }];
}
