/**
 * Auto-clean on real servers: all servers retain the same images, including one that joins later, and images on the
 * keep list are never removed.
 */
import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

const CLEANUP_TIMEOUT_MS = 60_000; // Auto-clean passes run ten seconds apart.
const SERVERS = [1, 2];
let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.69");
});
afterAll(() => rig.close());

const imagesOn = (server: number): readonly string[] =>
  readdirSync(rig.rootOf(server, "old"))
    .filter((name) => !name.startsWith("."))
    .toSorted();

function countIndexes(server: number): number {
  const directory = rig.path(`server-${server}`, "db/indexes");
  return readdirSync(directory, { recursive: true }).filter((name) => String(name).endsWith(".ds1")).length;
}

function configure(server: number, peers: readonly number[]): void {
  const more = [
    "auto-clean: true",
    `keep-list-file: ${rig.path("keep")}`,
    "keep-min-directories: 3",
    "keep-max-directories: 3",
    "keep-recent: 1s",
    "",
  ].join("\n");
  rig.configure(server, peers, { old: { more } });
}

test("auto-clean permanently removes expired images from every server, but removes nothing while the keep list file is missing", async () => {
  writeFileSync(rig.path("keep"), "# for the archive\nv1\n");
  for (const server of SERVERS) configure(server, SERVERS);
  await Promise.all(SERVERS.map((each) => rig.start(each, "--aggressive-index-gc")));
  const source = rig.path("source");
  mkdirSync(source);
  for (const version of ["v1", "v2", "v3", "v4"]) {
    writeFileSync(`${source}/file`, version);
    const ended = await rig.sync("--append", `${source}:/old/${version}`, rig.addressOf(1));
    expect(ended.stderr + String(ended.status)).toMatch(/0$/);
  }
  const retained = ["v1", "v3", "v4"];
  await until(
    "v2 is gone everywhere",
    () => SERVERS.every((each) => imagesOn(each).join() === retained.join()),
    CLEANUP_TIMEOUT_MS,
  );

  await until("its index is gone as well", () => countIndexes(1) === retained.length);

  // No files of the removed image remain, and neither a restarted nor a new server brings it back.
  await until("no tree is left behind", () =>
    SERVERS.every((each) => readdirSync(rig.rootOf(each, "old")).length === retained.length),
  );
  await rig.stop(2);
  configure(4, [1]);
  await Promise.all([rig.start(2), rig.start(4)]);
  await until("the new server has the same images", () => imagesOn(4).join() === retained.join());
  expect(imagesOn(2)).toEqual(retained);

  // If the keep list is missing, the server removes nothing and reports a problem.
  rmSync(rig.path("keep"));
  writeFileSync(`${source}/file`, "v5");
  await rig.sync("--append", `${source}:/old/v5`, rig.addressOf(1));
  const isReported = async (): Promise<boolean> =>
    JSON.stringify(await rig.page(1)).includes("keep list of old");
  await until("the missing keep list is reported", isReported, CLEANUP_TIMEOUT_MS);
  expect(imagesOn(1)).toEqual([...retained, "v5"]);
  expect(rig.logOf(1)).toContain("keep_list_problem");
});
