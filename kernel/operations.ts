/** Tracks a state machine's pending asynchronous operations. Each has a unique ID and completes at most once. */
import type { OpId } from "./ids.ts";

export type Operations<Waiting> = { nextOp: number; readonly waiting: Map<OpId, Waiting> };

/** Registers a pending operation with the context needed to handle its result, and returns its ID. */
export function operation<Waiting>(machine: Operations<Waiting>, waiting: NoInfer<Waiting>): OpId {
  const op = machine.nextOp as OpId;
  machine.nextOp += 1;
  machine.waiting.set(op, waiting);
  return op;
}

/** Removes a pending operation and returns its context, or null if it has already completed or been cancelled. */
export function takeWaiting<Waiting>(machine: Operations<Waiting>, op: OpId): Waiting | null {
  const waiting = machine.waiting.get(op) ?? null;
  machine.waiting.delete(op);
  return waiting;
}
