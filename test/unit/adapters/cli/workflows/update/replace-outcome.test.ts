/** Tests the cancellable pause between the polls that determine which of two concurrent replaces won. */
import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import { sleepUnlessAborted } from "../../../../../../adapters/cli/workflows/update/replace-outcome.ts";

test("sleepUnlessAborted removes its abort listener after each wait, and returns early when aborted", async () => {
  const controller = new AbortController();
  for (let poll = 0; poll < 3; poll++) await sleepUnlessAborted(1, controller.signal);
  expect(getEventListeners(controller.signal, "abort")).toEqual([]);
  const longPause = sleepUnlessAborted(3_600_000, controller.signal);
  controller.abort();
  await expect(longPause).resolves.toBeUndefined();
});
