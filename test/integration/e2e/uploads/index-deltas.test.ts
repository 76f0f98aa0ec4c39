/**
 * Measures the client's traffic for small changes to a directory with a large index, with and without the
 * `index-differences` feature.
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { openCountingRelay, type CountingRelay } from "../../../bench/harness/byte-counting-relay.ts";
import { expectSameTree } from "../../../bench/harness/source-trees.ts";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

/** 400 files with these long names produce an index of 110 kB. */
const nameOf = (at: number): string => `d${at % 4}/${at}-${"n".repeat(200)}`;
const INDEX_BYTES = 110_000;
const SERVERS = [1, 2, 3];

let rig: ClusterRig;
let relay: CountingRelay;
let source: string;
let version = 0;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.151");
  for (const server of SERVERS) rig.configure(server, SERVERS);
  await Promise.all([
    // The measured server does not compress, because that would shrink a whole index as much as a delta does.
    rig.start(1, "--disable-feature", "compression"),
    rig.start(2),
    rig.start(3, "--disable-feature", "index-differences"),
  ]);
  relay = await openCountingRelay(rig.addressOf(9), rig.port, rig.addressOf(1));
  source = writeFileTree(
    rig.path("source"),
    Object.fromEntries(Array.from({ length: 400 }, (_, at) => [nameOf(at), `${at}`])),
  );
  await changeOneFile("sync");
});
afterAll(async () => {
  relay.close();
  await rig.close();
});

/** Changes one file on all servers, and returns the number of bytes that the client sent and received. */
async function changeOneFile(command: "sync" | "put-file", ...globalOptions: readonly string[]) {
  const [name, text] = [nameOf(++version * 7), `version ${version}`];
  writeFileSync(join(source, name), text);
  const args =
    command === "sync"
      ? ["--replace", `${source}:/site/a`]
      : ["-d", "/site/a", "-s", join(source, name), "-f", `/${name}`];
  const { sent, received } = relay.counted;
  expect(
    await rig.client([...globalOptions, ...rig.signed(command, ...args, rig.addressOf(9))]),
  ).toMatchObject({
    status: 0,
  });
  await until("all servers have it", () =>
    SERVERS.every((each) => rig.logOf(each).split("download_done").length > version),
  );
  for (const each of SERVERS) expect(readFileSync(join(rig.rootOf(each), "a", name), "utf8")).toBe(text);
  return { sent: relay.counted.sent - sent, received: relay.counted.received - received };
}

test("sync sends an index delta, or the whole index when the feature is disabled", async () => {
  expect((await changeOneFile("sync")).sent).toBeLessThan(INDEX_BYTES / 5);
  expect((await changeOneFile("sync", "--disable-feature", "index-differences")).sent).toBeGreaterThan(
    INDEX_BYTES,
  );
  for (const each of SERVERS) expect(rig.logOf(each)).not.toMatch(/(difference|index)_refused/);
});

test("a second put-file downloads only an index delta, unless the client's cache is corrupted", async () => {
  const caches = rig.path("caches");
  const environment = rig.environment.bind(rig);
  rig.environment = (more) => environment({ XDG_CACHE_HOME: caches, ...more });
  expect((await changeOneFile("put-file")).received).toBeGreaterThan(INDEX_BYTES);
  const { sent, received } = await changeOneFile("put-file");
  expect(sent + received).toBeLessThan(INDEX_BYTES / 3);
  const cacheFiles = readdirSync(join(caches, "ciruela")).filter((name) => name.endsWith(".digests"));
  expect(cacheFiles).toHaveLength(1);
  for (const name of cacheFiles) writeFileSync(join(caches, "ciruela", name), "x", { flag: "r+" });
  expect((await changeOneFile("put-file")).received).toBeGreaterThan(INDEX_BYTES);
});

test("put-file applies its change to the latest upload, not to its stale cached index", async () => {
  await changeOneFile("put-file");
  await changeOneFile("sync");
  await changeOneFile("put-file");
  await changeOneFile("put-file");
  for (const each of SERVERS) await expectSameTree(source, join(rig.rootOf(each), "a"));
});
