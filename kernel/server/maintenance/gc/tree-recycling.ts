/**
 * Tree recycling: chooses which replaced tree of a large image is reused as the next version's stage
 * (`reuse/recycle-tree.ts`).
 *
 *   replaced -> (retained) -> grace period -> spare tree, trimmed -> reused by a stage -> remainder deleted
 *
 * Each path has a recycling record in memory, of which files stayed unchanged across this process's own commits. Whenever
 * the record might be wrong, it must be discarded. Its spare trees are then deleted, its other old trees expire normally,
 * and the next version is hard-linked file by file.
 */
import type { DirectoryConfig } from "../../../boundary/config.ts";
import type { Download } from "../../../block-scheduling/download-state.ts";
import type { MonoMs, VPath } from "../../../core/model/ids.ts";
import { expectedVersionAt, imageFor } from "../../state/path-state.ts";
import { requestDisk, type NodeState } from "../../state/node-state.ts";
import {
  AGE_MAX,
  NOTHING_INHERITED,
  type CurrentVersionAges,
  type SpareTree,
} from "../../../storage/reuse/file-generations.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import type { GcOperation, RecyclingRecord, OldTree } from "../../state/maintenance/gc.ts";
import { reportForeignTree } from "../../monitoring/problems/image-problems.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

/**
 * Maximum number of paths tracked for tree recycling, evicted in LRU order. Each costs a spare tree and one byte of
 * memory per index entry. Saved simulator scripts set this constant, so it keeps the old word for a recycling record.
 */
export const LINEAGES_MAX = 1_000;
/** How long a superseded download's stage is kept for reuse while the newer download fetches its index. */
const SUPERSEDED_MS = 5_000;

/**
 * Extends a download's disk request with the spare tree to recycle, if any, and with the files that the stage took over
 * from that tree.
 */
export function withSpareTree(node: NodeState, download: Download, request: DiskRequest): DiskRequest {
  const { path, pending } = download;
  const { successors } = node.gc;
  const successor = successors.get(path);
  if (request.kind === "prepare_stage") {
    if (!isLarge(node, download) || isRecyclingUnsafe(node, download)) discardRecyclingRecord(node, path);
    if (!isLarge(node, download)) return request;
    // If this stage was already prepared once, it is being resumed, so the files that it took from a spare tree must be
    // verified again.
    const record = successor?.stage === pending.stage ? undefined : node.gc.recyclingRecords.get(path);
    successors.set(path, {
      stage: pending.stage,
      inherited: record === undefined ? null : "awaited",
      ready: null,
    });
    if (record === undefined) return request;
    // A restored version is linked from its own retained tree, so it needs no spare tree.
    const spare = request.kept === undefined ? takeSpare(node, path, record) : null;
    return { ...request, heritage: { present: liveVersionOf(record), spare } };
  }
  if ((request.kind !== "ready_stage" && request.kind !== "commit") || successor?.stage !== pending.stage)
    return request;
  if (request.kind === "commit" && request.isReady === true) return request;
  // Files taken from a spare tree skip verification only on the first attempt. After a failure, or a `check` hook that
  // may have written to them, the whole tree is verified.
  const inherited =
    isRecyclingUnsafe(node, download) || successor.inherited === "awaited" ? null : successor.inherited;
  successors.set(path, { ...successor, inherited: null, ready: null });
  if (inherited === null) discardRecyclingRecord(node, path);
  // Verify every file before a `check` hook runs. Otherwise the hook would be blamed for another process's
  // modifications.
  const unverified = request.kind === "ready_stage" ? { settled: NOTHING_INHERITED.settled } : {};
  return { ...request, inherited: { ...(inherited ?? NOTHING_INHERITED), ...unverified } };
}

function isLarge({ config }: NodeState, { directory, index }: Download): boolean {
  return !directory.appendOnly && (index?.entryCount ?? 0) >= config.limits.spareEntriesMin;
}

/**
 * Returns true if recycling is unsafe: an operation failed, or the live tree may be damaged or differ from the recorded
 * one.
 */
function isRecyclingUnsafe(node: NodeState, { path, pending, failures }: Download): boolean {
  const image = expectedVersionAt(node, path)?.image ?? null;
  const isLiveTreeKnown = image === null || imageFor(node, path, "reuse") !== null;
  const isRecordStale = image !== (node.gc.recyclingRecords.get(path)?.image ?? null);
  return failures > 0 || !isLiveTreeKnown || image === pending.image || isRecordStale;
}

