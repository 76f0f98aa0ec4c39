/** Rolls ten real servers back to a retained 1 GB version, and measures the network traffic that this causes. */
import { randomFillSync } from "node:crypto";
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../support/ensure-built.ts";
import { ClusterRig } from "../support/rig/cluster-rig.ts";

const SERVERS = Array.from({ length: 10 }, (_, at) => at + 1);
const DEST = "/site/current";
const FILES = 16;
const FILE_BYTES = 64 * 1024 * 1024;
/** The client reads the target's index once, for its guards. The hash of each block cannot be compressed. */
const INDEX_BYTES_MIN = ((FILES * FILE_BYTES) / 32_768) * 32;
/** Limits the combined traffic of all servers and the client. A second copy of the index exceeds it. */
const MAX_TRAFFIC_BYTES = INDEX_BYTES_MIN + 600_000;

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.150");
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    appendFileSync(join(rig.configOf(server), "server.yaml"), "keep-versions: 2\n");
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
}, 120_000);
afterAll(() => rig.close());

/** Returns the total bytes that all processes on this machine have sent over the loopback interface. */
function loopbackBytes(): number {
  const line = readFileSync("/proc/net/dev", "utf8")
    .split("\n")
    .find((each) => each.trim().startsWith("lo:"));
  return Number(line?.trim().split(/\s+/)[1]);
}

const liveVersionOn = (server: number): string =>
  readFileSync(join(rig.rootOf(server), "current", "version"), "utf8");

test("rolls back ten servers to the previous version without transferring its content again", async () => {
  const source = rig.path("source");
  mkdirSync(source, { recursive: true });
  const block = Buffer.alloc(FILE_BYTES);
  for (let file = 0; file < FILES; file++) writeFileSync(join(source, `part-${file}`), randomFillSync(block));
  const upload = async (version: string) => {
    writeFileSync(join(source, "version"), version);
    const result = await rig.sync("--replace", `${source}:${DEST}`, "--confirm", "all", rig.addressOf(1));
    expect(result, result.stderr).toMatchObject({ status: 0 });
  };
  await upload("one");
  writeFileSync(join(source, "part-0"), randomFillSync(block));
  await upload("two");
  rmSync(source, { recursive: true });
  expect(SERVERS.map(liveVersionOn)).toEqual(SERVERS.map(() => "two"));

  const bytes = loopbackBytes();
  const begin = performance.now();
  let rolledBackMs = 0;
  const watch = setInterval(() => {
    if (rolledBackMs === 0 && SERVERS.every((server) => liveVersionOn(server) === "one"))
      rolledBackMs = performance.now() - begin;
  }, 5);
  const result = await rig.client(rig.signed("rollback", "-d", DEST, rig.addressOf(1)));
  const end = performance.now() - begin;
  await expect.poll(() => rolledBackMs).toBeGreaterThan(0);
  clearInterval(watch);
  const transferredBytes = loopbackBytes() - bytes;
  console.log(
    `all ten servers after ${Math.round(rolledBackMs)} ms, the command after ${Math.round(end)} ms, ${transferredBytes} bytes transferred`,
  );
  expect(result, result.stderr).toMatchObject({ status: 0 });
  expect(transferredBytes).toBeLessThan(MAX_TRAFFIC_BYTES);
}, 600_000);
