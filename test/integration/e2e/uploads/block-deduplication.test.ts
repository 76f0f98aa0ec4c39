/** Checks that servers do not download content that they already have, even if it has moved to another offset or file. */
import { linkSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { createSeededRandom } from "../../../unit/kernel/storage/storage-fixtures.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

const MEGABYTE = 1_000_000;
const SERVERS = [1, 2];

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.173");
  for (const server of SERVERS) rig.configure(server, SERVERS);
  await Promise.all(SERVERS.map((server) => rig.start(server)));
});
afterAll(() => rig.close());

function randomBytes(seed: number, length: number): Buffer {
  const below = createSeededRandom(seed);
  return Buffer.from(Uint32Array.from({ length: length / 4 }, () => below(2 ** 32)).buffer);
}

const fetched = (): Promise<readonly number[]> =>
  Promise.all(SERVERS.map((server) => rig.bytesOf(server, "fetched")));

async function maxBytesFetchedBy(...args: readonly string[]): Promise<number> {
  const before = await fetched();
  const ended = await rig.client([...args, "--confirm", "all", rig.addressOf(1)]);
  expect(ended.status, ended.stderr).toBe(0);
  return Math.max(...(await fetched()).map((bytes, at) => bytes - (before[at] ?? 0)));
}

test("sync and put-file transfer little data when bytes are inserted into or deleted from a large file", async () => {
  const old = randomBytes(1, 12 * MEGABYTE);
  const source = writeFileTree(rig.path("large"), { other: "small" });
  const file = join(source, "large");
  writeFileSync(file, old);
  expect(
    await maxBytesFetchedBy("sync", "-i", rig.keyFile, "--replace", `${source}:/site/large`),
  ).toBeGreaterThan(12 * MEGABYTE);
  const middle = 5 * MEGABYTE;
  const longer = Buffer.concat([old.subarray(0, middle), randomBytes(2, 1_000), old.subarray(middle)]);
  writeFileSync(file, longer);
  expect(
    await maxBytesFetchedBy("sync", "-i", rig.keyFile, "--replace", `${source}:/site/large`),
  ).toBeLessThan(MEGABYTE / 10);
  for (const server of SERVERS)
    expect(readFileSync(join(rig.rootOf(server), "large/large")).equals(longer)).toBe(true);
  const shorter = Buffer.concat([longer.subarray(0, 1_000), longer.subarray(2_000)]);
  writeFileSync(rig.path("shorter"), shorter);
  const put = ["-d", "/site/large", "-s", rig.path("shorter"), "-f", "/large"];
  expect(await maxBytesFetchedBy("put-file", "-i", rig.keyFile, ...put)).toBeLessThan(MEGABYTE / 10);
  for (const server of SERVERS)
    expect(readFileSync(join(rig.rootOf(server), "large/large")).equals(shorter)).toBe(true);
});

test("transfers the content of hard-linked files only once", async () => {
  const source = writeFileTree(rig.path("links"), { other: "small" });
  writeFileSync(join(source, "f0"), randomBytes(3, MEGABYTE));
  for (let at = 1; at < 10; at++) linkSync(join(source, "f0"), join(source, `f${at}`));
  const bytes = await maxBytesFetchedBy("sync", "-i", rig.keyFile, "--append", `${source}:/site/links`);
  expect(bytes).toBe(MEGABYTE); // The servers already have the small file.
});
