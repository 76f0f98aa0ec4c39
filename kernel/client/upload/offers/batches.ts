/**
 * Sends a large number of uploads to a cluster in batches.
 *
 * A server tracks at most 256 paths and images per connection (`watchesPerConnMax`), and forgets them only when the
 * connection closes. Each batch therefore uses its own connections.
 *
 *   queued -> in the current batch -> finished
 *      ^-----------/  some server has the image, but the upload is slow to finish: it is offered again after the others
 */
import { isClusterAddress } from "./share-assignment.ts";
import type { UploadCluster, UploadTransfer, UploadBatch, UploaderConfig, UploaderState } from "../state.ts";
import { finishIfDecided } from "../progress/completion-rules.ts";

/**
 * An upload that only awaits more receipts is requeued this long after its early-success time, and within a minute at
 * most.
 */
const REQUEUE_DELAY_MS = 1_000;
const BATCH_MS_MAX = 60_000;

/** Creates the first batch of the uploads to a cluster, and queues the rest. */
export function createFirstBatch(
  cluster: UploadCluster,
  all: readonly UploadTransfer[],
  { turnUploads }: UploaderConfig,
): UploadBatch {
  const waiting = all.filter((each) => each.cluster === cluster);
  const transfers = waiting.splice(0, turnUploads);
  return { cluster, transfers, waiting, closing: [], isUnreachable: false };
}

export function activeTransfers({ batches }: UploaderState): readonly UploadTransfer[] {
  return ([] as UploadTransfer[]).concat(...batches.map(({ transfers }) => transfers)); // `flatMap` is far slower.
}

/** Starts the next batch once the connections of the previous one have closed. */
export function beginBatch({ links, config, now }: UploaderState, batch: UploadBatch): void {
  if (batch.transfers.length > 0 || batch.closing.some((conn) => links.conns.has(conn))) return;
  batch.transfers = batch.waiting.splice(0, config.turnUploads);
  for (const transfer of batch.transfers) {
    transfer.begunAt ??= now.mono;
    transfer.batchStartedAt = now.mono;
    if (!batch.isUnreachable) transfer.disconnectedSince = now.mono;
  }
}

/**
 * Ends the current batch of uploads, so that the queued ones can start. It does so only when every upload in the batch
 * has finished or can be requeued.
 */
export function endBatch(state: UploaderState, batch: UploadBatch): void {
  expireQueuedUploads(state, batch);
  const { transfers, waiting } = batch;
  const [first] = transfers;
  if (first === undefined || waiting.length === 0) return;
  if (!transfers.every((each) => canLeaveBatch(state, each))) return;
  batch.closing = [...state.links.conns]
    .filter(([, { address, open }]) => open && isClusterAddress(first, address))
    .map(([conn]) => conn);
  for (const conn of batch.closing) state.effects.push({ kind: "close", conn });
  batch.isUnreachable = transfers.every(({ finished }) => finished?.why === "unreachable");
  waiting.push(...transfers.filter(({ finished }) => finished === null));
  batch.transfers = [];
}

function canLeaveBatch(
  { config, now }: UploaderState,
  { finished, unreportedSince, receipts, batchStartedAt }: UploadTransfer,
): boolean {
  if (finished !== null) return unreportedSince === null;
  return (
    receipts.size > 0 &&
    now.mono - batchStartedAt >= Math.min(BATCH_MS_MAX, config.earlyMs + REQUEUE_DELAY_MS)
  );
}

/** Fails the uploads whose deadline has passed while they were waiting in the queue. */
function expireQueuedUploads(state: UploaderState, batch: UploadBatch): void {
  const expired = batch.waiting.filter(
    ({ startedAt }) => state.now.mono - startedAt >= state.config.deadlineMs,
  );
  if (expired.length === 0) return;
  for (const transfer of expired) if (transfer.finished === null) finishIfDecided(state, transfer);
  // Keep a failed upload in the queue until its failure has been reported, because only uploads in the current batch
  // are reported.
  batch.waiting = batch.waiting.filter(
    ({ finished, unreportedSince }) => finished === null || unreportedSince !== null,
  );
}
