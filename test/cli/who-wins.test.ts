/** Tests the cancellable pause between the polls that determine which of two concurrent replaces won. */
import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import { pause } from "../../adapters/cli/steps/who-wins.ts";

test("pause removes its abort listener after each wait, and returns early when aborted", async () => {
  const done = new AbortController();
  for (let look = 0; look < 3; look++) await pause(1, done.signal);
  expect(getEventListeners(done.signal, "abort")).toEqual([]);
  const long = pause(3_600_000, done.signal);
  done.abort();
  await expect(long).resolves.toBeUndefined();
});
