/** Tests what the calls of one `Cluster` share, on a closed cluster. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { configureClosedMode } from "../../../support/rig/closed-mode.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

const SERVERS = [1, 2, 3];
const PATH = "/site/flags";
let [rig, library, cluster] = [];
const connect = (servers = SERVERS) =>
  library.connect({ hosts: servers.map((each) => rig.addressOf(each)), port: rig.port, key: rig.keyFile });
const increment = (on = cluster) => on.update(PATH, "a/count", (old) => String(Number(old) + 1));

beforeAll(async () => {
  await build();
  library = createRequire(import.meta.url)("ciruela");
  rig = await ClusterRig.create("127.0.118");
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    configureClosedMode(rig.configOf(server));
  }
  await rig.startAll(3);
  cluster = await connect();
  await cluster.deploy(PATH, { files: { "a/count": "0", other: "x" } });
  await increment();
});
afterAll(async () => {
  await cluster.close();
  vi.unstubAllEnvs();
  await rig.close();
});

/** Returns the highest number of new connections that were open at once during the work. */
async function countConnections(work) {
  const sockets = [];
  let peak = 0;
  const onSocket = ({ socket }) => {
    sockets.push(socket);
    peak = Math.max(peak, sockets.filter((each) => !each.destroyed && !each.writableEnded).length);
  };
  subscribe("net.client.socket", onSocket);
  await work().finally(() => unsubscribe("net.client.socket", onSocket));
  return peak;
}

// The pool drops a connection whose response is later than the end of its call, so a total would depend on the machine's load.
test.each([
  ["update", () => increment()],
  ["history", () => cluster.history(PATH)],
])("a repeated %s opens no connection", { tags: "extended" }, async (_, call) => {
  await expect.poll(() => countConnections(call), { timeout: 50_000 }).toBe(0);
});

test("parallel calls stay below a server's limit of 125 connections", { tags: "extended" }, async () => {
  const peak = await countConnections(() =>
    Promise.all(Array.from({ length: 200 }, () => cluster.read(PATH, "other"))),
  );
  expect(peak).toBeGreaterThan(0);
  expect(peak).toBeLessThan(125);
});

test("does not use its own last version after another program has changed or deleted the path", async () => {
  const other = await connect([2]);
  await increment();
  await other.update(PATH, "a/count", () => "100");
  expect(await increment()).toMatchObject({ attempts: 1 });
  expect(await other.read(PATH, "a/count")).toBe("101");
  await other.delete(PATH);
  await expect(cluster.read(PATH, "a/count")).rejects.toMatchObject({ code: "nothing_there" });
  await other.deploy(PATH, { files: { "a/count": "0" } });
  await other.close();
});

test("waits again for a server that has returned", { tags: "extended" }, async () => {
  await increment();
  await rig.stop(3, "SIGKILL");
  for (let at = 0; at < 2; at++) expect((await increment()).servers).toHaveLength(2);
  await rig.start(3);
  // The first change may be decided before the server has completed its handshake.
  await expect.poll(async () => (await increment()).servers, { timeout: 50_000 }).toHaveLength(3);
  expect((await increment()).servers).toHaveLength(3);
});

test("loses its access when its key is revoked", async () => {
  await increment();
  const { publicLine } = rig.newKey("successor");
  for (const server of SERVERS) writeFileSync(`${rig.configOf(server)}/master.key`, publicLine);
  const codeOf = (call) =>
    call.then(
      () => "ok",
      ({ code }) => code,
    );
  await expect.poll(() => codeOf(cluster.read(PATH, "a/count")), { timeout: 20_000 }).toBe("key_not_allowed");
  expect(await codeOf(cluster.history(PATH))).toBe("key_not_allowed");
});
