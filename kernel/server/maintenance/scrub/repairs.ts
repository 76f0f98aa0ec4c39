/**
 * Performs the disk reads for scrubbing (`scrub-scheduler.ts`) and for re-uploaded images, and repairs the damage that they
 * find. A repair is an ordinary download of the same version.
 */
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { assert } from "../../../core/base/assert.ts";
import { canaryFieldOf } from "../../releases/canary/commit-gate.ts";
import {
  getEntry,
  type PendingUpload,
  putPendingUpload,
  isMissingAt,
} from "../../../reconciliation/catalog.ts";
import { directoryAt, directoryFor } from "../../../boundary/config.ts";
import type { ImageId, MonoMs, VPath } from "../../../core/model/ids.ts";
import { fileRangesOf } from "../../../core/index/blocks/file-ranges.ts";
import { nextUint32 } from "../../../core/base/prng.ts";
import {
  markDamaged,
  tryVerifyInline,
  scrubbableImageAt,
  type ScrubReadResult,
  type ScrubTask,
  applyScrubResult,
  nextScrubTask,
  type ImageDamage,
  damageIn,
} from "./scrub-scheduler.ts";
import {
  addRecheck,
  type RecheckBlockRange,
  type Recheck,
  finishRecheck,
} from "../../state/maintenance/scrub-rechecks.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import { formatFileList, describeDiskError } from "../../../storage/io/error-messages.ts";
import type { ByteString } from "../../../core/base/text.ts";
import { stateOf } from "../../../reconciliation/version.ts";
import { notifyAborted } from "../../replication/receipts/receipts.ts";
import { type NodeState, requestDisk, logEvent, logDiskFailure } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { isKnownDamaged, rescheduleScrub } from "../../state/maintenance/scrub.ts";
import { isDownloadIdle } from "../../../block-scheduling/download-state.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

/** Maximum number of concurrent repairs, so that a failing disk leaves download slots for new versions. */
const REPAIRS_MAX = 5;
/** A repair that has received nothing for this long gives up its slot, because it may never find a source. */
const REPAIR_IDLE_MS = 5_000;
/** Delay before a damaged image is scrubbed again if its repair could not start. */
const REPAIR_RETRY_MS = 60_000;

export function runScrub(node: NodeState): void {
  const task = nextScrubTask(node);
  if (task !== null) requestDisk(node, { kind: "scrub", path: task.path }, diskRequestOf(node, task));
}

function diskRequestOf(node: NodeState, task: ScrubTask): DiskRequest {
  const { path } = task;
  const directory = directoryAt(node.config, path);
  assert(directory !== undefined, "a scrubbed image belongs to a configured directory");
  const location = { path, root: directory.root };
  if (task.kind === "shape") return { kind: "scrub_shape", place: location, image: task.image };
  return { kind: "scrub_blocks", place: location, ...fileRangesOf(task.index, task.from, task.end) };
}

/**
 * Handles a scrub result. Damage is reported and repaired: intact files are linked, and the rest are downloaded again.
 */
export function handleScrubResult(node: NodeState, requestedPath: VPath, result: DiskResult): void {
  // An image that is itself a mount point cannot be read, but is not damaged. It is reported as the problem
  // `mount in PATH`.
  const isMounted = !result.ok && result.code === "other_device";
  if (!result.ok && result.code !== "index_missing") logDiskFailure(node, "scrub", result, requestedPath);
  const finding = applyScrubResult(node, scrubResultOf(result));
  if (finding === null) return;
  const { path, image, verdict } = finding;
  if (verdict.kind === "whole") return setProblem(node, damageSubject(path), null);
  if (verdict.kind === "unread") {
    if (isMounted || isKnownDamaged(node.scrub, path)) return;
    const cause = result.ok ? "unexpected" : describeDiskError(result);
    const what = `cannot read the stored version: ${cause}; the server retries later`;
    return setProblem(node, damageSubject(path), what);
  }
  reportNewDamage(node, path, image, verdict, result);
  repairOrDefer(node, path);
}

