import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import { pause } from "../../adapters/cli/steps/who-wins.ts";

test("looking for the winner leaves no listener behind, however long the upload takes", async () => {
  const done = new AbortController();
  for (let look = 0; look < 3; look++) await pause(1, done.signal);
  expect(getEventListeners(done.signal, "abort")).toEqual([]);
  const long = pause(3_600_000, done.signal);
  done.abort();
  await expect(long).resolves.toBeUndefined();
});
