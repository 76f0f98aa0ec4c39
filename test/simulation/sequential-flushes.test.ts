/**
 * States the number of flushes that a command waits for one after another, which decides its speed on a network volume.
 *
 * Every flush takes the same time and everything else almost none, so the count is the command's simulated duration
 * divided by that time. An earlier change has created the voter list and opened the database's directories.
 */
import { expect, test } from "vitest";
import { timeClient } from "./support/timed-client.ts";

const FLUSH_MS = 20;
/** Each `hang` delays one flush. */
const SLOW_FLUSHES = ["n1", "n2", "n3"].map((name) =>
  `at 19s hang ${name} sync for=${FLUSH_MS}ms\n`.repeat(100),
);

function countFlushes(levels: number, line: string): number {
  const path = levels === 1 ? "/site/a" : "/site/a/b/c";
  const { ms } = timeClient(
    "c3",
    `seed 1
    cluster 3 levels=${levels}
    link *>* delay=100us..100us
    at 2s upload c1 ${path} #1 files=3 bytes=2000 to n1
    at 4s voters c9 init add=n1,n2,n3 to n1
    at 15s change c2 ${path} #2 bytes=100 to n1
    ${SLOW_FLUSHES.join("")}
    at 20s ${line.replace("PATH", path)}
    run until 22s`,
  );
  return Math.floor(ms / FLUSH_MS);
}

test.each([
  ["a conditional change", 6, 1, "change c3 PATH #3 bytes=100 service=yes to n1 n2 n3"],
  ["a conditional change three levels deep", 6, 3, "change c3 PATH #3 bytes=100 service=yes to n1 n2 n3"],
  ["put-file through one server", 6, 1, "change c3 PATH #3 bytes=100 to n1"],
  ["a deployment of three files", 5, 1, "upload c3 PATH #3 files=3 bytes=100 to n1 n2 n3"],
])("%s waits for %i flushes", (_, flushes, levels, line) => {
  expect(countFlushes(levels, line)).toBe(flushes);
});
