/**
 * Copies the unchanged blocks of large files into the stage, while the changed ones are downloaded. Several `copy_runs`
 * requests run at once, so that several storage threads share the hashing.
 *
 * A block that is to be copied has no slot. If its copy fails, it gets one after all other blocks have arrived.
 */
import { setBit } from "../core/base/bitmap.ts";
import { markReused } from "../core/index/blocks/block-runs.ts";
import type { OpId } from "../core/model/ids.ts";
import type { RunCopy } from "../storage/disk-requests.ts";
import type { DiskResult } from "../storage/disk-results.ts";
import { allStored } from "./blocks/block-states.ts";
import {
  type Download,
  type DownloadContext,
  downloadLocationOf,
  hasSlots,
  type LocalCopies,
  recordArrival,
} from "./download-state.ts";

const CONCURRENT_COPIES_MAX = 4;

/** Starts the copies that the preparation of the stage has returned. */
export function startLocalCopies(download: Download, queue: readonly RunCopy[], view: DownloadContext): void {
  const planned = new Uint8Array(download.stored.length);
  let missingBlocks = 0;
  for (const { runs } of queue)
    for (const { block, count } of runs) {
      for (let at = 0; at < count; at++) setBit(planned, block + at);
      missingBlocks += count;
    }
  download.isFromScratch = false;
  download.staging.copies = { queue, planned, missingBlocks, next: 0, running: new Set() };
  requestCopies(download, download.staging.copies, view);
}

/** Handles the result of one copy. Returns false if the stage could not be written. */
export function handleLocalCopyResult(
  download: Download,
  op: OpId,
  result: DiskResult,
  view: DownloadContext,
): boolean {
  const { copies } = download.staging;
  if (copies?.running.delete(op) !== true || !hasSlots(download)) return true; // The attempt has ended.
  if (!result.ok || result.value.kind !== "copied") return false;
  const copied = { stored: download.stored, reusedBlocks: 0, reusedBytes: 0 };
  markReused(download.index, copied, result.value.runs);
  copies.missingBlocks -= copied.reusedBlocks;
  recordArrival(download, view.now);
  view.out.push({
    kind: "moved",
    amount: { reused: { bytes: copied.reusedBytes, blocks: copied.reusedBlocks } },
  });
  requestCopies(download, copies, view);
  if (copies.missingBlocks > 0) return true;
  delete download.staging.copies;
  if (allStored(download.slots)) view.out.push({ kind: "progress", download });
  return true;
}

function requestCopies(download: Download, copies: LocalCopies, view: DownloadContext): void {
  const { image, stage } = download.pending;
  while (copies.running.size < CONCURRENT_COPIES_MAX) {
    const copy = copies.queue[copies.next];
    if (copy === undefined) return;
    const op = ++download.writes as OpId;
    copies.next += 1;
    copies.running.add(op);
    const request = { kind: "copy_runs", place: downloadLocationOf(download), image, stage, copy } as const;
    view.out.push({ kind: "disk", download, purpose: { kind: "copy", op }, request });
  }
}

/** Returns a new bitmap of the blocks that are stored, or about to be copied. */
export function expectedBlocksOf({ stored, staging: { copies } }: Download): Uint8Array {
  return stored.map((byte, at) => byte | (copies?.planned[at] ?? 0));
}
