/** Tests how a closing pool waits for name lookups, which cannot be interrupted. */
import { expect, onTestFinished, test, vi } from "vitest";
import { ClientPool } from "../../../../../adapters/client/connection/client-pool.ts";

test.each(["ends", "hangs"])("waits for a lookup that %s, and leaves no timer", async (outcome) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const [pool, closed] = [new ClientPool(), vi.fn<() => void>()];
  const end = pool.beginLookup();
  void pool.awaitLookups().then(closed);
  await vi.advanceTimersByTimeAsync(1_000);
  expect(closed).not.toHaveBeenCalled();
  if (outcome === "ends") end();
  await vi.advanceTimersByTimeAsync(outcome === "ends" ? 0 : 1_000);
  expect(closed).toHaveBeenCalled();
  expect(vi.getTimerCount()).toBe(0);
});
