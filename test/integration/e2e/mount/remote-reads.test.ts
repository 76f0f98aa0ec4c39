/** Tests `openVersion`, through which a mount reads blocks, while the real servers receive uploads, stop and restart. */
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { NO_TRUST } from "../../../../adapters/client/trust/trusted-keys.ts";
import { ErrnoError } from "../../../../adapters/process/libc.ts";
import { openVersion } from "../../../../adapters/client/blocks/open-version.ts";
import type { VersionReader } from "../../../../adapters/client/blocks/version-reader.ts";
import { FEATURES } from "../../../../kernel/core/features/feature.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import { findFile, firstBlockOf } from "../../../../kernel/core/index/accessors.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { ClusterAccess } from "../../../../adapters/client/connection/cluster-access.ts";
import { EXPIRING_DEADLINE_MS } from "../../../support/time-limits.ts";

const PATH = "/site/current" as VPath;
const LARGE = randomBytes(3_000_000).toString("latin1");
const FIRST = { large: LARGE, text: "one", "sub/same": "the same" };

let rig: ClusterRig;
let version: VersionReader;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.195");
  await rig.startAll(3);
  await upload(FIRST);
  version = await open();
});
afterAll(async () => {
  await rig.close();
  version.close();
});

async function upload(files: Record<string, string>): Promise<void> {
  const source = writeFileTree(rig.path(`source-${randomBytes(4).toString("hex")}`), files);
  const ended = await rig.sync("--confirm", "all", "--replace", `${source}:${PATH}`, rig.addressOf(1));
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
}

async function open(
  deadlineMs = 30_000,
  cacheBytes = 0,
  known: VersionReader | null = null,
): Promise<VersionReader> {
  const from = {
    access: new ClusterAccess(rig.port),
    features: FEATURES,
    entryPoints: [rig.addressOf(1)],
    deadlineMs: 30_000,
    ...(known === null ? {} : { version: known.index.image }),
  };
  const options = { deadlineMs, cacheBytes, times: true, ...(known === null ? {} : { text: known.text }) };
  const opened = await openVersion(PATH, from, NO_TRUST, options);
  if (!opened.ok) throw new Error(`${opened.code}: ${opened.detail}`);
  return opened.value;
}

/** Reads a whole file in 128 KiB chunks, as Linux does. */
async function read(version: VersionReader, name: string): Promise<Buffer> {
  const { index } = version;
  const entry = findFile(index, `/${name}` as ByteString);
  const end = firstBlockOf(index, entry + 1);
  const pieces: Uint8Array[] = [];
  for (let first = firstBlockOf(index, entry); first < end; first += 4)
    pieces.push(...(await version.read(first, Math.min(4, end - first), end)));
  return Buffer.concat(pieces);
}

test("openVersion reads the correct file contents from a server, and serves a second read from its cache", async () => {
  const source = (name: string): Buffer => readFileSync(`${rig.rootOf(1)}/current/${name}`);
  for (const name of Object.keys(FIRST)) expect((await read(version, name)).equals(source(name))).toBe(true);
  const before = await rig.bytesOf(1, "served");
  await read(version, "large");
  expect(await rig.bytesOf(1, "served")).toBe(before);
});

test("openVersion reports the modification times that the files have on the server", () => {
  const { index, times } = version;
  const timeOf = (name: string): number => statSync(`${rig.rootOf(1)}/current/${name}`).mtimeMs;
  for (const name of Object.keys(FIRST))
    expect(times?.[findFile(index, `/${name}` as ByteString)]).toBe(timeOf(name));
  expect(times?.[0]).toBe(timeOf(""));
});

test("openVersion serves blocks from the disk cache that an earlier mount filled", async () => {
  vi.stubEnv("XDG_CACHE_HOME", rig.directory);
  const first = await open(30_000, 100_000_000);
  const bytes = await read(first, "large");
  first.close();
  const records = Math.ceil(bytes.length / 32_768) * 40;
  await until("all blocks are on the disk", () => {
    const lists = readdirSync(rig.path("ciruela", "blocks")).filter((name) => name.endsWith(".list"));
    return lists.some((name) => statSync(rig.path("ciruela", "blocks", name)).size >= records);
  });
  const before = await rig.bytesOf(1, "served");
  const second = await open(30_000, 100_000_000);
  expect((await read(second, "large")).equals(bytes)).toBe(true);
  expect(await rig.bytesOf(1, "served")).toBe(before);
  second.close();
  vi.unstubAllEnvs();
});

test("once an open version has been replaced and its server killed, unchanged files stay readable and changed files return ESTALE", async () => {
  const old = await open();
  await upload({ ...FIRST, text: "two" });
  await rig.stop(1, "SIGKILL");
  expect((await read(old, "large")).equals(await read(version, "large"))).toBe(true);
  await expect(read(old, "text")).rejects.toEqual(new ErrnoError("ESTALE"));
  old.close();
});

test("an open version stays fully readable after it is replaced, if a server retains it", async () => {
  await rig.stop(2);
  writeFileSync(join(rig.configOf(2), "server.yaml"), "keep-versions: 1\n");
  await Promise.all([rig.start(1), rig.start(2)]);
  const old = await open();
  await upload({ text: "three" });
  expect(String(await read(old, "text"))).toBe("two");
  expect((await read(old, "large")).equals(await read(version, "large"))).toBe(true);
  old.close();
});

test("times out a read when all servers are down, and recovers when one restarts", async () => {
  const later = await open(EXPIRING_DEADLINE_MS);
  for (const server of [1, 2, 3]) await rig.stop(server, "SIGKILL");
  await expect(read(later, "text")).rejects.toEqual(new ErrnoError("ETIMEDOUT"));
  await rig.start(2);
  expect(String(await read(later, "text"))).toBe("three");
  later.close();
});

test("openVersion uses a saved index while all servers are down, and reads files once a server restarts", async () => {
  await rig.start(1);
  const known = await open();
  known.close();
  for (const server of [1, 2]) await rig.stop(server);
  const later = await open(30_000, 0, known);
  expect(later).toMatchObject({
    times: null,
    provenance: { address: null },
    index: { image: known.index.image },
  });
  const reading = read(later, "text");
  await rig.start(1);
  expect(String(await reading)).toBe("three");
  later.close();
});
