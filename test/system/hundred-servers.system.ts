/**
 * Checks that a change to one file reaches 100 real servers, from a client that is given at most three of their
 * addresses.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../support/ensure-built.ts";
import { until } from "../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../support/rig/cluster-rig.ts";

const SERVERS = Array.from({ length: 100 }, (_, at) => at + 1);
const START_BATCH_SIZE = 4; // Servers started concurrently. Starting more at once would only make them compete.
const MINUTE_MS = 60_000;

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.92");
  for (const each of SERVERS) rig.configure(each, SERVERS);
  for (let at = 0; at < SERVERS.length; at += START_BATCH_SIZE)
    await Promise.all(SERVERS.slice(at, at + START_BATCH_SIZE).map((each) => rig.start(each)));
}, 5 * MINUTE_MS);
afterAll(() => rig.close());

const contentOn = (server: number, file: string) => {
  try {
    return readFileSync(`${rig.rootOf(server)}/current/${file}`, "utf8");
  } catch {
    return null;
  }
};
const isOnAllServers = (file: string, content: string) =>
  SERVERS.every((each) => contentOn(each, file) === content);

test("sync, edit and put-file each update a directory on all 100 servers", {
  timeout: 10 * MINUTE_MS,
}, async () => {
  const hosts = SERVERS.slice(0, 3).map((each) => rig.addressOf(each));
  const confirmAllFlags = ["--confirm", String(SERVERS.length), "--deadline", "120s"];
  const source = writeFileTree(rig.path("source"), { "data.json": "1\n", other: "other ".repeat(20_000) });
  const sent = await rig.sync("--replace", `${source}:/site/current`, ...confirmAllFlags, ...hosts);
  expect([sent.status, sent.stderr]).toEqual([0, expect.stringContaining("confirmed by 100 hosts")]);
  expect(isOnAllServers("data.json", "1\n")).toBe(true);

  const [host = ""] = hosts;
  const editor = { CIRUELA_EDITOR: rig.script('echo 2 > "$1"') };
  const args = rig.signed("edit", "-d", "/site/current", "-f", "/data.json", ...confirmAllFlags, host);
  const edited = await rig.client(args, editor);
  expect([edited.status, edited.stderr]).toEqual([0, expect.stringContaining("confirmed by 100 hosts")]);
  expect(isOnAllServers("data.json", "2\n")).toBe(true);

  const local = rig.path("local");
  writeFileSync(local, "3\n");
  const put = await rig.client(
    rig.signed(
      "put-file",
      "-d",
      "/site/current",
      "-s",
      local,
      "-f",
      "/data.json",
      "--deadline",
      "120s",
      host,
    ),
  );
  expect([put.status, put.stderr]).toEqual([0, expect.stringContaining("fetched from")]);
  await until("all servers have the image", () => isOnAllServers("data.json", "3\n"), 2 * MINUTE_MS);
  expect(isOnAllServers("other", "other ".repeat(20_000))).toBe(true);
});
