/** Tests running watchers against real servers that are restored from a backup, or that are behind a load balancer. */
import { execFileSync } from "node:child_process";
import { readFileSync, rmSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import type * as api from "../../../../adapters/client/api/declarations.d.ts";
import { build } from "../../../support/ensure-built.ts";
import { startProxy } from "../../../support/rig/bastion.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { canMount, FuseMounts } from "../../../support/rig/fuse-mounts.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

const PATH = "/site/flags";
let rig: ClusterRig;
let library: typeof api;

beforeAll(async () => {
  await build();
  library = createRequire(import.meta.url)("ciruela") as typeof api;
  rig = await ClusterRig.create("127.0.236");
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
});
afterAll(async () => {
  vi.unstubAllEnvs();
  await rig.close();
});

async function deploy(server: number, flags: string): Promise<string> {
  const cluster = await library.connect({ hosts: [rig.addressOf(server)], port: rig.port, key: rig.keyFile });
  const { image } = await cluster.deploy(PATH, { files: { flags } }, { confirm: 1 });
  await cluster.close();
  return image;
}

/** Runs a loop of the library, and collects its images and warning codes. */
async function follow(host: string) {
  const seen: unknown[] = [];
  const onWarning = ({ code }: api.Warning): void => void seen.push(code);
  const cluster = await library.connect({ hosts: [host], port: rig.port, key: rig.keyFile, onWarning });
  const loop = (async () => {
    for await (const { image } of cluster.watch(PATH)) seen.push(image);
  })();
  return { seen, read: () => cluster.read(PATH, "flags"), end: () => cluster.close().then(() => loop) };
}

function runCommand(host: string, ...flags: readonly string[]): () => string {
  const client = rig.spawnClient(["watch", "-d", PATH, ...flags, host]);
  let output = "";
  for (const stream of [client.stdout, client.stderr])
    stream?.on("data", (bytes: Buffer) => (output += bytes.toString()));
  return () => output;
}

describe.concurrent("a running watcher", () => {
  test.each([
    ["pushes", 1, []],
    ["is polled", 2, ["--disable-feature", "watch"]],
  ])("warns after each restore from a backup, if the server %s", async (_, server, flags) => {
    const [host, backup] = [rig.addressOf(server), rig.path(`backup-${server}.tar`)];
    const data = [rig.dbOf(server), rig.rootOf(server)];
    rig.configure(server, [server]);
    await rig.start(server, ...flags);
    const good = await deploy(server, "good");
    await rig.stop(server);
    execFileSync("tar", ["--format=posix", "-cPf", backup, ...data]);
    await rig.start(server, ...flags);
    const bad = await deploy(server, "bad");
    const [loop, plain, json] = [await follow(host), runCommand(host), runCommand(host, "--json")];
    await until("all have the version", () =>
      [loop.seen, plain(), json()].every((each) => each.includes(bad)),
    );

    async function restore(): Promise<void> {
      await rig.stop(server);
      await until("the outage is reported", () => loop.seen.at(-1) === "watch_interrupted");
      for (const directory of data) rmSync(directory, { recursive: true });
      execFileSync("tar", ["-xpPf", backup]);
      await rig.start(server, ...flags);
      await until("the library warns", () => loop.seen.at(-1) === "watch_servers_behind");
    }
    await restore();
    await until("the commands warn", () =>
      [plain(), json()].every((each) => each.includes("never goes back")),
    );
    const versions = `only the older version ${good.slice(0, 8)}.*stays at version ${bad.slice(0, 8)}`;
    expect(plain()).toMatch(new RegExp(`^warning: ${PATH}: .*${versions}.*; deploy again, or restart`, "m"));
    expect(json()).toContain('"type":"warning","reason":"watch_servers_behind"');
    expect(json()).not.toContain("watch_resumed");
    await restore();
    const fixed = await deploy(server, "fixed");
    await until("the new version arrives", () => loop.seen.includes(fixed));
    const incident = ["watch_interrupted", "watch_servers_behind"];
    expect(loop.seen).toEqual([bad, ...incident, ...incident, "watch_resumed", fixed]);
    await loop.end();
  });

  test.runIf(canMount)("warns in the log of a mount when its server returns without the path", async () => {
    rig.configure(6, [6]);
    await rig.start(6);
    await deploy(6, "lost");
    const mounts = new FuseMounts(rig, PATH, [6]);
    try {
      await mounts.mount("follow", "--follow");
      const log = `/proc/${await mounts.pidOf("follow")}/fd/2`;
      await deploy(6, "followed");
      await until(
        "the mount follows",
        async () => (await readFile(rig.path("follow/flags"), "utf8")) === "followed",
      );
      await rig.stop(6);
      for (const each of [rig.dbOf(6), rig.rootOf(6)]) rmSync(each, { recursive: true });
      rig.configure(6, [6]);
      await rig.start(6);
      await until("the mount warns", () =>
        /have no version.*never goes back/.test(readFileSync(log, "utf8")),
      );
    } finally {
      await mounts.close();
    }
  });

  test("leaves an isolated server behind a load balancer, without a warning about a worse one", async () => {
    rig.configure(3, [3, 8, 9]);
    rig.configure(4, [4], { site: { levels: 2 } });
    rig.configure(5, [5]);
    await Promise.all([3, 4, 5].map((each) => rig.start(each)));
    const [stale, current] = [await deploy(3, "stale"), await deploy(5, "current")];
    const balancer = await startProxy(rig, [3, 4, 5]);
    const loop = await follow(balancer.address);
    await until("the current version arrives", () => loop.seen.includes(current));
    const next = await deploy(5, "next");
    await until("the next version arrives", () => loop.seen.includes(next));
    expect(loop.seen).toEqual([stale, "watch_interrupted", "watch_resumed", current, next]);
    expect(await loop.read()).toBe("next");
    await loop.end();
    balancer.close();
  });
});
