/** Tracks a state machine's pending asynchronous operations. Each has a unique ID and completes at most once. */
import type { OpId } from "../core/model/ids.ts";

export type PendingOperations<Context> = { nextOp: number; readonly waiting: Map<OpId, Context> };

/** Registers a pending operation with the context needed to handle its result, and returns its ID. */
export function registerOperation<Context>(
  operations: PendingOperations<Context>,
  context: NoInfer<Context>,
): OpId {
  const op = operations.nextOp as OpId;
  operations.nextOp += 1;
  operations.waiting.set(op, context);
  return op;
}

/** Removes a pending operation and returns its context, or null if it has already completed or been cancelled. */
export function takeOperation<Context>(operations: PendingOperations<Context>, op: OpId): Context | null {
  const context = operations.waiting.get(op) ?? null;
  operations.waiting.delete(op);
  return context;
}
