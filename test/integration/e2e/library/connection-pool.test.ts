/** Tests what the calls of one `Cluster` share, on a closed cluster. */
import { randomBytes } from "node:crypto";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { createRequire } from "node:module";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { clusterKeyOf } from "../../../../adapters/crypto/auth/cluster-key.ts";
import { build } from "../../../support/ensure-built.ts";
import { configureClosedMode, fetchSecurePage, TEST_CLUSTER_KEY } from "../../../support/rig/closed-mode.ts";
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

/** Returns the connections that were opened during the work. */
async function socketsOpenedBy(work) {
  const sockets = [];
  const onSocket = ({ socket }) => sockets.push(socket);
  subscribe("net.client.socket", onSocket);
  await work().finally(() => unsubscribe("net.client.socket", onSocket));
  return sockets;
}

// The pool dials again if a request times out on a loaded machine. The limits allow that once for each server.
test.each([
  ["update", () => increment()],
  ["history", () => cluster.history(PATH)],
  ["batch of 200 reads", () => Promise.all(Array.from({ length: 200 }, () => cluster.read(PATH, "other")))],
])("a %s reuses its connections in 20 turns", async (_, call) => {
  const sockets = await socketsOpenedBy(async () => {
    for (let turn = 0; turn < 20; turn++) await call();
  });
  expect(sockets.length).toBeLessThanOrEqual(SERVERS.length);
});

test("watches, deploys and reads over one connection to each server, and closes them all", async () => {
  async function session() {
    const own = await connect([1]);
    await own.watch(PATH).next();
    const deploy = (name) => own.deploy(`/site/${name}`, { files: { name } }, { confirm: "all" });
    await Promise.all([deploy("a"), deploy("b"), own.read(PATH, "other"), own.history(PATH)]);
    await own.close();
  }
  const sockets = await socketsOpenedBy(session);
  expect(sockets.length).toBeGreaterThanOrEqual(SERVERS.length);
  expect(sockets.length).toBeLessThan(2 * SERVERS.length);
  expect(sockets.filter(({ destroyed }) => !destroyed)).toEqual([]);
});

test("downloads and uploads large files over one connection at once", async () => {
  const own = await connect([1]);
  const [down, up] = [randomBytes(40 << 20), randomBytes(40 << 20)];
  await own.deploy("/site/down", { files: { data: down } });
  const [read] = await Promise.all([
    own.read("/site/down", "data", { binary: true }),
    own.deploy("/site/up", { files: { data: up } }),
  ]);
  await own.close();
  expect(down.equals(read)).toBe(true);
});

test("keeps watching after a rotation of the cluster key and a restart", async () => {
  const own = await connect([2]);
  const versions = own.watch("/site/rotated");
  const first = versions.next();
  const deploy = (name) => cluster.deploy("/site/rotated", { files: { name } });
  await deploy("before");
  await first;
  const next = clusterKeyOf(Buffer.alloc(32, 34));
  for (const keys of [[TEST_CLUSTER_KEY, next], [next, TEST_CLUSTER_KEY], [next]])
    for (const server of SERVERS) {
      configureClosedMode(rig.configOf(server), keys);
      const fingerprint = async () =>
        JSON.parse((await fetchSecurePage(rig.addressOf(server), rig.port, "/diagnostics/", next)).body)
          .fingerprint;
      await expect.poll(fingerprint).toBe(keys[0].id);
    }
  await rig.stop(2);
  await rig.start(2);
  const { image } = await deploy("after");
  expect((await versions.next()).value).toMatchObject({ image });
  await own.close();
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
  await cluster.deploy("/site/returned", { files: { a: "" } }, { confirm: "all" }); // This connects to the third server.
  expect((await increment()).servers).toHaveLength(3);
});

test("loses its access when its key is revoked", async () => {
  await increment();
  const { publicLine } = rig.newKey("successor");
  await Promise.all(SERVERS.map((server) => rig.changeKeys(server, "master.key", publicLine)));
  const codeOf = (call) =>
    call.then(
      () => "ok",
      ({ code }) => code,
    );
  expect(await codeOf(cluster.read(PATH, "a/count"))).toBe("key_not_allowed");
  expect(await codeOf(cluster.history(PATH))).toBe("key_not_allowed");
});
