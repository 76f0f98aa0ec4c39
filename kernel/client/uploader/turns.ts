/**
 * Many destinations go to a cluster in turns. A server takes 256 paths and images of one connection (`watchesPerConnMax`), and forgets
 * them only when that ends. So each turn has connections of its own.
 *
 *   waiting -> in its turn -> finished
 *      \-----------/  servers have it, and it has not ended for long: it is announced again after the others
 */
import type { Effect } from "../../effect.ts";
import type { Now } from "../../ids.ts";
import { knows } from "./sharing.ts";
import type { Cluster, Transfer, Turn, UploaderConfig, UploaderState } from "./state.ts";
import { judge } from "./verdict.ts";

/** Uploads that only wait for further servers give way after the early time and this much, but within a minute. */
const HOLD_MS = 1_000;
const HOLD_MS_MAX = 60_000;

/** @param all  uploads to the cluster */
export function firstTurn(cluster: Cluster, all: readonly Transfer[], { turnUploads }: UploaderConfig): Turn {
  const [transfers, waiting] = [all.slice(0, turnUploads), all.slice(turnUploads)];
  return { cluster, transfers, waiting, closing: [], isUnreachable: false };
}

export function underWay({ turns }: UploaderState): readonly Transfer[] {
  return turns.flatMap(({ transfers }) => transfers);
}

/** When the connections of the last turn have ended. */
export function beginTurn({ links, config }: UploaderState, turn: Turn, now: Now): void {
  if (turn.transfers.length > 0 || turn.closing.some((conn) => links.conns.has(conn))) return;
  turn.transfers = turn.waiting.splice(0, config.turnUploads);
  for (const transfer of turn.transfers) {
    transfer.begunAt ??= now.mono;
    transfer.turnAt = now.mono;
    if (!turn.isUnreachable) transfer.aloneSince = now.mono;
  }
}

/** When other uploads wait, and all of this turn give way. */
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
  { finished, untoldSince, safe, turnAt }: Transfer,
  now: Now,
): boolean {
  if (finished !== null) return untoldSince === null;
  return safe && now.mono - turnAt >= Math.min(HOLD_MS_MAX, config.earlyMs + HOLD_MS);
}

/** The deadline also ends uploads that wait for their turn. */
function endLate(state: UploaderState, turn: Turn, now: Now, out: Effect[]): void {
  const late = turn.waiting.filter(({ startedAt }) => now.mono - startedAt >= state.config.deadlineMs);
  if (late.length === 0) return;
  for (const transfer of late) if (transfer.finished === null) judge(state, transfer, now, out);
  // A failure may be reported a moment later, which happens in a turn.
  turn.waiting = turn.waiting.filter(
    ({ finished, untoldSince }) => finished === null || untoldSince !== null,
  );
}
