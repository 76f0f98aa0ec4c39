/**
 * Performs the disk reads for scrubbing (`scrub-scheduler.ts`) and for re-uploaded images, and repairs the damage that they
 * find. A repair is an ordinary download of the same version: intact files are linked, and the rest are fetched.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { assert } from "../../../core/base/assert.ts";
import { canaryFieldOf } from "../../releases/canary/commit-gate.ts";
import {
  getEntry,
  type PendingUpload,
  putPendingUpload,
  setTreeState,
} from "../../../reconciliation/catalog.ts";
import { directoryAt, directoryFor } from "../../../boundary/config.ts";
import { type ImageId, type MonoMs, type VPath, keyOf } from "../../../core/model/ids.ts";
import { fileRangesOf } from "../../../core/index/blocks/file-ranges.ts";
import type { Request } from "../../../core/wire/messages/message-types.ts";
import { nextUint32 } from "../../../core/base/prng.ts";
import {
  expectedVersionAt,
  imageFor,
  isUnverifiedAt,
  pathStateAt,
  treeHealthOf,
} from "../../state/path-state.ts";
import { reportIfMissing } from "./missing-paths.ts";
import { checkableVersionAt } from "./presence-check.ts";
import {
  markDamaged,
  tryVerifyInline,
  type ScrubReadResult,
  type ScrubTask,
  applyScrubResult,
  nextScrubTask,
  scrubTaskOf,
} from "./scrub-scheduler.ts";
import {
  addRecheck,
  type RecheckBlockRange,
  type Recheck,
  finishRecheck,
} from "../../state/maintenance/scrub-rechecks.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { stateOf } from "../../../reconciliation/version.ts";
import { notifyAborted } from "../../replication/receipts/receipts.ts";
import { type NodeState, requestDisk, logDiskFailure } from "../../state/node-state.ts";
import { isDownloadIdle } from "../../../block-scheduling/download-state.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { cachedIndex } from "../../../core/index/cache.ts";
import { isOnUnmountedVolume } from "./unmounted-volumes.ts";
import { isRescanning, scanFieldOf } from "../../state/maintenance/directories.ts";
import { noteAwaitedRepair } from "../../state/releases/hooks.ts";
import { endOfBlockRange } from "../../../core/index/block-size.ts";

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

function diskRequestOf(node: NodeState, task: ScrubTask, knownRoot?: RootName): DiskRequest {
  const root = knownRoot ?? directoryAt(node.config, task.path)?.root;
  assert(root !== undefined, "a scrubbed image belongs to a configured directory");
  const location = { path: task.path, root };
  if (task.kind === "shape") return { kind: "scrub_shape", place: location, image: task.image };
  return { kind: "scrub_blocks", place: location, ...fileRangesOf(task.index, task.from, task.end) };
}

type Confirm = (node: NodeState, path: VPath, image: ImageId) => void;

/** Calls `confirm` if the scrub has identified a tree, because its receipts were withheld until then. */
export function handleScrubResult(node: NodeState, path: VPath, result: DiskResult, confirm: Confirm): void {
  if (!result.ok && result.code !== "index_missing") logDiskFailure(node, "scrub", result, path);
  const wasUnidentified = isUnverifiedAt(node, path);
  applyScrubResult(node, scrubResultOf(result));
  const image = wasUnidentified ? imageFor(node, path, "confirm") : null;
  if (image !== null) confirm(node, path, image);
  runRepairs(node);
  // Applications may be reading a stale tree, so the next read does not wait for a gossip round.
  if (wasUnidentified && result.ok && node.runtime.phase === "running") runScrub(node);
}

/** Verifies a block that a reader reports as corrupt. A false report changes nothing, and costs one block read at a time. */
export function verifyReportedBlock(node: NodeState, report: Extract<Request, { type: "GetBlocks" }>): void {
  const { path, image, blocks } = report;
  if (node.scrub.isVerifyingReport || imageFor(node, path, "verify") !== image) return;
  const [index, from = Infinity] = [cachedIndex(node.serving.indexes, image), blocks[0]];
  if (index === null || from >= index.blockCount) return;
  node.scrub.isVerifyingReport = true;
  const request = diskRequestOf(node, { kind: "blocks", path, index, from, end: from + 1 });
  requestDisk(node, { kind: "reported_block", path, image }, request);
}

