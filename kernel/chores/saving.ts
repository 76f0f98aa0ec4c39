/** What a server writes down of itself: what it has moved, what its clock shows, and that it has ended in order. */
import { isTimeToSave, isTrusted } from "../retention/clock.ts";
import type { DiskRequest } from "../storage/request.ts";
import { type NodeState, type Waiting, disk } from "../node/state.ts";

export function saveInRound(node: NodeState): void {
  if (node.chores.isTransferDirty) saveTransfer(node);
  if (isTimeToSave(node.retention.clock, node.now)) saveTime(node);
}

/** @param started  its start has looked at everything */
export function saveAtEnd(node: NodeState, started: boolean): void {
  const isQuiet = started && ![...node.life.operations.waiting.values()].some(isChange);
  saveTransfer(node);
  if (!started) return;
  if (isTrusted(node.retention.clock, node.now)) saveTime(node);
  if (isQuiet) save(node, { kind: "mark_clean" });
}

function saveTime(node: NodeState): void {
  save(node, { kind: "save_time", time: node.now.wall, listed: [...node.retention.hadNames] });
}

function saveTransfer(node: NodeState): void {
  node.chores.isTransferDirty = false;
  save(node, { kind: "save_transfer", transfer: node.chores.transfer });
}

function save(node: NodeState, request: DiskRequest): void {
  disk(node, { kind: "save" }, request);
}

/** Changes images or their states, and may be cut in the middle. */
function isChange({ kind }: Waiting): boolean {
  switch (kind) {
    case "adopt":
    case "store":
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