function liveVersionOf({ image, generations }: RecyclingRecord): CurrentVersionAges {
  return { image, ages: generations.ages };
}

/**
 * Takes the spare tree that expires first, or else a just-expired old tree. Its remainder is deleted after the request
 * that reuses it.
 */
function takeSpare(node: NodeState, path: VPath, record: RecyclingRecord): SpareTree | null {
  const taken = record.spares.shift();
  if (taken !== undefined) {
    node.gc.oldTrees.push({
      path,
      directory: record.directory,
      stage: taken.spare.stage,
      at: node.now.mono,
    });
    return taken.spare;
  }
  const expired = node.gc.oldTrees.find(
    (each) => each.path === path && each.at <= node.now.mono && record.replaced.has(each.stage),
  );
  return expired === undefined ? null : takeReplacedTree(record, expired.stage);
}

function takeReplacedTree({ replaced }: RecyclingRecord, stage: string): SpareTree | null {
  const spare = replaced.get(stage) ?? null;
  replaced.delete(stage);
  return spare;
}

/**
 * Records, from the result of a disk request, which files a download took from a spare tree and for how many versions
 * each file has been unchanged. A tree that the commit has preserved cannot be recycled.
 */
export function recordRecyclingResult(node: NodeState, download: Download, result: DiskResult): void {
  const { successors } = node.gc;
  if (reportForeignTree(node, { path: download.path, root: download.directory.root }, result))
    successors.delete(download.path);
  const successor = successors.get(download.path);
  if (successor?.stage !== download.pending.stage || !result.ok) return;
  const { value } = result;
  if (value.kind === "stage" && successor.inherited === "awaited")
    successors.set(download.path, { ...successor, inherited: value.inherited ?? null });
  if ((value.kind === "ready" || value.kind === "committed") && value.descent !== undefined)
    successors.set(download.path, { ...successor, ready: value.descent });
}

/** Updates the recycling state after a commit. The replaced tree now has the name of the download's stage. */
export function advanceRecyclingRecord(node: NodeState, { path, directory, pending }: Download): void {
  const { successors, recyclingRecords } = node.gc;
  const { stage, image } = pending;
  const successor = successors.get(path);
  successors.delete(path);
  const generations = successor?.stage === stage ? successor.ready : null;
  if (generations === null) return discardRecyclingRecord(node, path);
  const before = recyclingRecords.get(path);
  const aged = (spare: SpareTree): SpareTree => ({ ...spare, behind: spare.behind + 1 });
  const displaced = before === undefined ? [] : [{ stage, behind: 0, stamps: before.generations.stamps }];
  const trees = [...(before?.replaced.values() ?? []), ...displaced].map(aged);
  const replaced = new Map(trees.filter(({ behind }) => behind < AGE_MAX).map((each) => [each.stage, each]));
  const spares = (before?.spares ?? []).map((each) => ({ ...each, spare: aged(each.spare) }));
  recyclingRecords.delete(path);
  recyclingRecords.set(path, { image, directory, generations, replaced, spares });
  const [oldest] = recyclingRecords.keys();
  if (oldest !== undefined && recyclingRecords.size > LINEAGES_MAX) discardRecyclingRecord(node, oldest);
}

/**
 * Updates the recycling state when a download ends without a commit. Returns true if its stage is kept as a spare tree,
 * which happens when it reused a spare tree and a newer download is about to start. The directories that it moved match
 * the live version.
 */
export function endRecycling(node: NodeState, download: Download, isSuperseded: boolean): boolean {
  const { path, pending, phase } = download;
  const successor = node.gc.successors.get(path);
  node.gc.successors.delete(path);
  // If the `check` hook may have modified files that are hard-linked with spare trees, stop recycling at this path.
  if (phase.kind === "held" && phase.isTouched) discardRecyclingRecord(node, path);
  const record = node.gc.recyclingRecords.get(path);
  const inherited =
    successor?.stage === pending.stage && successor.inherited !== "awaited" ? successor.inherited : null;
  if (!isSuperseded || record === undefined || inherited === null || inherited.stamps.length === 0)
    return false;
  const spare = { stage: pending.stage, behind: 0, stamps: inherited.stamps };
  record.spares.unshift({ spare, until: (node.now.mono + SUPERSEDED_MS) as MonoMs });
  return true;
}