export function handleReportedBlock(node: NodeState, path: VPath, image: ImageId, result: DiskResult): void {
  node.scrub.isVerifyingReport = false;
  if (!result.ok || result.value.kind !== "scrubbed") return;
  const { wrong } = result.value;
  if (wrong === null || imageFor(node, path, "verify") !== image || isOnUnmountedVolume(node, path)) return;
  markDamaged(node, path, { ...result.value, wrong });
  runRepairs(node);
}

function scrubResultOf(result: DiskResult): ScrubReadResult {
  if (result.ok && result.value.kind === "shape") return result.value;
  if (result.ok && result.value.kind === "scrubbed") return { ...result.value, kind: "blocks" };
  if (!result.ok && result.code === "index_missing")
    return { kind: "no_index", wrong: "its index is missing", detail: result.detail };
  // An image that is itself a mount point cannot be read, but is not damaged. Its problem is `mount in PATH`.
  if (!result.ok && result.code === "other_device") return { kind: "failed", problem: null };
  const fields = result.ok
    ? { error: "unexpected", detail: "" }
    : { error: result.code, detail: result.detail };
  return { kind: "failed", problem: problemOf("version_unreadable", fields) };
}

/**
 * The repair loop. It runs once per gossip round, and other calls only save time.
 *
 * @param urgent  paths that need no repair slot, because an uploader or start-up is waiting for them
 */
export function runRepairs(node: NodeState, urgent: readonly VPath[] = []): void {
  for (const path of repairCandidates(node, urgent)) {
    const state = pathStateAt(node, path);
    const isIdle = state.activity === "idle" || state.activity === "admitting";
    const needsRepair = state.kind === "missing" || treeHealthOf(state) === "damaged";
    if (isIdle && needsRepair && !isRescanning(node.directories, keyOf(path))) repair(node, path);
  }
}

/** Yields paths by priority while slots are free. A path that no peer lists never takes the slot of one that is listed. */
function* repairCandidates(node: NodeState, urgent: readonly VPath[]): Generator<VPath> {
  yield* urgent;
  if (node.runtime.phase !== "running") return;
  const { offered, untried, restores } = node.presence;
  while (offered.length > 0 && hasRepairSlot(node, "active")) {
    const path = offered.pop() as VPath;
    const restore = restores.get(path);
    if (restore !== undefined) restore.isQueued = false;
    if (restore?.holder == null) continue;
    untried.delete(path);
    if (checkableVersionAt(node, path) !== null) yield path;
  }
  const mayBeNewerThanRecord = newerThanRecordFilter(node);
  for (const [path, { needsRepair }] of node.scrub.damaged) {
    if (!needsRepair || imageFor(node, path, "scrub") === null || mayBeNewerThanRecord(path)) continue;
    if (!hasRepairSlot(node, "active")) return;
    yield path;
  }
  for (const path of untried) {
    if (mayBeNewerThanRecord(path)) continue;
    if (!hasRepairSlot(node, "all")) return;
    untried.delete(path);
    if (restores.has(path) && checkableVersionAt(node, path) !== null) yield path;
  }
}

/** After a restore of the database, a tree may be newer than its record. A repair would switch back until a peer's version arrives. */
function newerThanRecordFilter(node: NodeState): (path: VPath) => boolean {
  const { catchUp, backlog } = node.antiEntropy;
  let offered: ReadonlySet<VPath> | undefined;
  return (path) => {
    // A tree counts as missing if a top-level entry of its record is absent, as it may well be in another version.
    if (sparseMetadataAt(node.catalog.sparse, path).tree !== "unidentified") return false;
    if (node.now.mono < (catchUp.comparedAt ?? Infinity)) return true;
    offered ??= new Set(backlog.flatMap((offer) => (offer.isSignatureOnly ? [] : offer.path)));
    return offered.has(path);
  };
}

