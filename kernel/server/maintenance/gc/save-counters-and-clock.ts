/**
 * Persists the server's own bookkeeping: transfer counters, the last trusted clock reading, the paths that keep lists
 * protect and the clean-shutdown marker.
 */
import { isTimeToSave, isClockTrusted } from "../../state/maintenance/retention-clock.ts";
import { takeUnsavedPaths } from "../../state/maintenance/retention.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import { type NodeState, type PendingOperation, requestDisk } from "../../state/node-state.ts";

export function savePeriodically(node: NodeState): void {
  if (node.gc.isTransferDirty) saveTransfer(node);
  if (isTimeToSave(node.retention.clock, node.now)) saveTime(node);
  saveProtectedPaths(node);
}

/** Saves state at shutdown. `started` is true if the startup scan had completed. */
export function saveOnShutdown(node: NodeState, started: boolean): void {
  const isIdle = started && ![...node.runtime.operations.waiting.values()].some(isMutation);
  saveTransfer(node);
  if (!started) return;
  if (isClockTrusted(node.retention.clock, node.now)) saveTime(node);
  saveProtectedPaths(node);
  // Known damage is not saved. Without the marker, the next run scrubs at once and finds it again.
  const hasDamage = [...node.scrub.damaged.values()].some(({ isDamaged }) => isDamaged);
  if (isIdle && !hasDamage) save(node, { kind: "mark_clean" });
}

function saveTime(node: NodeState): void {
  save(node, { kind: "save_time", time: node.now.wall, listed: [...node.retention.hadNames] });
}

function saveProtectedPaths(node: NodeState): void {
  const paths = takeUnsavedPaths(node.retention);
  if (paths !== null) save(node, { kind: "save_protected", paths });
}

function saveTransfer(node: NodeState): void {
  node.gc.isTransferDirty = false;
  save(node, { kind: "save_transfer", transfer: node.gc.transfer });
}

function save(node: NodeState, request: DiskRequest): void {
  requestDisk(node, { kind: "save", what: request.kind }, request);
}

/**
 * Returns true if the disk operation modifies images or their state files, so that interrupting it is an unclean
 * shutdown.
 */
function isMutation({ kind }: PendingOperation): boolean {
  switch (kind) {
    case "adopt":
    case "store":
    case "draft_record":
    case "fetch":
    case "restore":
    case "revert_records":
    case "remove":
    case "cleanup":
    case "drop_index":
      return true;
    default:
      return false;
  }
}