/** Schedules another attempt at a repair that could not start. */
export function deferRepair(node: NodeState, path: VPath): void {
  rescheduleScrub(node.scrub, path, (node.now.mono + REPAIR_RETRY_MS) as MonoMs);
}

/**
 * Resumes the repair of a damaged image once the download of another image at its path is aborted. A path has one
 * download at a time, so the repair would otherwise wait for the next scrub.
 */
export function resumeRepair(node: NodeState, path: VPath, aborted: ImageId): void {
  if (isKnownDamaged(node.scrub, path) && getEntry(node.catalog, path).committed?.image !== aborted)
    rescheduleScrub(node.scrub, path, node.now.mono);
}

function repairOrDefer(node: NodeState, path: VPath): void {
  if (hasRepairSlot(node, "active")) repair(node, path);
  else deferRepair(node, path);
}

/**
 * Reports and repairs a live image whose files a `check` hook modified through hard links in the new version's stage.
 */
export function reportHookDamage(
  node: NodeState,
  { path, image }: { readonly path: VPath; readonly image: ImageId },
  files: readonly ByteString[],
): void {
  if (getEntry(node.catalog, path).committed?.image !== image) return;
  const what = `the \`check\` hook modified ${formatFileList(files)}`;
  const { isNew } = markDamaged(node, path, what);
  if (isNew) logEvent(node, "image_damaged", { path, image, what, detail: "" });
  setDamageProblem(node, path, what, "change the hook so that it writes elsewhere");
  if (scrubbableImageAt(node, path) === image) repairOrDefer(node, path);
  else deferRepair(node, path);
}

function scrubResultOf(result: DiskResult): ScrubReadResult {
  if (!result.ok) return { kind: result.code === "index_missing" ? "no_index" : "failed" };
  const { value } = result;
  if (value.kind === "shape") return value;
  return value.kind === "scrubbed" ? { kind: "blocks", wrong: value.wrong } : { kind: "failed" };
}

/** Downloading a different image does not count as a repair. */
export function hasRepairSlot(node: NodeState, counted: "active" | "all"): boolean {
  let repairs = 0;
  for (const { kind } of node.runtime.operations.waiting.values()) if (kind === "restore") repairs += 1;
  for (const download of node.downloads.running.values()) {
    const isRepair = download.pending.image === getEntry(node.catalog, download.path).committed?.image;
    if (isRepair && (counted === "all" || !isDownloadIdle(download, node.now.mono - REPAIR_IDLE_MS)))
      repairs += 1;
  }
  return repairs < REPAIRS_MAX;
}

/** Starts a repair by downloading the committed version of a path again. */
export function repair(node: NodeState, path: VPath, mode: PendingUpload["mode"] = "replace"): void {
  const { committed } = getEntry(node.catalog, path);
  assert(committed !== null, "only a committed image is repaired");
  const directory = directoryAt(node.config, path);
  assert(directory !== undefined, "a repaired image belongs to a configured directory");
  const stage = nextUint32(node.runtime.prng).toString(16);
  const promised: PendingUpload = { ...committed, stage, mode };
  const location = { path, root: directory.root };
  const state = stateOf(promised);
  const plan = canaryFieldOf(node, path, promised);
  const request: DiskRequest = { kind: "put_promise", place: location, state, stage, mode, ...plan };
  putPendingUpload(node.catalog, path, promised);
  requestDisk(node, { kind: "restore", path, directory, promised }, request);
}

/**
 * Verifies a stored image that a client has uploaded again. The client relies on the receipt, but another process may
 * have removed or modified files. So the file names are compared first and then, unless the image is large, the blocks.
 * Each directory runs one such check at a time, since any client that has seen a signature can replay it.
 */
export function recheckUploaded(node: NodeState, path: VPath, image: ImageId): void {
  const { committed, pending } = getEntry(node.catalog, path);
  const needsRepair = isKnownDamaged(node.scrub, path) || isMissingAt(node.catalog, path);
  if (needsRepair && committed?.image === image && pending === null) return repair(node, path);
  const directory = directoryAt(node.config, path);
  if (directory === undefined) return;
  const recheck = { path, root: directory.root, image };
  if (addRecheck(node.scrub, recheck)) compareNames(node, recheck);
}

