/**
 * Sends a large number of uploads to a cluster in batches.
 *
 * A server tracks at most 256 paths and images per connection (`watchesPerConnMax`), and forgets them only when the
 * connection closes. Each batch therefore uses its own connections.
 *
 *   queued -> in the current batch -> finished
 *      ^-----------/  some server has the image, but the upload is slow to finish: it is offered again after the others
 */
import type { Effect } from "../../effect.ts";
import type { Now } from "../../ids.ts";
import { knows } from "./sharing.ts";
import type { Cluster, Transfer, Turn, UploaderConfig, UploaderState } from "./state.ts";
import { judge } from "./verdict.ts";

/**
 * An upload that only awaits more receipts is requeued this long after its early-success time, and within a minute at
 * most.
 */
const HOLD_MS = 1_000;
const HOLD_MS_MAX = 60_000;

/**
 * Creates the first batch for a cluster and queues the rest.
 *
 * @param all all uploads to the cluster
 */
export function firstTurn(cluster: Cluster, all: readonly Transfer[], { turnUploads }: UploaderConfig): Turn {
  const [transfers, waiting] = [all.slice(0, turnUploads), all.slice(turnUploads)];
  return { cluster, transfers, waiting, closing: [], isUnreachable: false };
}

export function underWay({ batches: turns }: UploaderState): readonly Transfer[] {
  return turns.flatMap(({ transfers }) => transfers);
}

/** Starts the next batch once the connections of the previous one have closed. */
export function beginTurn({ links, config }: UploaderState, turn: Turn, now: Now): void {
  if (turn.transfers.length > 0 || turn.closing.some((conn) => links.conns.has(conn))) return;
  turn.transfers = turn.waiting.splice(0, config.turnUploads);
  for (const transfer of turn.transfers) {
    transfer.begunAt ??= now.mono;
    transfer.batchStartedAt = now.mono;
    if (!turn.isUnreachable) transfer.disconnectedSince = now.mono;
  }
}

/** Ends the current batch if other uploads are queued and each of its transfers has finished or can be requeued. */
export function endTurn(state: UploaderState, turn: Turn, now: Now, out: Effect[]): void {
  endLate(state, turn, now, out);
  const { transfers, waiting } = turn;
  const [first] = transfers;
  if (first === undefined || waiting.length === 0) return;
  if (!transfers.every((each) => givesWay(state, each, now))) return;
  turn.closing = [...state.links.conns]
    .filter(([, { address, open }]) => open && knows(first, address))
    .map(([conn]) => conn);
  for (const conn of turn.closing) out.push({ kind: "close", conn });
  turn.isUnreachable = transfers.every(({ finished }) => finished?.why === "unreachable");
  waiting.push(...transfers.filter(({ finished }) => finished === null));
  turn.transfers = [];
}

function givesWay(
  { config }: UploaderState,
  { finished, unreportedSince: untoldSince, safe, batchStartedAt: turnAt }: Transfer,
  now: Now,
): boolean {
  if (finished !== null) return untoldSince === null;
  return safe && now.mono - turnAt >= Math.min(HOLD_MS_MAX, config.earlyMs + HOLD_MS);
}

/** Applies the deadline to the uploads that are still queued. */
function endLate(state: UploaderState, turn: Turn, now: Now, out: Effect[]): void {
  const late = turn.waiting.filter(({ startedAt }) => now.mono - startedAt >= state.config.deadlineMs);
  if (late.length === 0) return;
  for (const transfer of late) if (transfer.finished === null) judge(state, transfer, now, out);
  // Keep a failed upload in the queue until it has been reported, which happens only within a batch.
  turn.waiting = turn.waiting.filter(
    ({ finished, unreportedSince: untoldSince }) => finished === null || untoldSince !== null,
  );
}
