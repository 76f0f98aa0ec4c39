/**
 * States the number of flushes that a command waits for one after another, which decides its speed on a network volume.
 *
 * Every flush takes the same time and everything else almost none, so the count is the command's simulated duration
 * divided by that time. An earlier change has created the voter list and opened the database's directories.
 */
import { expect, test } from "vitest";
import { createFastCrypto } from "../../sim/cli/workers/fast-crypto.ts";
import { kernelCast } from "../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../sim/runner/run.ts";
import { parseScript } from "../../sim/scenarios/script/parse-script.ts";
import { createCrypto } from "../../sim/world/determinism/cached-crypto.ts";
import { MILLISECOND } from "../../sim/world/hosts/timeline.ts";

const FLUSH_MS = 20;
/** Each `hang` delays one flush. */
const SLOW_FLUSHES = ["n1", "n2", "n3"].map((name) =>
  `at 19s hang ${name} sync for=${FLUSH_MS}ms\n`.repeat(100),
);
const crypto = createCrypto(await createFastCrypto());

function countFlushes(levels: number, line: string): number {
  const path = levels === 1 ? "/site/a" : "/site/a/b/c";
  const parsed = parseScript(`seed 1
    cluster 3 levels=${levels}
    link *>* delay=100us..100us
    at 2s upload c1 ${path} #1 files=3 bytes=2000 to n1
    at 4s voters c9 init add=n1,n2,n3 to n1
    at 15s change c2 ${path} #2 bytes=100 to n1
    ${SLOW_FLUSHES.join("")}
    at 20s ${line.replace("PATH", path)}
    run until 22s`);
  if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
  let now = (): number => 0;
  const client = { startedAt: Infinity, endedAt: Infinity, hasFailed: false };
  const { failure } = runScript(parsed.script, kernelCast, {
    crypto,
    built(world) {
      now = () => world.timeline.now();
      world.network.resolve = (_, name, done) =>
        world.timeline.after(0, () => done([world.host(name)?.station.address ?? name]));
    },
    observer: {
      stepped(host, _, effects) {
        host.setSlowness(0);
        if (host.name !== "c3") return;
        client.startedAt = Math.min(client.startedAt, now());
        if (effects.some(({ kind }) => kind === "stopped")) client.endedAt = now();
        client.hasFailed ||= effects.some((each) => each.kind === "trace" && each.fields["ok"] === false);
      },
    },
  });
  expect({ failure, hasFailed: client.hasFailed }).toEqual({ failure: null, hasFailed: false });
  return Math.floor((client.endedAt - client.startedAt) / (FLUSH_MS * MILLISECOND));
}

test.each([
  ["a conditional change", 6, 1, "change c3 PATH #3 bytes=100 service=yes to n1 n2 n3"],
  ["a conditional change three levels deep", 6, 3, "change c3 PATH #3 bytes=100 service=yes to n1 n2 n3"],
  ["put-file through one server", 6, 1, "change c3 PATH #3 bytes=100 to n1"],
  ["a deployment of three files", 5, 1, "upload c3 PATH #3 files=3 bytes=100 to n1 n2 n3"],
])("%s waits for %i flushes", (_, flushes, levels, line) => {
  expect(countFlushes(levels, line)).toBe(flushes);
});