/**
 * Turns an old tree whose grace period has expired into a spare tree, and returns true if it was worth keeping. The
 * previous spare tree stays for one more grace period: when versions arrive about as often as trees expire, two trees
 * may expire between one pair of versions and none between the next.
 */
export function recycleExpiredTree(node: NodeState, { path, stage }: OldTree): boolean {
  const record = node.gc.recyclingRecords.get(path);
  if (record === undefined || !record.replaced.has(stage)) return false;
  const spare = takeReplacedTree(record, stage);
  const isUseful = spare !== null && 2 * countUnchanged(record, spare) >= node.config.limits.spareEntriesMin;
  if (isUseful) {
    const last = record.spares.at(-1);
    dropSpares(node, path, (each) => each !== last);
    if (last !== undefined) last.until ??= (node.now.mono + node.config.limits.oldTreeGraceMs) as MonoMs;
    record.spares.push({ spare, until: null });
  } else dropSpares(node, path, () => true);
  // Remove changed files from every spare tree, because older spare trees also share files with the tree whose grace
  // period just ended.
  const place = { path, root: record.directory.root };
  for (const { spare: each } of record.spares) {
    const request = {
      kind: "trim_spare",
      place,
      spare: each,
      present: liveVersionOf(record),
    } as const;
    requestDisk(node, { kind: "trim_spare", path, stage: each.stage }, request);
  }
  return isUseful;
}

/** Counts the entries of a spare tree that are unchanged in the live version. */
function countUnchanged({ generations: { ages } }: RecyclingRecord, { behind }: SpareTree): number {
  let count = 0;
  for (let at = 0; at < ages.length; at++) if ((ages[at] ?? 0) >= behind) count += 1;
  return count;
}

/**
 * Handles the result of trimming a spare tree. If trimming failed, the tree is deleted, and a failed deletion is
 * reported as a problem.
 */
export function handleSpareTrimmed(
  node: NodeState,
  { path, stage }: Extract<GcOperation, { kind: "trim_spare" }>,
  result: DiskResult,
): void {
  const entry = node.gc.recyclingRecords.get(path)?.spares.find(({ spare }) => spare.stage === stage);
  if (entry === undefined) return;
  if (result.ok && result.value.kind === "trimmed")
    entry.spare = { ...entry.spare, stamps: result.value.stamps };
  else dropSpares(node, path, (each) => each === entry);
}

/** Deletes the spare trees whose expiry time has passed. */
export function expireSpares(node: NodeState): void {
  for (const [path, { spares }] of node.gc.recyclingRecords)
    if (spares.length > 0) dropSpares(node, path, ({ until }) => until !== null && until <= node.now.mono);
}

function dropSpares(
  { gc, now }: NodeState,
  path: VPath,
  matches: (entry: RecyclingRecord["spares"][number]) => boolean,
): void {
  const record = gc.recyclingRecords.get(path);
  if (record === undefined) return;
  for (const entry of record.spares.splice(0)) {
    if (!matches(entry)) record.spares.push(entry);
    else gc.oldTrees.push({ path, directory: record.directory, stage: entry.spare.stage, at: now.mono });
  }
}

export function discardRecyclingRecord(node: NodeState, path: VPath): void {
  dropSpares(node, path, () => true);
  node.gc.recyclingRecords.delete(path);
}

/** Discards the recycling state of the matching directories. Returns true if they had any spare trees. */
export function discardRecyclingRecords(
  node: NodeState,
  matches: (directory: DirectoryConfig) => boolean,
): boolean {
  const matching = [...node.gc.recyclingRecords].filter(([, { directory }]) => matches(directory));
  const hadSpares = matching.some(([, { spares }]) => spares.length > 0);
  for (const [path] of matching) discardRecyclingRecord(node, path);
  return hadSpares;
}

/** Returns the stage names of the spare trees at a path. */
export function spareStagesAt({ gc }: NodeState, path: VPath): readonly string[] {
  return gc.recyclingRecords.get(path)?.spares.map(({ spare }) => spare.stage) ?? [];
}
