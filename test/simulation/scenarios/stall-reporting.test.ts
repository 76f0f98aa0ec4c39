/**
 * Tests firewalls, MTU black holes and frozen disks: which of them block a download, and that the affected servers
 * report the cause.
 */
import { expect, test } from "vitest";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { runScript } from "../../../sim/runner/run.ts";

const crypto = createCrypto(await createFastCrypto());
const UPLOAD = "at 5s upload c1 /site/a #1 files=3 bytes=90000 to n1";

/**
 * Injects `fault` until second 50. Returns the problems that the servers reported before then, and the time at which n3
 * had the image.
 */
function runOf(fault: string): {
  readonly reported: readonly string[];
  readonly doneAt: number;
} {
  const parsed = parseScript(`seed 1\ncluster 3 stillMs=8000\nat 4s ${fault}\n${UPLOAD}\nat 50s heal`);
  if (!parsed.ok) throw new Error(parsed.what);
  const reported = new Set<string>();
  let doneAt = 0;
  let now = (): number => 0; // Returns the simulated time in seconds.
  const outcome = runScript(parsed.script, kernelCast, {
    crypto,
    counted: true,
    built: ({ timeline }) => void (now = () => timeline.now() / 1e6),
    marked(host, mark, { about }) {
      if (mark === "problem" && now() < 50) reported.add(`${host} ${String(about).replace(/ \S+$/, "")}`);
      if (host === "n3" && mark === "download_done") doneAt = now();
    },
  });
  expect(outcome.failure).toBeNull();
  return { reported: [...reported].toSorted((a, b) => (a < b ? -1 : 1)), doneAt };
}

/**
 * The problems expected when connections are blocked. Each server reports two, because the test shortens the
 * five-minute stall timeout to eight seconds, after which the second problem replaces the first.
 */
const BLOCKED_CONNECTION_PROBLEMS = ["n1", "n2", "n3"].flatMap((host) => [
  `${host} connections of`,
  `${host} ${host === "n3" ? "network" : "peer"}`,
]);

test.each([
  ["cut n3 * only=connections", BLOCKED_CONNECTION_PROBLEMS],
  ["cut *>n3 only=connections", BLOCKED_CONNECTION_PROBLEMS],
  ["cut *>n3 only=large", ["n3 connections of", "n3 download"]],
  ["freeze n3 for=46s", ["n3 frozen disk the"]],
])(
  "servers report why a download is stalled during the fault `%s`, and finish the download once the fault ends",
  (fault, expected) => {
    const { reported, doneAt } = runOf(fault);
    expect(reported).toEqual(expected);
    expect(doneAt).toBeGreaterThan(49);
  },
);

test.each(["cut n3 * only=datagrams", "cut n3>* only=large"])(
  "the network fault `%s` neither delays a download nor causes a problem report",
  (fault) => {
    const { reported, doneAt } = runOf(fault);
    expect(reported).toEqual([]);
    expect(doneAt).toBeLessThan(10);
  },
);
