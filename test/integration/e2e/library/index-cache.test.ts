/** Tests the client's index cache against two clusters of one server each. Each test has its own path and cache directory. */
import { existsSync, mkdtempSync, readdirSync, renameSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from "vitest";
import type * as api from "../../../../adapters/client/api/declarations.d.ts";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";

const SMALL = { flag: "0" };
/** These long names produce an index of more than 64 KiB. */
const PADDING = Array.from({ length: 300 }, (_, at) => `${at}-${"n".repeat(220)}`);
const LARGE = { ...SMALL, ...Object.fromEntries(PADDING.map((name) => [name, ""])) };

let rig: ClusterRig;
let library: typeof api;
let caches: string;
let [path, paths] = ["", 0];
const clusters: api.Cluster[] = [];

beforeAll(async () => {
  await build();
  library = createRequire(import.meta.url)("ciruela") as typeof api;
  rig = await ClusterRig.create("127.0.159");
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  for (const server of [1, 2]) {
    rig.configure(server, [server]);
    writeFileSync(join(rig.configOf(server), "server.yaml"), "keep-versions: 5\n");
  }
  await rig.startAll(2);
});
beforeEach(() => {
  path = `/site/${paths++}`;
  vi.stubEnv("XDG_CACHE_HOME", mkdtempSync(rig.path("caches-")));
  caches = join(process.env["XDG_CACHE_HOME"] ?? "", "ciruela");
});
afterEach(() => Promise.all(clusters.splice(0).map((each) => each.close())));
afterAll(async () => {
  vi.unstubAllEnvs();
  await rig.close();
});

async function connect(server = 1): Promise<api.Cluster> {
  const cluster = await library.connect({ hosts: [rig.addressOf(server)], port: rig.port, key: rig.keyFile });
  clusters.push(cluster);
  return cluster;
}

const cacheFiles = (): string[] =>
  existsSync(caches) ? readdirSync(caches).filter((name) => name.endsWith(".digests")) : [];

/** Returns a cluster that has cached the large index of the test's path. */
async function connectWithEntry(): Promise<api.Cluster> {
  const cluster = await connect();
  await cluster.deploy(path, { files: LARGE });
  await cluster.read(path, "flag");
  expect(cacheFiles()).toHaveLength(1);
  return cluster;
}

/** Deploys a small version with a client that has another cache directory. */
async function shrinkElsewhere(): Promise<void> {
  const source = writeFileTree(rig.path(`source-${paths}`), SMALL);
  const words = rig.signed("sync", "--replace", `${source}:${path}`, rig.addressOf(1));
  expect(await rig.client(words)).toMatchObject({ status: 0 });
}

test("keeps one entry for each cluster that has the path", async () => {
  await connectWithEntry();
  const other = await connect(2);
  await other.deploy(path, { files: LARGE });
  await other.update(path, "flag", () => "1");
  expect(cacheFiles()).toHaveLength(2);
});

test("a command shares its entry with a Cluster that has the same hosts", async () => {
  await connectWithEntry();
  const source = join(writeFileTree(rig.path("new-flag"), { flag: "1" }), "flag");
  const words = rig.signed("put-file", "-d", path, "-s", source, "-f", "/flag", rig.addressOf(1));
  const result = await rig.client(words, { XDG_CACHE_HOME: process.env["XDG_CACHE_HOME"] });
  expect(result).toMatchObject({ status: 0 });
  expect(cacheFiles()).toHaveLength(1);
});

test("drops the entry when a read finds a small index, but not when it reads a small old version", async () => {
  const cluster = await connect();
  const { image } = await cluster.deploy(path, { files: SMALL });
  await connectWithEntry();
  await cluster.get(path, rig.path("old-version"), { version: image });
  expect(cacheFiles()).toHaveLength(1);
  await shrinkElsewhere();
  await cluster.read(path, "flag");
  expect(cacheFiles()).toEqual([]);
});

test("drops the entry after deploying a small index", async () => {
  await (await connectWithEntry()).deploy(path, { files: SMALL });
  expect(cacheFiles()).toEqual([]);
});

test("drops the entry after a patch that makes the index small", async () => {
  const cluster = await connectWithEntry();
  await cluster.patch(
    path,
    PADDING.map((remove) => ({ remove })),
  );
  expect(cacheFiles()).toEqual([]);
});

test("a Cluster does not reread the file of an entry that it has written or read", async () => {
  for (const cluster of [await connectWithEntry(), await connect()]) {
    await cluster.read(path, "flag");
    const [file = ""] = cacheFiles().map((name) => join(caches, name));
    // A client that tried to read the missing file would download the index, and write the file again.
    renameSync(file, `${file}.hidden`);
    expect(await cluster.read(path, "flag")).toBe("0");
    expect(cacheFiles()).toEqual([]);
    renameSync(`${file}.hidden`, file);
  }
});