function compareNames(node: NodeState, recheck: Recheck): void {
  const { path, root, image } = recheck;
  const request: DiskRequest = { kind: "scrub_shape", place: { path, root }, image };
  requestDisk(node, { kind: "recheck", recheck, reading: null }, request);
}

function readBlocks(node: NodeState, recheck: Recheck, reading: RecheckBlockRange): void {
  const { path, root } = recheck;
  const { index, from } = reading;
  const end = Math.min(from + node.config.limits.scrubBlocks, index.blockCount);
  const request: DiskRequest = {
    kind: "scrub_blocks",
    place: { path, root },
    ...fileRangesOf(index, from, end),
  };
  requestDisk(node, { kind: "recheck", recheck, reading }, request);
}

/**
 * Returns the next blocks to verify before the receipt is sent. Null if verification is complete or has found damage.
 */
function nextBlocks(
  node: NodeState,
  path: VPath,
  last: RecheckBlockRange | null,
  outcome: ScrubReadResult,
): RecheckBlockRange | null {
  if (outcome.kind === "shape") {
    const { index, wrong: damage } = outcome;
    const shouldRead = damage === null && tryVerifyInline(node, path, index);
    return shouldRead ? { index, from: 0 } : null;
  }
  if (outcome.kind !== "blocks" || outcome.wrong !== null || last === null) return null;
  const from = last.from + node.config.limits.scrubBlocks;
  return from < last.index.blockCount ? { index: last.index, from } : null;
}

/**
 * Handles a verification result for a re-uploaded image. At the end, it calls `confirm` or repairs the image from the
 * uploader.
 */
export function handleRecheckResult(
  node: NodeState,
  { recheck, reading }: { readonly recheck: Recheck; readonly reading: RecheckBlockRange | null },
  result: DiskResult,
  confirm: (node: NodeState, path: VPath, image: ImageId) => void,
): void {
  const { path, image } = recheck;
  const { committed, pending } = getEntry(node.catalog, path);
  const isCommitted = committed?.image === image;
  const outcome = scrubResultOf(result);
  const blocks = isCommitted ? nextBlocks(node, path, reading, outcome) : null;
  if (blocks !== null) return readBlocks(node, recheck, blocks);
  const nextRecheck = finishRecheck(node.scrub, recheck);
  if (nextRecheck !== undefined) compareNames(node, nextRecheck);
  if (!isCommitted) {
    if (pending?.image === image) return; // a new download of it will send the receipt
    const directory = directoryFor(node.config, path);
    const reason = typeof directory === "string" ? directory : "superseded_by_newer";
    return notifyAborted(node, path, image, reason);
  }
  if (outcome.kind === "failed") {
    const failure = result.ok ? { code: "unexpected", detail: "" } : result;
    logDiskFailure(node, "uploaded_again", failure, path);
    return notifyAborted(node, path, image, failure.code);
  }
  const damage = damageIn(outcome);
  if (damage === null) return confirm(node, path, image);
  reportNewDamage(node, path, image, markDamaged(node, path, damage), result);
  // Repair the image only if no upload or removal is in progress at its path. If that work is aborted, the image is
  // scrubbed again later.
  if (scrubbableImageAt(node, path) === image) repair(node, path);
}

function reportNewDamage(
  node: NodeState,
  path: VPath,
  image: ImageId,
  { what, isNew }: ImageDamage,
  result: DiskResult,
): void {
  if (!isNew) return; // keep the first message, which may name the cause
  logEvent(node, "image_damaged", { path, image, what, detail: result.ok ? "" : result.detail });
  setDamageProblem(node, path, what, "look for a program that writes there, or check the disk");
}

export function setDamageProblem(node: NodeState, path: VPath, what: string, remedy: string): void {
  const next = `the server downloads it again as soon as a peer has it; ${remedy}`;
  setProblem(node, damageSubject(path), `the stored version is damaged, ${what}: ${next}`);
}

function damageSubject(path: VPath): ProblemSubject {
  return `damage of ${path}`;
}
