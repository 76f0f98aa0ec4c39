/**
 * Detects a `check` hook that modified the tree it inspects, which is forbidden. The version is rejected and not
 * retried. Its unchanged files are hard-linked to live images, so those images are verified immediately and repaired if
 * damaged.
 */
import type { Download } from "../../../block-scheduling/download-state.ts";
import type { HookOutcome } from "../../../core/model/hook-report.ts";
import { runRepairs } from "../../maintenance/scrub/repairs.ts";
import { markDamaged } from "../../maintenance/scrub/scrub-scheduler.ts";
import {
  type NodeState,
  type PendingOperation,
  requestDisk,
  logDiskFailure,
} from "../../state/node-state.ts";
import { scrubFirst } from "../../state/maintenance/scrub.ts";
import { formatFileList } from "../../../storage/io/error-messages.ts";
import type { ByteString } from "../../../core/base/text.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { finishCheckHook, downloadAwaitingCheck } from "./check-hook.ts";
import { expectedVersionAt } from "../../state/path-state.ts";

export function handleStageScan(
  node: NodeState,
  { download, since, end: outcome }: Extract<PendingOperation, { kind: "hook_written" }>,
  result: DiskResult,
): void {
  const { path, pending } = download;
  const { files, others } =
    result.ok && result.value.kind === "written" ? result.value : { files: [], others: [] };
  const names = [...files, ...others];
  if (outcome !== null && downloadAwaitingCheck(node, { path, stage: pending.stage }) === download) {
    // If the scan for modified files failed, assume that the hook modified the tree, so that the commit verifies it
    // again.
    const isTouched = names.length > 0 || (!result.ok && outcome.kind === "ok");
    download.phase = { kind: "held", since, isTouched };
    finishCheckHook(node, download, names.length > 0 ? rejectionForChanges(names, outcome) : outcome);
  }
  if (files.length > 0) scanLinkedImages(node, download, since);
}

function rejectionForChanges(names: readonly ByteString[], { how, output }: HookOutcome): HookOutcome {
  const message = `the hook modified the version's files (${formatFileList(names)})`;
  return { kind: "refused", how: how === "" ? message : `${how}, and ${message}`, output };
}

/**
 * Scans the live images that share files with the stage. Must be called after the requests that abort the download, so
 * that a repair can start when the result arrives. The scan reaches back to the version's timestamp, because a hook
 * interrupted by a restart may have written earlier.
 */
function scanLinkedImages(node: NodeState, download: Download, since: number): void {
  const { path, pending, reuse, directory } = download;
  const first = Math.min(since, pending.timestamp);
  for (const each of new Set([path, ...reuse.map((source) => source.path)])) {
    const image = expectedVersionAt(node, each)?.image;
    if (image === undefined) continue;
    const place = { path: each, root: directory.root };
    const request = { kind: "find_written", place, image, stage: null, since: first } as const;
    requestDisk(node, { kind: "written_beside", path: each, image }, request);
  }
}

export function handleLinkedImageScan(
  node: NodeState,
  waiting: Extract<PendingOperation, { kind: "written_beside" }>,
  result: DiskResult,
): void {
  const { path, image } = waiting;
  if (!result.ok) {
    logDiskFailure(node, "find_written", result, path);
    return scrubFirst(node.scrub, [path]);
  }
  const files = result.value.kind === "written" ? result.value.files : [];
  if (files.length === 0 || expectedVersionAt(node, path)?.image !== image) return;
  const wrong = `the \`check\` hook modified ${formatFileList(files)}`;
  markDamaged(node, path, { wrong, isFromHook: true });
  runRepairs(node);
}
