/** Applies a directory's `mtime-step` to its downloads. `storage/commit/file-times.ts` explains the times. */
import { settingsOf } from "../../../boundary/config.ts";
import type { Download } from "../../../block-scheduling/download-state.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import type { NodeState } from "../../state/node-state.ts";

/** Adds the current step to a request that predicts or assigns modification times. */
export function withMtimeStep(node: NodeState, { directory }: Download, request: DiskRequest): DiskRequest {
  if (request.kind !== "prepare_stage" && request.kind !== "ready_stage" && request.kind !== "commit")
    return request;
  const { mtimeStepMs } = settingsOf(node.config.settings, directory.key);
  return mtimeStepMs === undefined ? request : { ...request, mtimeStepMs };
}
