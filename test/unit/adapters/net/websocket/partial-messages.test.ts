/** Tests the memory limit for incomplete messages, with connections that all read in one iteration of the event loop. */
import { expect, test } from "vitest";
import {
  chargeMessage,
  createBudget,
  dropMessage,
  isOverBudget,
} from "../../../../../adapters/net/websocket/partial-messages.ts";

const READ_BYTES = 65_536;

/** Receives up to `reads` chunks of a message. `close` is null unless the connection was dropped. */
function receive(budget, reads, chunkBytes = READ_BYTES) {
  const message = { partialBytes: 0, budget };
  for (let done = 1; done <= reads; done++) {
    chargeMessage(message, done * chunkBytes, budget);
    if (isOverBudget(message)) return { reads: done, close: dropMessage(message) };
  }
  return { reads, close: null };
}

test("one oversized message does not cause another to be dropped", () => {
  const budget = createBudget(100 * READ_BYTES);
  expect(receive(budget, 1_000).reads).toBe(102);
  expect(receive(budget, 90).close).toBeNull();
});

test("a flood occupies at most twice the budget beyond the allowances, and small messages still arrive", () => {
  const budget = createBudget(100 * READ_BYTES);
  const flood = Array.from({ length: 1_000 }, () => receive(budget, 60));
  expect(flood.reduce((sum, { reads }) => sum + reads, 0)).toBeLessThanOrEqual(1_000 + 200);
  expect(receive(budget, 1, 1_000).close).toBeNull();
  for (const { close } of flood) close?.();
  expect(receive(budget, 40).close).toBeNull();
});
