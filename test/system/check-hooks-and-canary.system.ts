/**
 * Tests hooks on ten real servers that validate each version with nginx. Every server must reject a broken version. A
 * version that fails only after going live must affect just the canary server, and only for a few seconds.
 */
import { mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../support/ensure-built.ts";
import { until } from "../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig, parseJsonRows } from "../support/rig/cluster-rig.ts";

const SERVERS = Array.from({ length: 10 }, (_, at) => at + 1);
const DEST = "/site/current";
const BYTES_MIN = 100;

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.149");
  const work = rig.path("nginx");
  mkdirSync(work, { recursive: true });
  const check = rig.script(`
    size=$(wc -c < "$1/page") || exit 2
    [ "$size" -ge ${BYTES_MIN} ] || { echo "page has only $size bytes"; exit 4; }
    exec nginx -t -q -p "$1" -c "$1/nginx.conf" -g "pid ${work}/$$.pid; error_log stderr;" 2>&1
  `);
  const after = rig.script('[ ! -e "$CIRUELA_DIR/awkward" ] || { echo "the site answers 500"; exit 1; }');
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    writeFileSync(join(rig.configOf(server), "server.yaml"), `check: [${check}, {}]\nafter: [${after}]\n`);
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
}, 120_000);
afterAll(() => rig.close());

const page = (text: string): string => text.padEnd(BYTES_MIN, ".");
const VALID_NGINX_CONFIG = "events {}\nhttp { server { listen 127.0.0.1:1; } }\n";
const pageOn = (server: number): string => readFileSync(join(rig.rootOf(server), "current", "page"), "utf8");

function upload(files: Record<string, string>, ...more: readonly string[]) {
  const source = rig.path("source");
  rmSync(source, { recursive: true, force: true });
  return rig.sync(
    "--replace",
    `${writeFileTree(source, files)}:${DEST}`,
    "--json",
    ...more,
    rig.addressOf(1),
  );
}

test("all ten servers reject a version that fails the check hook, and report the hook's output", async () => {
  const first = await upload({ page: page("one"), "nginx.conf": VALID_NGINX_CONFIG });
  expect(first, first.stdout).toMatchObject({ status: 0 });
  for (const [files, expectedOutput] of [
    [{ page: page("two"), "nginx.conf": `${VALID_NGINX_CONFIG}} nonsense` }, /unexpected "}"/],
    [{ page: "two", "nginx.conf": VALID_NGINX_CONFIG }, /page has only 3 bytes/],
  ] as const) {
    const inodes = SERVERS.map((server) => statSync(join(rig.rootOf(server), "current")).ino);
    const result = await upload(files);
    expect(result.status).toBe(3);
    const refusals = parseJsonRows(result).filter(({ type }) => type === "aborted");
    // The client exits once the servers that it has uploaded to have rejected the version, so others may report later.
    expect(refusals.length).toBeGreaterThan(0);
    const hasRejected = (server: number) => expectedOutput.test(rig.logOf(server).replaceAll('\\"', '"'));
    await expect.poll(() => SERVERS.filter(hasRejected)).toEqual(SERVERS);
    for (const { hooks } of refusals) expect((hooks as { output: string }).output).toMatch(expectedOutput);
    expect(SERVERS.map((server) => statSync(join(rig.rootOf(server), "current")).ino)).toEqual(inodes);
    expect(SERVERS.map(pageOn)).toEqual(SERVERS.map(() => page("one")));
  }
}, 120_000);

test("a failed canary is rolled back and never reaches the other nine servers", async () => {
  const changedServers = new Set<number>();
  const watch = setInterval(() => {
    for (const server of SERVERS) if (pageOn(server) !== page("one")) changedServers.add(server);
  }, 5);
  const begin = performance.now();
  const result = await upload(
    { page: page("three"), "nginx.conf": VALID_NGINX_CONFIG, awkward: "x" },
    "--canary",
    "1,all",
  );
  expect(result.status).toBe(3);
  await until("all servers have the previous version", () =>
    SERVERS.every((server) => pageOn(server) === page("one")),
  );
  console.log(`rolled back after ${Math.round(performance.now() - begin)} ms`);
  clearInterval(watch);
  expect([...changedServers]).toEqual([1]);
}, 120_000);
