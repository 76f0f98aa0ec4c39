/** Every watcher sees the last of many changes, although a server is killed halfway. `WATCHERS` and `CHANGES` set the scale. */
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { expect, onTestFinished, test, vi } from "vitest";
import type * as api from "../../adapters/client/api/declarations.d.ts";
import { build } from "../support/ensure-built.ts";
import { until } from "../support/rig/child-processes.ts";
import { ClusterRig } from "../support/rig/cluster-rig.ts";

const WATCHERS = Number(process.env["WATCHERS"] ?? 500);
const CHANGES = Number(process.env["CHANGES"] ?? 1_000);
/** Each client is a connection, which its watchers share. */
const CLIENTS = Math.min(WATCHERS, 100);
const SERVERS = [1, 2, 3];
const PATH = "/site/flags";

test(`${WATCHERS} watchers on three servers see the last of ${CHANGES} changes, although one server is killed`, async () => {
  await build();
  const library = createRequire(import.meta.url)("ciruela") as typeof api;
  const rig = await ClusterRig.create("127.0.212");
  onTestFinished(() => rig.close());
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    writeFileSync(`${rig.configOf(server)}/server.yaml`, "mtime-step: 1ms\n");
  }
  await rig.startAll(3);
  // Each client names one server, so a third of them must find another by themselves.
  const connect = async (server: number): Promise<api.Cluster> => {
    const cluster = await library.connect({
      hosts: [rig.addressOf(server)],
      port: rig.port,
      key: rig.keyFile,
    });
    onTestFinished(() => cluster.close());
    return cluster;
  };
  const writer = await connect(2);
  const images = [(await writer.deploy(PATH, { files: { count: "0" } }, { confirm: 3 })).image];
  const clients = await Promise.all(Array.from({ length: CLIENTS }, (_, at) => connect(1 + (at % 3))));
  const seen = Array.from({ length: WATCHERS }, (): string[] => []);
  const loops = seen.map(async (own, at) => {
    for await (const { image } of (clients[at % CLIENTS] as api.Cluster).watch(PATH)) own.push(image);
  });
  const allHaveLast = (): boolean => seen.every((own) => own.at(-1) === images.at(-1));
  await until("every watcher has started", allHaveLast);

  const startedAt = performance.now();
  for (let count = 1; count <= CHANGES; count++) {
    const change = writer.update(PATH, "count", () => String(count), { confirm: 2 });
    if (count === Math.ceil(CHANGES / 2)) await rig.stop(1, "SIGKILL");
    images.push((await change).image);
  }
  const changedAt = performance.now();
  await until("every watcher has the last version", allHaveLast);
  const [totalMs, lagMs] = [changedAt - startedAt, performance.now() - changedAt].map(Math.round);
  const fewest = Math.min(...seen.map(({ length }) => length));
  console.log(
    `${CHANGES} changes took ${totalMs} ms; the last watcher followed ${lagMs} ms later; each saw at least ${fewest} versions`,
  );

  const numbers = new Map(images.map((image, at) => [image, at]));
  for (const own of seen) {
    const order = own.map((image) => numbers.get(image) ?? -1);
    expect(order).toEqual(order.toSorted((a, b) => a - b));
  }
  await Promise.all([...clients.map((each) => each.close()), ...loops]);
}, 1_800_000);
