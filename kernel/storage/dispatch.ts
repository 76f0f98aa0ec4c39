/**
 * Storage request scheduler: decides which queued request may start, using one reader-writer lock per path.
 *
 *   waiting --next--> running --finished--> removed
 *
 * A request that renames or deletes anything under a path takes that path's lock exclusively; block reads and writes
 * share it. Urgent reads go first, and otherwise the oldest request does. No request overtakes an older one that waits
 * for the same lock, or a stream of blocks would starve a commit. The table in `program.ts` assigns each request its
 * lock.
 */
import { assert } from "../assert.ts";
import type { OpId } from "../ids.ts";
import { rowOf } from "./program.ts";
import type { DiskRequest } from "./request.ts";

/**
 * Maximum number of queued and running storage requests. A download keeps a few dozen in flight, and a server runs at
 * most 20 downloads.
 */
export const STORAGE_QUEUE_MAX = 16_384;

type Queued = { readonly op: OpId; readonly request: DiskRequest };

export type DispatchState = {
  /** The queues of urgent reads and of all other requests, each ordered oldest first. */
  readonly reads: Queued[];
  readonly others: Queued[];
  readonly running: Map<OpId, DiskRequest>;
  /** For each lock that is held: the number of running requests that hold it, and whether it is held exclusively. */
  readonly locks: Map<string, { isExclusive: boolean; count: number }>;
};

export function createDispatch(): DispatchState {
  return { reads: [], others: [], running: new Map(), locks: new Map() };
}

/** Adds a request to the queue. Returns false, and drops the request, if the queue is full. */
export function enqueue(state: DispatchState, op: OpId, request: DiskRequest): boolean {
  if (state.reads.length + state.others.length + state.running.size >= STORAGE_QUEUE_MAX) return false;
  (rowOf(request).work.isUrgent ? state.reads : state.others).push({ op, request });
  return true;
}

/** Marks the next eligible request as running and returns it. Returns null if no request can start. */
export function next(state: DispatchState): { readonly op: OpId; readonly request: DiskRequest } | null {
  return startFirst(state, state.reads, waitingAlone(state)) ?? startFirst(state, state.others, new Map());
}

export function finished(state: DispatchState, op: OpId): void {
  const request = state.running.get(op);
  assert(request !== undefined, "only a running request can finish");
  state.running.delete(op);
  const lock = lockOf(request);
  if (lock === null) return;
  const taken = state.locks.get(lock);
  assert(taken !== undefined && taken.count > 0, "a running request holds its lock");
  taken.count -= 1;
  if (taken.count === 0) state.locks.delete(lock);
}

/**
 * Starts the first request in the queue whose lock is available.
 * @param passed  for each lock, the oldest waiting request, which later requests must not overtake
 */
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
  assert(!state.running.has(waiting.op), "an operation starts only once");
  state.running.set(waiting.op, waiting.request);
  if (lock === null) return;
  const taken = state.locks.get(lock) ?? { isExclusive: false, count: 0 };
  assert(!taken.isExclusive, "no request starts while its lock is held exclusively");
  taken.isExclusive = !isShared(waiting.request);
  taken.count += 1;
  state.locks.set(lock, taken);
}

function free(state: DispatchState, lock: string, request: DiskRequest): boolean {
  const taken = state.locks.get(lock);
  return taken === undefined || (isShared(request) && !taken.isExclusive);
}

function isBehind(passed: ReadonlyMap<string, OpId>, lock: string, { op }: Queued): boolean {
  const first = passed.get(lock);
  return first !== undefined && first < op;
}

/**
 * Returns the oldest queued exclusive request for each lock. A read must not overtake an earlier change to its path,
 * nor wait for a later one.
 */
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
