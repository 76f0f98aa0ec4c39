/** Tests many clients at one address, as behind NAT, against a closed server with the default limits. */
import { createRequire } from "node:module";
import { connect, type Socket } from "node:net";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import type * as api from "../../../../adapters/client/api/declarations.d.ts";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { configureClosedMode } from "../../../support/rig/closed-mode.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";

const WATCHERS = 400;
const PATH = "/site/flags";

let rig: ClusterRig;
const deploy = (flags: string) =>
  rig.sync("--replace", `${writeFileTree(rig.path("source"), { flags })}:${PATH}`, rig.addressOf(1));

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.66.121");
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  rig.configure(1, [1]);
  configureClosedMode(rig.configOf(1));
  await rig.start(1);
});
afterAll(async () => {
  vi.unstubAllEnvs();
  await rig.close();
});

test(`${WATCHERS} watchers at one address do not lock out a deployment, and all receive its version`, async () => {
  const library = createRequire(import.meta.url)("ciruela") as typeof api;
  expect(await deploy("old")).toMatchObject({ status: 0 });
  const updates: Promise<unknown>[] = [];
  for (let count = 0; count < WATCHERS; count++) {
    const cluster = await library.connect({ hosts: [rig.addressOf(1)], port: rig.port, key: rig.keyFile });
    onTestFinished(() => cluster.close());
    const versions = cluster.watch(PATH);
    await versions.next();
    updates.push(versions.next());
  }
  const { connections, problems } = (await rig.page(1)) as { connections: number; problems: unknown };
  expect(connections, "a watcher that polls has no connection").toBeGreaterThanOrEqual(WATCHERS);
  expect(problems).toEqual([]);
  expect(await deploy("new")).toMatchObject({ status: 0 });
  for (const update of await Promise.all(updates)) expect(update).toMatchObject({ done: false });
});

test("`status` and `doctor` name the address whose connections were refused, and the server stays ready", async () => {
  const sockets: Socket[] = [];
  const localAddress = rig.addressOf(100);
  // A new connection can evict one that has been idle for half a second, so a slow machine needs several bursts.
  await until("the server refuses a connection", () => {
    for (const socket of sockets.splice(0)) socket.destroy();
    while (sockets.length < 300)
      sockets.push(connect({ host: rig.addressOf(1), port: rig.port, localAddress }).on("error", () => {}));
    return new Promise((done) => setTimeout(() => done(rig.logOf(1).includes("refused connections")), 500));
  });
  for (const socket of sockets) socket.destroy();
  for (const command of ["status", "doctor"]) {
    const { stdout, stderr } = await rig.client(rig.signed(command, rig.addressOf(1)));
    const output = `${stdout}${stderr}`.replaceAll(/\s+/g, " ");
    expect(output).toContain(`from ${localAddress} at the limit of 250 TCP connections per address`);
    expect(output).toContain("run fewer clients at that address");
  }
  expect(await rig.fetchPage(1, "/readyz")).toMatchObject({ status: 200 });
});
