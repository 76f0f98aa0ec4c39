/**
 * The blocks that a reader wants, each in a slot until it is delivered.
 *
 *   queued | ahead -> asked -> checked -> delivered      refused, silent, gone or forged: queued again
 *                  \-> resting (no server can give it just now) -> queued
 */
import type { Address, ConnId, MonoMs } from "../../ids.ts";
import { CREDIT_UNIT_BYTES } from "../../wire/limits.ts";

export type Slot = {
  readonly block: number;
  /** Then the reason is given why it has not come; null: the reader as a whole has a deadline. */
  readonly until: MonoMs | null;
  /** Connections on which it is asked for. */
  asked: readonly ConnId[];
  /** The connection on which it has come; it is compared with its hash now, or written. */
  checked: ConnId | null;
  /** Questions for it that servers have refused. */
  refusals: readonly Refusal[];
  /** All servers have refused it, and are asked again then. */
  restsUntil: MonoMs | null;
  /** If they still refuse it then, it is gone. */
  goneAt: MonoMs | null;
};

/**
 * By the number that it has in its image, which may also be a version that the server keeps; or by its hash, in whatever image the
 * server has at the path.
 */
export type Way = "number" | "hash";

/** `forged`: the server has sent other bytes. */
export type Refusal = {
  readonly address: Address;
  readonly of: Way | "forged";
  /** The server has said that it stays so. */
  readonly isFinal: boolean;
  /** None of the user's keys may read it there. */
  readonly isForbidden?: boolean;
};

export type Fetching = {
  readonly slots: Map<number, Slot>;
  /** Slots to ask for, in this order. A slot that is asked for meanwhile may still be in a list. */
  readonly queue: Slot[];
  /** Slots to ask for when the queue is empty. */
  readonly ahead: Slot[];
  resting: Slot[];
  readonly first: number;
  /** The blocks of a file or tree from `next` up to `end` have no slot yet. */
  next: number;
  readonly end: number;
  /** Of a file; those of a tree are on the disk. */
  readonly blocks: Map<number, Uint8Array>;
  /** Bytes that have arrived, and how many of them the last report named. */
  bytes: number;
  told: number;
  /** Of a file or tree: the most bytes of one question, and when the last answer came. */
  partBytes: number;
  answeredAt: MonoMs | null;
  /** This server has refused a question by numbers, and is asked by hashes. */
  byHash: ConnId | null;
};

export function createFetching(first: number, count: number): Fetching {
  return {
    slots: new Map(),
    queue: [],
    ahead: [],
    resting: [],
    first,
    next: first,
    end: first + count,
    blocks: new Map(),
    bytes: 0,
    told: -1,
    partBytes: CREDIT_UNIT_BYTES,
    answeredAt: null,
    byHash: null,
  };
}

/** A block that is wanted already is delivered once, and its time ends as before: otherwise a program might wait for ever. */
export function want(
  { slots, queue, ahead }: Fetching,
  block: number,
  until: MonoMs | null,
  isAhead: boolean,
): void {
  const known = slots.get(block);
  const slot = known ?? {
    block,
    until,
    asked: [],
    checked: null,
    refusals: [],
    restsUntil: null,
    goneAt: null,
  };
  if (known === undefined) slots.set(block, slot);
  if (!isAhead) queue.push(slot);
  else if (known === undefined) ahead.push(slot);
}

/** The blocks of a file or tree that follow, as many as may be under way at once. */
export function fill(fetching: Fetching, window: number): void {
  while (fetching.slots.size < window && fetching.next < fetching.end)
    want(fetching, fetching.next++, null, false);
}

/** The slot to ask for now. It stays the next one until a server is asked for it, or it is taken away. */
export function nextToAsk({ slots, queue, ahead }: Fetching): Slot | null {
  for (const list of [queue, ahead]) {
    for (let [slot] = list; slot !== undefined; [slot] = list) {
      if (slots.get(slot.block) === slot && isOpen(slot)) return slot;
      list.shift();
    }
  }
  return null;
}

function isOpen({ asked, checked }: Slot): boolean {
  return asked.length === 0 && checked === null;
}

/** The slot that `nextToAsk` has given: no server can give it just now. */
export function rest({ queue, ahead, resting }: Fetching, slot: Slot): void {
  if (queue[0] === slot) queue.shift();
  else ahead.shift();
  if (!resting.includes(slot)) resting.push(slot); // it may have been wanted again
}

/** Nothing comes for it on this connection, which is asked again, or another one, from then on. */
export function putOff({ resting }: Fetching, slot: Slot, conn: ConnId, until: MonoMs): void {
  slot.asked = slot.asked.filter((each) => each !== conn);
  if (!isOpen(slot)) return;
  slot.restsUntil = until;
  if (!resting.includes(slot)) resting.push(slot);
}

/** Lets slots be asked for again: those that servers have refused only now and then. */
export function wakeResting(fetching: Fetching, now: MonoMs): void {
  const { resting } = fetching;
  const isDue = ({ restsUntil }: Slot): boolean => restsUntil === null || now >= restsUntil;
  fetching.resting = resting.filter((slot) => !isDue(slot));
  for (const slot of resting.filter(isDue).toReversed()) {
    slot.refusals = slot.refusals.filter(({ of }) => of === "forged");
    slot.restsUntil = null;
    fetching.queue.unshift(slot);
  }
}

/** Nothing more comes for it on this connection: another server is asked, before any other block is asked for. */
export function release(fetching: Fetching, conn: ConnId): void {
  const open: Slot[] = [];
  for (const slot of fetching.slots.values()) {
    if (!slot.asked.includes(conn)) continue;
    slot.asked = slot.asked.filter((each) => each !== conn);
    if (isOpen(slot)) open.push(slot);
  }
  fetching.queue.unshift(...open);
}

/** An answer on this connection had other blocks: there was no room for it. */
export function notGiven({ queue }: Fetching, slot: Slot, conn: ConnId): void {
  slot.asked = slot.asked.filter((each) => each !== conn);
  if (isOpen(slot)) queue.unshift(slot);
}

/** What has come for it was of no use. */
export function askAgain({ queue }: Fetching, slot: Slot): void {
  slot.checked = null;
  if (isOpen(slot)) queue.unshift(slot);
}
