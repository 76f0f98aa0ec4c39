/**
 * The reader's queue of outstanding blocks. Each block has a slot until it is delivered.
 *
 *   queued or read-ahead -> requested -> verifying -> delivered
 *                       \-> in backoff (no server can supply it now) -> queued
 *
 * A slot returns to the queue if its request is refused, its connection closes or its data is corrupt.
 */
import type { Address, ConnId, MonoMs } from "../../core/model/ids.ts";
import { CREDIT_UNIT_BYTES } from "../../core/wire/limits.ts";

export type ReadSlot = {
  readonly block: number;
  /** The deadline for fetching this block. Null if only the reader's overall deadline applies. */
  readonly until: MonoMs | null;
  /** Connections on which a request for this block is in flight. */
  requestedOn: readonly ConnId[];
  /** The connection that delivered the block, while the block is being verified or written. */
  receivedOn: ConnId | null;
  /** The refusals that servers have returned for this block. */
  refusals: readonly BlockRefusal[];
  /** When the backoff ends and the block may be requested again. */
  backoffUntil: MonoMs | null;
  /** The time at which the reader gives up and reports the block as `gone`, if all servers are still refusing it. */
  goneAt: MonoMs | null;
};

/**
 * How a request identifies a block. A block number refers to one image, which may be a retained version. A hash is
 * looked up in whichever image the server has at the path.
 */
export type BlockLookupMethod = "number" | "hash";

/**
 * A server's failure to supply a block. `of` is the lookup method that it refused, or "forged" if it sent corrupt data.
 */
export type BlockRefusal = {
  readonly address: Address;
  readonly of: BlockLookupMethod | "forged";
  /** True if the server reported that none of its versions has the block. */
  readonly isFinal: boolean;
  /** True if none of the user's keys is authorised to read the path on that server. */
  readonly isForbidden?: boolean;
};

export type ReaderFetchState = {
  readonly slots: Map<number, ReadSlot>;
  /** Slots to request, in order. It may hold stale entries for slots that have since been requested or delivered. */
  readonly queue: ReadSlot[];
  /** Read-ahead slots, which are requested only when `queue` is empty. */
  readonly readAhead: ReadSlot[];
  inBackoff: ReadSlot[];
  readonly first: number;
  /**
   * `next` is the first block of the file or tree that has not been queued yet, and `end` is the end of its block
   * range.
   */
  next: number;
  readonly end: number;
  /**
   * When reading a single file, its verified blocks by block number. When downloading a tree, blocks are written to
   * disk instead.
   */
  readonly blocks: Map<number, Uint8Array>;
  /** `bytes` counts the bytes received so far, and `reportedBytes` is its value at the last progress report. */
  bytes: number;
  reportedBytes: number;
  /** The current limit on the bytes in one multi-block request for a file or tree. */
  batchBytes: number;
  lastResponseAt: MonoMs | null;
  /** A connection whose server refused a request by block number, so that we request blocks by hash instead. */
  byHash: ConnId | null;
  /** For a tree, whether the local file system is known to hold its names. No block is requested before that. */
  nameCheck: "needed" | "running" | "passed";
};

export function createReaderFetchState(first: number, count: number): ReaderFetchState {
  return {
    slots: new Map(),
    queue: [],
    readAhead: [],
    inBackoff: [],
    first,
    next: first,
    end: first + count,
    blocks: new Map(),
    bytes: 0,
    reportedBytes: -1,
    batchBytes: CREDIT_UNIT_BYTES,
    lastResponseAt: null,
    byHash: null,
    nameCheck: "needed",
  };
}

/**
 * Queues a block for fetching. If it is already queued, it keeps its original deadline, so that repeated requests
 * cannot make an application wait forever.
 */
