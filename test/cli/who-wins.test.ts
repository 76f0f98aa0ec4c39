import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import { whoWins } from "../../adapters/cli/steps/who-wins.ts";
import type { ImageId, VPath } from "../../kernel/ids.ts";

test("looking for the winner leaves no listener behind, however long the upload takes", async () => {
  const done = new AbortController();
  const options = { path: "/site/current" as VPath, port: 1, clusters: [] };
  const listeners: number[] = [];
  const seen = await whoWins(
    options,
    "ab".repeat(32) as ImageId,
    () => {
      listeners.push(getEventListeners(done.signal, "abort").length);
      if (listeners.length === 3) done.abort();
      return null; // our image is not known yet
    },
    done.signal,
  );
  expect(seen).toEqual({ kind: "open" });
  expect(listeners).toEqual([0, 0, 0]);
});
