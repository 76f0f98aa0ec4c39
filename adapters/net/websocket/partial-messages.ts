/** Limits the memory that incomplete messages occupy. Each connection has an allowance, and charges the rest to a shared budget. */

export const PARTIAL_ALLOWANCE_BYTES = 64 * 1024; // Two blocks, or one full read from the socket.

export type MemoryBudget = {
  bytes: number;
  /** The messages of dropped connections, which stay in memory until the event loop has closed their sockets. */
  droppedBytes: number;
  readonly bytesMax: number;
};

export type PartialMessage = {
  /** Number of bytes received so far of the current, incomplete message, not counting pings and pongs. */
  partialBytes: number;
  budget: MemoryBudget;
};

export function createBudget(bytesMax: number): MemoryBudget {
  return { bytes: 0, droppedBytes: 0, bytesMax };
}

export function chargeMessage(message: PartialMessage, bytes: number, budget: MemoryBudget): void {
  message.budget.bytes -= Math.max(0, message.partialBytes - PARTIAL_ALLOWANCE_BYTES);
  message.partialBytes = Math.max(0, bytes);
  message.budget = budget;
  budget.bytes += Math.max(0, bytes - PARTIAL_ALLOWANCE_BYTES);
}

/**
 * One dropped message must not cause others to be dropped, so dropped messages have a second budget. Without a limit on
 * them, every connection could fill the free part of the first within one iteration of the event loop.
 */
export function isOverBudget({ partialBytes, budget }: PartialMessage): boolean {
  const { bytes, droppedBytes, bytesMax } = budget;
  return bytes > bytesMax || (partialBytes >= PARTIAL_ALLOWANCE_BYTES && bytes + droppedBytes > 2 * bytesMax);
}

/** Counts a message as dropped, until the caller calls the returned function. */
export function dropMessage(message: PartialMessage): () => void {
  const { partialBytes, budget } = message;
  chargeMessage(message, 0, budget);
  budget.droppedBytes += partialBytes;
  return () => void (budget.droppedBytes -= partialBytes);
}
