/** Applies a directory's `mtime-step` to its downloads. `storage/commit/file-times.ts` explains the times. */
import { settingsOf } from "../../../boundary/config.ts";
import type { Download } from "../../../block-scheduling/download-state.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setNewest } from "../../../core/base/bounded-map.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

const DELAYED_PATHS_MAX = 100;

/** Remembers that the step has delayed a version, so that its receipts can report that. */
export function trackCommitDelay(node: NodeState, { path, pending }: Download, result: DiskResult): void {
  if (!result.ok && result.code === "clock_behind")
    setNewest(node.downloads.delayed, path, pending.timestamp, DELAYED_PATHS_MAX);
}

/** Adds the current step to a request that predicts or assigns modification times. */
export function withMtimeStep(node: NodeState, { directory }: Download, request: DiskRequest): DiskRequest {
  if (request.kind !== "prepare_stage" && request.kind !== "ready_stage" && request.kind !== "commit")
    return request;
  const { mtimeStepMs } = settingsOf(node.config.settings, directory.key);
  return mtimeStepMs === undefined ? request : { ...request, mtimeStepMs };
}
