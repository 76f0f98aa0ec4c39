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

async function countConnections(work) {
  let count = 0;
  const onSocket = () => void (count += 1);
  subscribe("net.client.socket", onSocket);
  await work().finally(() => unsubscribe("net.client.socket", onSocket));
  return count;
}

test("later calls reuse the connections, and parallel ones stay below a server's limit", async () => {
  const inTurn = async () => {
    for (let at = 0; at < 20; at++) await increment().then(() => cluster.history(PATH));
  };
  expect(await countConnections(inTurn)).toBeLessThan(40); // Each turn would otherwise open more than ten.
  const inParallel = await countConnections(() =>
    Promise.all(Array.from({ length: 200 }, () => cluster.read(PATH, "other"))),
  );
  expect(inParallel).toBeGreaterThan(0);
  expect(inParallel).toBeLessThan(100);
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

test("waits again for a server that has returned", async () => {
  await increment();
  await rig.stop(3, "SIGKILL");
  for (let at = 0; at < 2; at++) expect((await increment()).servers).toHaveLength(2);
  await rig.start(3);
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
