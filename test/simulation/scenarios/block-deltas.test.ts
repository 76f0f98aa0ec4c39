/** Tests what block deltas save in a simulated cluster, and that every fallback still delivers the update. */
import { expect, test } from "vitest";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";

const TREE = "files=6 bytes=150000";
const crypto = createCrypto(await createFastCrypto());

/** Uploads one tree from `c1`, and runs `update`. Returns the bytes that `c2` sent, and the trace events by name. */
function runUpdate(cluster: string, update: string, first = `#540 ${TREE}`, seed = 1) {
  const parsed = parseScript(`seed ${seed}\n${cluster}\nat 2s upload c1 /site/a ${first} to n1\n${update}\n`);
  if (!parsed.ok) throw new Error(parsed.what);
  const events: string[] = [];
  const fetched = new Map<string, number>();
  const outcome = runScript(parsed.script, kernelCast, {
    crypto,
    counted: true,
    marked(host, mark, fields) {
      events.push(mark);
      if (mark === "download_done") fetched.set(host, Number(fields["fetched_bytes"]));
    },
  });
  expect(outcome.failure).toBeNull();
  const clientBytes = outcome.world.host("c2")?.station.up.bytes ?? NaN;
  return { clientBytes, fetched, mismatches: events.filter((mark) => mark === "delta_refused").length };
}

const UPDATE = `at 6s upload c2 /site/a #541 ${TREE} to n1`;

test("each server fetches a small part of edited and renamed files, unless it has no support for deltas", () => {
  const { fetched, mismatches } = runUpdate("cluster 3\ndisable n3 block-deltas", UPDATE);
  const whole = fetched.get("n3") ?? 0;
  expect(whole).toBeGreaterThan(400_000);
  expect(fetched.get("n1")).toBeLessThan(whole / 25);
  expect(fetched.get("n2")).toBeLessThan(whole / 25);
  expect(mismatches).toBe(0);
});

test("entirely new data costs less than 1 % more with deltas than without", () => {
  const update = `at 6s upload c2 /site/a #860 ${TREE} to n1`;
  const withDeltas = runUpdate("cluster 1", update).clientBytes;
  const without = runUpdate("cluster 1\ndisable c2 block-deltas", update).clientBytes;
  expect(withDeltas).toBeGreaterThan(without);
  expect(withDeltas).toBeLessThan(1.01 * without);
});

test("servers fetch whole blocks when the only holder forges its anchors and checksums", () => {
  const faults = `at 5s betray n1 how=blocks
${UPDATE}
at 6s cut c2 n2
at 6s cut c2 n3`;
  // A forgery survives until a block is rebuilt in about one run of 24. Every run must converge.
  const hasMismatch = (seed: number) => runUpdate("cluster 3", faults, undefined, seed).mismatches > 0;
  expect([65, 66, 67, 68, 69, 70].some(hasMismatch)).toBe(true);
});

test.each([
  ["the delta", "files=8 bytes=500000", ""],
  // The index takes several seconds to reach the first server.
  ["a large index delta", "files=420 bytes=40", "at 11s rate n1 up=0 down=80\n"],
])("the client sends %s about once, however many servers it connects to", (_, tree, link) => {
  const send = (cluster: string, servers: string, seed = 1) =>
    runUpdate(cluster, `${link}at 12s upload c2 /site/a #541 ${tree} to ${servers}`, `#540 ${tree}`, seed)
      .clientBytes;
  // Single runs with the slow link range from 1.0 to 1.4 times the bytes for one server.
  const runs = [1, 2, 3, 4, 5].map((seed) => send("cluster 3", "n1 n2 n3", seed));
  expect(runs.reduce((sum, bytes) => sum + bytes) / runs.length).toBeLessThan(1.3 * send("cluster 1", "n1"));
});

const LARGE = "files=2 bytes=3000000";
const fetchedWith = (options: string, seed = 1) =>
  runUpdate(
    `cluster 1 ${options}`,
    `at 16s upload c2 /site/a #541 ${LARGE} to n1`,
    `#540 ${LARGE}`,
    seed,
  ).fetched.get("n1") ?? NaN;

test("a sample of the old version, or a basis that is too small for it, still finds nearly all of it", () => {
  const whole = fetchedWith("deltaBytesMin=100000000");
  expect(whole).toBeGreaterThan(1_000_000);
  for (const options of ["sampledAfterBytes=1", "basisBytesMax=600000"])
    expect(fetchedWith(options)).toBeLessThan(whole / 25);
});

test("stops searching for pieces only for a large change on a fast link without a bandwidth limit", () => {
  const measured = "link-speed.EVIDENCE_BYTES_MIN=1 delta-batch.BATCH_BLOCKS_MAX=2";
  const fast = `${measured} delta-policy.FAST_LINK_SPEED=1`;
  // With this seed, the search takes longer than the transfer would.
  const fetched = (options: string) => fetchedWith(options, 4);
  const searched = fetched(fast);
  expect(fetched(`${fast} movedBytesMin=1`)).toBeGreaterThan(2 * searched);
  expect(fetched(`${measured} movedBytesMin=1`)).toBe(searched);
  expect(fetched(`${fast} movedBytesMin=1 download-rate=10000000`)).toBeLessThan(2 * searched);
});

test("measures a link with one batch of whole blocks, but only if the link appears to be fast", () => {
  const tree = "files=1 bytes=9000000";
  const fetched = (options: string) =>
    runUpdate(
      `cluster 1 sampledAfterBytes=1 movedBytesMin=1 delta-batch.BATCH_BLOCKS_MAX=8 delta-batch.SAMPLED_LEFTOVERS_MAX=1 ${options}`,
      `at 26s upload c2 /site/a #541 ${tree} to n1`,
      `#540 ${tree}`,
      4, // With some seeds, the measured link is faster than the search, which then ends.
    ).fetched.get("n1") ?? NaN;
  const extra = fetched("delta-policy.FAST_LINK_SPEED=1") - fetched("");
  expect(extra).toBeGreaterThan(32_768);
  expect(extra).toBeLessThanOrEqual(8 * 32_768);
});