export function queueBlock(
  { slots, queue, readAhead }: ReaderFetchState,
  block: number,
  until: MonoMs | null,
  isReadAhead: boolean,
): void {
  const existing = slots.get(block);
  const slot = existing ?? {
    block,
    until,
    requestedOn: [],
    receivedOn: null,
    refusals: [],
    backoffUntil: null,
    goneAt: null,
  };
  if (existing === undefined) slots.set(block, slot);
  if (!isReadAhead) queue.push(slot);
  else if (existing === undefined) readAhead.push(slot);
}

/** Queues the next blocks of a file or tree until `window` blocks are outstanding. */
export function fillBlockWindow(fetching: ReaderFetchState, window: number): void {
  while (fetching.slots.size < window && fetching.next < fetching.end)
    queueBlock(fetching, fetching.next++, null, false);
}

/** Returns the next slot to request. The slot stays at the head of the queue until it is requested or removed. */
export function nextSlotToRequest({ slots, queue, readAhead }: ReaderFetchState): ReadSlot | null {
  for (const list of [queue, readAhead]) {
    for (let [slot] = list; slot !== undefined; [slot] = list) {
      if (slots.get(slot.block) === slot && needsRequest(slot)) return slot;
      list.shift();
    }
  }
  return null;
}

function needsRequest({ requestedOn, receivedOn }: ReadSlot): boolean {
  return requestedOn.length === 0 && receivedOn === null;
}

/** Moves the slot that `nextSlotToRequest` returned into backoff, because no server can supply its block now. */
export function moveSlotToBackoff({ queue, readAhead, inBackoff }: ReaderFetchState, slot: ReadSlot): void {
  if (queue[0] === slot) queue.shift();
  else readAhead.shift();
  if (!inBackoff.includes(slot)) inBackoff.push(slot); // it may have been queued twice
}

/** Cancels a block's request on `conn`. Unless another request is in flight, the block backs off until `until`. */
export function deferSlot(
  { inBackoff }: ReaderFetchState,
  slot: ReadSlot,
  conn: ConnId,
  until: MonoMs,
): void {
  slot.requestedOn = slot.requestedOn.filter((each) => each !== conn);
  if (!needsRequest(slot)) return;
  slot.backoffUntil = until;
  if (!inBackoff.includes(slot)) inBackoff.push(slot);
}

/**
 * Requeues the slots whose backoff has ended. Servers that refused those blocks may be tried again, unless they sent
 * corrupt data.
 */
export function requeueAfterBackoff(fetching: ReaderFetchState, now: MonoMs): void {
  const { inBackoff } = fetching;
  const isDue = ({ backoffUntil }: ReadSlot): boolean => backoffUntil === null || now >= backoffUntil;
  fetching.inBackoff = inBackoff.filter((slot) => !isDue(slot));
  for (const slot of inBackoff.filter(isDue).toReversed()) {
    slot.refusals = slot.refusals.filter(({ of }) => of === "forged");
    slot.backoffUntil = null;
    fetching.queue.unshift(slot);
  }
}

/** Cancels all block requests on a connection, and moves those blocks to the front of the queue. */
export function requeueConnectionBlocks(fetching: ReaderFetchState, conn: ConnId): void {
  const slots = [...fetching.slots.values()].filter(({ requestedOn }) => requestedOn.includes(conn));
  requeueOmittedSlots(fetching, slots, conn);
}

/** Moves blocks that were requested on `conn`, but will not arrive there, to the front of the queue. */
export function requeueOmittedSlots(
  { queue }: ReaderFetchState,
  slots: readonly ReadSlot[],
  conn: ConnId,
): void {
  const unrequested: ReadSlot[] = [];
  for (const slot of slots) {
    slot.requestedOn = slot.requestedOn.filter((each) => each !== conn);
    if (needsRequest(slot)) unrequested.push(slot);
  }
  queue.unshift(...unrequested);
}

/** Discards the data that was received for a block, and requeues the block unless another request is in flight. */
export function retrySlot({ queue }: ReaderFetchState, slot: ReadSlot): void {
  slot.receivedOn = null;
  if (needsRequest(slot)) queue.unshift(slot);
}