/** Handles a download that failed or could not start. If it was a repair, the next attempt waits for a scrub or an offer. */
export function noteFailedDownload(node: NodeState, path: VPath, image: ImageId, hasStarted: boolean): void {
  reportIfMissing(node, path);
  const suspect = node.scrub.damaged.get(path);
  if (suspect === undefined || expectedVersionAt(node, path)?.image !== image) return;
  suspect.needsRepair = false;
  if (!hasStarted) suspect.at = (node.now.mono + REPAIR_RETRY_MS) as MonoMs;
}

/** Retries the failed repairs if a peer is new, or has been silent for long enough to have missed one. */
export function retryRepairsAfterSilence({ scrub, now, config }: NodeState, lastSeenAt: MonoMs | null): void {
  if (lastSeenAt !== null && now.mono - lastSeenAt < config.limits.abandonMs) return;
  for (const suspect of scrub.damaged.values()) suspect.needsRepair ||= suspect.isDamaged;
}

/** Downloading a different image does not count as a repair. */
function hasRepairSlot(node: NodeState, counted: "active" | "all"): boolean {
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
function repair(node: NodeState, path: VPath): void {
  const { committed } = getEntry(node.catalog, path);
  assert(committed !== null, "only a committed image is repaired");
  const directory = directoryAt(node.config, path);
  assert(directory !== undefined, "a repaired image belongs to a configured directory");
  const stage = nextUint32(node.runtime.prng).toString(16);
  const suspect = node.scrub.damaged.get(path);
  if (suspect?.isDamaged) suspect.needsRepair = true; // so that it resumes if another download interrupts it
  const mode = node.presence.restores.get(path)?.hasOwnProblem === false ? "append" : "replace";
  const promised: PendingUpload = { ...committed, stage, mode };
  const location = { path, root: directory.root };
  const record = { state: stateOf(promised), stage, mode, ...canaryFieldOf(node, path, promised) } as const;
  const request: DiskRequest = {
    kind: "put_promise",
    place: location,
    ...record,
    ...scanFieldOf(node.directories, path),
  };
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
  if (committed?.image === image && pending === null && imageFor(node, path, "count") === null) {
    noteAwaitedRepair(node, path);
    return runRepairs(node, [path]);
  }
  if (pending?.image === image) noteAwaitedRepair(node, path);
  const directory = directoryAt(node.config, path);
  if (directory === undefined) return;
  const recheck = { path, root: directory.root, image };
  if (addRecheck(node.scrub, recheck)) runRecheck(node, recheck);
}

/** Verifies a range of blocks or, without one, compares the file names. */
function runRecheck(node: NodeState, recheck: Recheck, reading: RecheckBlockRange | null = null): void {
  const task = scrubTaskOf(node, { ...recheck, index: null, from: 0, ...reading });
  requestDisk(node, { kind: "recheck", recheck, reading }, diskRequestOf(node, task, recheck.root));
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
  const from = endOfBlockRange(last.index, last.from, node.config.limits.scrubBlocks);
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
  confirm: Confirm,
): void {
  const { path, image } = recheck;
  const { committed, pending } = getEntry(node.catalog, path);
  const isCommitted = committed?.image === image;
  const outcome = scrubResultOf(result);
  const blocks = isCommitted ? nextBlocks(node, path, reading, outcome) : null;
  if (blocks !== null) return runRecheck(node, recheck, blocks);
  const nextRecheck = finishRecheck(node.scrub, recheck);
  if (nextRecheck !== undefined) runRecheck(node, nextRecheck);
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
  if (outcome.wrong === null) {
    if (isUnverifiedAt(node, path)) setTreeState(node.catalog, path, "as_recorded");
    return confirm(node, path, image);
  }
  markDamaged(node, path, { ...outcome, wrong: outcome.wrong });
  noteAwaitedRepair(node, path);
  if (imageFor(node, path, "scrub") === image) runRepairs(node, [path]);
}
