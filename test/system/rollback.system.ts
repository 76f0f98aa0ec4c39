/** Rolls ten real servers back to a retained 1 GB version, and measures the network traffic that this causes. */
import { randomFillSync } from "node:crypto";
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../adapters/built.ts";
import { Rig } from "../rig/rig.ts";

const SERVERS = Array.from({ length: 10 }, (_, at) => at + 1);
const DEST = "/site/current";
const FILES = 16;
const PART = 64 * 1024 * 1024;
const TRAFFIC_MAX = 1_000_000; // Limit in bytes for the combined traffic of all servers and the client.

let rig: Rig;
beforeAll(async () => {
  await build();
  rig = await Rig.create("127.0.150");
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    appendFileSync(join(rig.configOf(server), "server.yaml"), "keep-versions: 2\n");
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
}, 120_000);
afterAll(() => rig.close());

/** Returns the total bytes that all processes on this machine have sent over the loopback interface. */
function traffic(): number {
  const line = readFileSync("/proc/net/dev", "utf8")
    .split("\n")
    .find((each) => each.trim().startsWith("lo:"));
  return Number(line?.trim().split(/\s+/)[1]);
}

const label = (server: number): string =>
  readFileSync(join(rig.rootOf(server), "current", "version"), "utf8");

test("rolls back ten servers to the previous version without transferring its content again", async () => {
  const source = rig.path("source");
  mkdirSync(source, { recursive: true });
  const block = Buffer.alloc(PART);
  for (let file = 0; file < FILES; file++) writeFileSync(join(source, `part-${file}`), randomFillSync(block));
  const upload = async (version: string) => {
    writeFileSync(join(source, "version"), version);
    const ended = await rig.sync("--replace", `${source}:${DEST}`, "--confirm", "all", rig.addressOf(1));
    expect(ended, ended.stderr).toMatchObject({ status: 0 });
  };
  await upload("one");
  writeFileSync(join(source, "part-0"), randomFillSync(block));
  await upload("two");
  rmSync(source, { recursive: true });
  expect(SERVERS.map(label)).toEqual(SERVERS.map(() => "two"));

  const bytes = traffic();
  const begin = performance.now();
  let all = 0;
  const watch = setInterval(() => {
    if (all === 0 && SERVERS.every((server) => label(server) === "one")) all = performance.now() - begin;
  }, 5);
  const ended = await rig.client(rig.signed("rollback", "-d", DEST, rig.addressOf(1)));
  const end = performance.now() - begin;
  await expect.poll(() => all).toBeGreaterThan(0);
  clearInterval(watch);
  const travelled = traffic() - bytes;
  console.log(
    `all ten after ${Math.round(all)} ms, the command after ${Math.round(end)} ms, ${travelled} bytes travelled`,
  );
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(travelled).toBeLessThan(TRAFFIC_MAX);
}, 600_000);
