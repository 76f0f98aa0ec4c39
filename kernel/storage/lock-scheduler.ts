/**
 * Storage request scheduler: decides which queued request may start, using one reader-writer lock per path.
 *
 *   waiting --next--> running --finished--> removed
 *
 * A request that renames or deletes anything under a path takes that path's lock exclusively; block reads and writes
 * share it. Urgent reads go first, and otherwise the oldest request does. No request overtakes an older one that waits
 * for the same lock, or a stream of blocks would starve a commit. The table in `request-table.ts` assigns each request its
 * lock.
 */
import { assert } from "../core/base/assert.ts";
import { all, isAscending, sum } from "../core/base/iterables.ts";
import type { OpId } from "../core/model/ids.ts";
import { requestSpecOf } from "./request-table.ts";
import type { DiskRequest } from "./disk-requests.ts";

/**
 * Maximum number of queued and running storage requests. A download keeps a few dozen in flight, and a server runs at
 * most 20 downloads.
 */
export const STORAGE_QUEUE_MAX = 16_384;

type QueuedRequest = { readonly op: OpId; readonly request: DiskRequest };

export type DispatchState = {
  /** The queues of urgent reads and of all other requests, each ordered oldest first. */
  readonly reads: QueuedRequest[];
  readonly others: QueuedRequest[];
  readonly running: Map<OpId, DiskRequest>;
  /** For each lock that is held: the number of running requests that hold it, and whether it is held exclusively. */
  readonly locks: Map<string, { isExclusive: boolean; count: number }>;
};

export function createDispatch(): DispatchState {
  return { reads: [], others: [], running: new Map(), locks: new Map() };
}

/** Adds a request to the queue. Returns false, and drops the request, if the queue is full. */
export function enqueueRequest(state: DispatchState, op: OpId, request: DiskRequest): boolean {
  if (state.reads.length + state.others.length + state.running.size >= STORAGE_QUEUE_MAX) return false;
  (requestSpecOf(request).work.isUrgent ? state.reads : state.others).push({ op, request });
  return true;
}

/** Marks the next eligible request as running and returns it. Returns null if no request can start. */
export function startNextRequest(state: DispatchState): QueuedRequest | null {
  return (
    startFirst(state, state.reads, oldestExclusiveWaiters(state)) ??
    startFirst(state, state.others, new Map())
  );
}

export function finishRequest(state: DispatchState, op: OpId): void {
  const request = state.running.get(op);
  assert(request !== undefined, "only a running request can finish");
  state.running.delete(op);
  const lock = lockOf(request);
  if (lock === null) return;
  const held = state.locks.get(lock);
  assert(held !== undefined && held.count > 0, "a running request holds its lock");
  held.count -= 1;
  if (held.count === 0) state.locks.delete(lock);
}

/** Throws if the locks disagree with the running requests. The simulator and the tests call it. */
export function assertInvariants({ reads, others, running, locks }: DispatchState): void {
  assert(
    reads.length + others.length + running.size <= STORAGE_QUEUE_MAX,
    "the storage queue is within its limit",
  );
  for (const queue of [reads, others]) {
    assert(
      isAscending(queue, ({ op }) => op),
      "a storage queue is ordered oldest first",
    );
    assert(
      all(queue, ({ op }) => !running.has(op)),
      "a running request is not queued",
    );
  }
  let holders = 0;
  for (const request of running.values()) {
    const lock = lockOf(request);
    if (lock === null) continue;
    const held = locks.get(lock);
    assert(held?.isExclusive === !isShared(request), "a running request holds its lock in its own mode");
    assert(!held.isExclusive || held.count === 1, "an exclusive lock has one holder");
    holders += 1;
  }
  assert(
    holders === sum(locks.values(), ({ count }) => count) && all(locks.values(), ({ count }) => count > 0),
    "only running requests hold locks",
  );
}

/**
 * Starts the first request in the queue whose lock is available.
 * @param oldestWaiter  for each lock, the oldest waiting request, which later requests must not overtake
 */
function startFirst(
  state: DispatchState,
  queue: QueuedRequest[],
  oldestWaiter: Map<string, OpId>,
): QueuedRequest | null {
  for (let at = 0; at < queue.length; at++) {
    const waiting = queue[at];
    assert(waiting !== undefined, "the queue has no holes");
    const lock = lockOf(waiting.request);
    if (
      lock !== null &&
      (isBehind(oldestWaiter, lock, waiting) || !isLockAvailable(state, lock, waiting.request))
    ) {
      if (!isBehind(oldestWaiter, lock, waiting)) oldestWaiter.set(lock, waiting.op);
      continue;
    }
    queue.splice(at, 1);
    start(state, waiting, lock);
    return waiting;
  }
  return null;
}

function start(state: DispatchState, waiting: QueuedRequest, lock: string | null): void {
  assert(!state.running.has(waiting.op), "an operation starts only once");
  state.running.set(waiting.op, waiting.request);
  if (lock === null) return;
  const held = state.locks.get(lock) ?? { isExclusive: false, count: 0 };
  assert(!held.isExclusive, "no request starts while its lock is held exclusively");
  held.isExclusive = !isShared(waiting.request);
  held.count += 1;
  state.locks.set(lock, held);
}

function isLockAvailable(state: DispatchState, lock: string, request: DiskRequest): boolean {
  const held = state.locks.get(lock);
  return held === undefined || (isShared(request) && !held.isExclusive);
}

function isBehind(oldestWaiter: ReadonlyMap<string, OpId>, lock: string, { op }: QueuedRequest): boolean {
  const first = oldestWaiter.get(lock);
  return first !== undefined && first < op;
}

/**
 * Returns the oldest queued exclusive request for each lock. A read must not overtake an earlier change to its path,
 * nor wait for a later one.
 */
function oldestExclusiveWaiters(state: DispatchState): Map<string, OpId> {
  const first = new Map<string, OpId>();
  for (const { op, request } of state.others) {
    const lock = lockOf(request);
    if (lock !== null && !isShared(request) && !first.has(lock)) first.set(lock, op);
  }
  return first;
}

function isShared(request: DiskRequest): boolean {
  return requestSpecOf(request).lock?.isShared === true;
}

function lockOf(request: DiskRequest): string | null {
  return requestSpecOf(request).lock?.name(request) ?? null;
}
