/**
 * Which waiting storage request may start now: the lock a path, and the order of the queue.
 *
 *   waiting --next--> running --finished--> gone
 *
 * Requests that change the names of one path exclude each other and everything else on that path; blocks of one path
 * are read and written side by side. Reads go before the rest, and apart from that the oldest goes first, but never
 * past an older request that waits for the same path: otherwise a stream of blocks would starve a commit for ever.
 * The table in `program.ts` has the lock of each request.
 */
import { assert } from "../assert.ts";
import type { OpId } from "../ids.ts";
import { rowOf } from "./program.ts";
import type { DiskRequest } from "./request.ts";

/** Requests that wait or run at once. A download keeps some tens in flight, and a server at most 20 downloads. */
export const STORAGE_QUEUE_MAX = 16_384;

type Queued = { readonly op: OpId; readonly request: DiskRequest };

export type DispatchState = {
  /** Oldest first. */
  readonly reads: Queued[];
  readonly others: Queued[];
  readonly running: Map<OpId, DiskRequest>;
  /** Running requests a lock: how many, and whether one of them is alone. */
  readonly locks: Map<string, { alone: boolean; count: number }>;
};

export function createDispatch(): DispatchState {
  return { reads: [], others: [], running: new Map(), locks: new Map() };
}

/** Takes a request into the queue, or says that the queue is full: the newest is refused. */
export function enqueue(state: DispatchState, op: OpId, request: DiskRequest): boolean {
  if (state.reads.length + state.others.length + state.running.size >= STORAGE_QUEUE_MAX) return false;
  (rowOf(request).work.isUrgent ? state.reads : state.others).push({ op, request });
  return true;
}

/** The request that starts next, now marked as running, or null when none may. */
export function next(state: DispatchState): { readonly op: OpId; readonly request: DiskRequest } | null {
  return startFirst(state, state.reads, waitingAlone(state)) ?? startFirst(state, state.others, new Map());
}

export function finished(state: DispatchState, op: OpId): void {
  const request = state.running.get(op);
  assert(request !== undefined, "only a running request finishes");
  state.running.delete(op);
  const lock = lockOf(request);
  if (lock === null) return;
  const taken = state.locks.get(lock);
  assert(taken !== undefined && taken.count > 0, "a running request holds its lock");
  taken.count -= 1;
  if (taken.count === 0) state.locks.delete(lock);
}

/** @param passed  by lock, the request that was asked for first of those that have to go before */
function startFirst(state: DispatchState, queue: Queued[], passed: Map<string, OpId>): Queued | null {
  for (let at = 0; at < queue.length; at++) {
    const waiting = queue[at];
    assert(waiting !== undefined, "the queue has no holes");
    const lock = lockOf(waiting.request);
    if (lock !== null && (isBehind(passed, lock, waiting) || !free(state, lock, waiting.request))) {
      if (!isBehind(passed, lock, waiting)) passed.set(lock, waiting.op);
      continue;
    }
    queue.splice(at, 1);
    start(state, waiting, lock);
    return waiting;
  }
  return null;
}

function start(state: DispatchState, waiting: Queued, lock: string | null): void {
  assert(!state.running.has(waiting.op), "an operation runs once");
  state.running.set(waiting.op, waiting.request);
  if (lock === null) return;
  const taken = state.locks.get(lock) ?? { alone: false, count: 0 };
  assert(!taken.alone, "nothing starts beside one that runs alone");
  taken.alone = !isShared(waiting.request);
  taken.count += 1;
  state.locks.set(lock, taken);
}

function free(state: DispatchState, lock: string, request: DiskRequest): boolean {
  const taken = state.locks.get(lock);
  return taken === undefined || (isShared(request) && !taken.alone);
}

function isBehind(passed: ReadonlyMap<string, OpId>, lock: string, { op }: Queued): boolean {
  const first = passed.get(lock);
  return first !== undefined && first < op;
}

/** A read may not overtake a change of its path that was asked for before it, nor be overtaken by a later one. */
function waitingAlone(state: DispatchState): Map<string, OpId> {
  const first = new Map<string, OpId>();
  for (const { op, request } of state.others) {
    const lock = lockOf(request);
    if (lock !== null && !isShared(request) && !first.has(lock)) first.set(lock, op);
  }
  return first;
}

function isShared(request: DiskRequest): boolean {
  return rowOf(request).lock?.isShared === true;
}

function lockOf(request: DiskRequest): string | null {
  return rowOf(request).lock?.name(request) ?? null;
}
