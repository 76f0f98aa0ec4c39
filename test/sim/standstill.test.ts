/** Firewalls, tunnels and frozen disks: what passes, and that a server without an image tells the reason. */
import { expect, test } from "vitest";
import { kernelCast } from "../../sim/run/cast.ts";
import { createFastCrypto } from "../../sim/cli/fast-crypto.ts";
import { createCrypto } from "../../sim/digest/crypto.ts";
import { parseScript } from "../../sim/script/parse.ts";
import { runScript } from "../../sim/run/run.ts";

const crypto = createCrypto(await createFastCrypto());
const UPLOAD = "at 5s upload c1 /site/a #1 files=3 bytes=90000 to n1";

/** The fault lasts until second 50. What each server had told of by then, and when n3 had the image. */
function runOf(fault: string): {
  readonly told: readonly string[];
  readonly doneAt: number;
} {
  const parsed = parseScript(`seed 1\ncluster 3 stillMs=5000\nat 4s ${fault}\n${UPLOAD}\nat 50s heal`);
  if (!parsed.ok) throw new Error(parsed.what);
  const told = new Set<string>();
  let doneAt = 0;
  let now = (): number => 0; // in seconds
  const outcome = runScript(parsed.script, kernelCast, {
    crypto,
    built: ({ timeline }) => void (now = () => timeline.now() / 1e6),
    marked(host, mark, { about }) {
      if (mark === "problem" && now() < 50) told.add(`${host} ${String(about).replace(/ \S+$/, "")}`);
      if (host === "n3" && mark === "download_done") doneAt = now();
    },
  });
  expect(outcome.failure).toBeNull();
  return { told: [...told].toSorted((a, b) => (a < b ? -1 : 1)), doneAt };
}

/** Five seconds here are five minutes elsewhere, in which the second problem takes the place of the first. */
const EACH = ["n1", "n2", "n3"].flatMap((host) => [
  `${host} connections of`,
  `${host} ${host === "n3" ? "network" : "peer"}`,
]);

test.each([
  ["cut n3 * only=connections", EACH],
  ["cut *>n3 only=connections", EACH],
  ["cut *>n3 only=large", ["n3 connections of", "n3 download"]],
  ["freeze n3 for=46s", ["n3 frozen disk the"]],
])("%s: the image comes when that is over, and until then the reason is told", (fault, expected) => {
  const { told, doneAt } = runOf(fault);
  expect(told).toEqual(expected);
  expect(doneAt).toBeGreaterThan(49);
});

test.each(["cut n3 * only=datagrams", "cut n3>* only=large"])("%s keeps no image from a server", (fault) => {
  const { told, doneAt } = runOf(fault);
  expect(told).toEqual([]);
  expect(doneAt).toBeLessThan(10);
});
